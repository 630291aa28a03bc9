import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { chromium } from 'playwright-core';
import { addresses, afterTest, STEADY, until, withSettings } from './helpers.mjs';

const executablePath = spawnSync('which', ['chromium'], { encoding: 'utf8' }).stdout.trim();
const skip = !executablePath && 'there is no `chromium` here';
const example = 'examples/browser';
const here = 'browser-here';

test('the tabs of the browser example share a node, which keeps its count', { skip }, async (t) => {
  cpSync(example, here, { recursive: true });
  afterTest(t, () => rmSync(here, { recursive: true, force: true }));
  const free = Object.values(await addresses(1, 2, 3, 4, 5)).map((address) => address.split(':')[1]);
  for (const file of ['counter.js', 'serve.mjs']) {
    const ports = ['7101', '7102', '7103', '7200', '7290'];
    writeFileSync(
      `${here}/${file}`,
      ports.reduce((text, port, at) => text.replaceAll(port, free[at]), readFileSync(`${here}/${file}`, 'utf8')),
    );
  }
  for (const file of [`${here}/serve.mjs`, `${here}/worker.js`])
    writeFileSync(file, withSettings(readFileSync(file, 'utf8'), STEADY));
  assert.equal(spawnSync('npm', ['run', 'build', '--silent'], { cwd: here, stdio: 'inherit' }).status, 0);
  const server = spawn(process.execPath, ['serve.mjs'], { cwd: here, stdio: ['ignore', 'pipe', 'inherit'] });
  afterTest(t, () => server.kill('SIGKILL'));
  const address = await new Promise((resolve) =>
    server.stdout.on('data', (output) => resolve(/http:\S+/.exec(output)[0])),
  );

  const browser = await chromium.launch({
    executablePath,
    args: ['--disable-gpu', '--no-first-run', '--disable-background-networking'],
  });
  afterTest(t, () => browser.close());
  const context = await browser.newContext();
  context.setDefaultTimeout(120_000);
  const open = async () => {
    const page = await context.newPage();
    await page.goto(address);
    return page;
  };
  const shows = (page, text) => until(text, async () => (await page.textContent('output')).startsWith(text));
  const [first, second] = [await open(), await open()];
  await shows(first, '0, agreed');
  await shows(second, '0, agreed');
  for (const [at, page] of [first, second, first].entries()) {
    await page.click('button');
    for (const tab of [first, second]) await shows(tab, `${at + 1}, agreed`);
  }
  await first.close();
  await second.click('button');
  await shows(second, '4, agreed');
  await second.reload(); // ends the worker, as no other tab is open
  await shows(second, '4, agreed');
});
