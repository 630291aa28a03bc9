// Operates the admin page of a node in a browser, while a test stops other nodes.
//     node page.mjs ADDRESS PICTURES
// Prints a line for each step. The test continues when it has read the line.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chromium } from 'playwright-core';

const [address, pictures] = process.argv.slice(2);
const executablePath = execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim();
const quiet = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];
const browser = await chromium.launch({ executablePath, args: quiet });

async function open(options) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 860 }, ...options });
  page.on('pageerror', (error) => {
    throw error;
  });
  // Violations of the content security policy, and missing files, are only reported on the console.
  page.on('console', (message) => {
    if (message.type() === 'error' && !message.text().includes('ERR_CONNECTION_REFUSED'))
      throw new Error(message.text());
  });
  await page.goto(`http://${address}/`);
  return page;
}

const page = await open();
const mood = (name) => page.waitForSelector(`#state[data-mood=${name}]`, { timeout: 60_000 });
const happened = (text) => page.waitForSelector(`#events >> text=${text}`, { timeout: 60_000 });
const leader = async () => /^Node (\d) leads$/.exec(await page.textContent('#headline'))?.[1];

await mood('well');
assert.equal(await page.locator('#nodes li').count(), 3);
const first = await leader();
await page.waitForFunction(() => Number(document.getElementById('writes').textContent.replaceAll(',', '')) > 0);
console.log(`node ${first} leads, and writes are counted`);

await mood('strained');
await happened(`Node ${first} is no longer the leader`);
// The failure may be shown before the election has ended.
const successor = (old) => {
  const id = /^Node (\d) leads$/.exec(document.getElementById('headline').textContent)?.[1];
  return id !== old && id;
};
const second = await (await page.waitForFunction(successor, first, { timeout: 60_000 })).jsonValue();
await page.screenshot({ path: `${pictures}/strained.png` });
console.log(`node ${second} leads`);

// The events in between depend on the timing.
await happened('/has received all data|probably a disk was replaced/');
await mood('well');
console.log('the disk is restored');

// Only the leader's page can change the cluster.
if (await page.isVisible('#leader-page')) await page.click('#leader-page');
await mood('well');
await page.click(`#nodes li:has(.number:text-is("${first}")) >> text="Make leader"`);
await page.waitForSelector(`#headline:text-is("Node ${first} leads")`);
await page.waitForSelector(`#answer:text-is("Node ${first} is the leader.")`);
console.log(`node ${first} leads again`);

// The charts show the past, also on a page that has just been loaded.
const countPoints = () => document.querySelector('#throughput path')?.getAttribute('d').split('L').length ?? 0;
const hasPoints = () => document.querySelector('#throughput path')?.getAttribute('d').split('L').length > 3;
await page.waitForFunction(hasPoints, undefined, { timeout: 60_000 });
const points = await page.evaluate(countPoints);
await page.reload();
await page.waitForSelector('#throughput path', { state: 'attached' });
const reloaded = await page.evaluate(countPoints);
assert(reloaded >= points, `the chart had ${points} points, and ${reloaded} after a reload`);
const labels = await page.locator('#throughput text').allTextContents();
assert(
  labels.some((label) => /^[\d.]+K?\/s$/.test(label)) && labels.some((label) => /^\d\d:\d\d$/.test(label)),
  `${labels}`,
);
const times = await page.locator('#latencies text').allTextContents();
assert(times.includes('10 ms'), `${times}`);

for (const [name, options] of Object.entries({
  wall: { viewport: { width: 1920, height: 1080 } },
  desk: { viewport: { width: 1180, height: 800 }, colorScheme: 'dark' },
  phone: { viewport: { width: 390, height: 780 }, isMobile: true, hasTouch: true },
})) {
  const other = await open(options);
  await other.waitForSelector('#nodes li');
  await other.waitForTimeout(3000); // waits until the charts have data
  const { width } = options.viewport;
  const scrollWidth = await other.evaluate(() => document.documentElement.scrollWidth);
  assert(scrollWidth <= width, `the page is ${scrollWidth} px wide on a screen of ${width}`);
  await other.screenshot({ path: `${pictures}/${name}.png`, fullPage: name === 'phone' });
}
await browser.close();
