import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { chromium } from 'playwright-core';
import { gateway } from 'ukehi/node';
import { addresses, afterTest, directory, installed, Member, STEADY, until } from './helpers.mjs';

const executablePath = spawnSync('which', ['chromium'], { encoding: 'utf8' }).stdout.trim();
const skip = !executablePath && 'there is no `chromium` here';

test('a node in a browser writes, leads, and recovers after a reload', {
  skip,
}, async (t) => {
  const data = directory(t);
  const { 8: web, 9: socket, ...peers } = await addresses(1, 2, 3, 8, 9);
  const port = Number(socket.split(':')[1]);
  const members = [1, 2].map((id) => new Member(t, { id, peers, path: `${data}/${id}`, settings: STEADY }));
  const relay = await gateway({ port, origins: [`http://${web}`], peers, nodes: [3] });
  afterTest(t, () => relay.close());

  // Bundles the worker, and serves the component at the path that a bundler would choose.
  const bundle = [
    'browser-worker.mjs',
    '--bundle',
    '--format=esm',
    '--outfile=app/dist/worker.js',
    '--log-level=warning',
  ];
  assert.equal(spawnSync(installed('esbuild'), bundle, { stdio: 'inherit' }).status, 0);
  const download = ['app/dist/worker.js', 'node_modules/ukehi/component/raft.core.wasm'].map(
    (file) => gzipSync(readFileSync(file)).length,
  );
  assert(download[0] + download[1] < 500_000, `the browser loads ${download} bytes`);
  const site = createServer(async ({ url }, answer) => {
    const file =
      { '/app/dist/worker.js': 'app/dist/worker.js' }[url] ??
      (url.startsWith('/component/') && `node_modules/ukehi${url}`);
    const type = url.endsWith('.wasm') ? 'application/wasm' : file ? 'text/javascript' : 'text/html';
    answer.setHeader('content-type', type).end(file ? await readFile(file) : '<!doctype html><title>node 3</title>');
  }).listen(Number(web.split(':')[1]), '127.0.0.1');
  await once(site, 'listening');
  afterTest(t, () => site.close());

  const browser = await chromium.launch({
    executablePath,
    args: ['--disable-gpu', '--no-first-run', '--disable-background-networking'],
  });
  afterTest(t, () => browser.close());
  const page = await browser.newPage();
  const start = async () => {
    await page.goto(`http://${web}/`);
    const result = await page.evaluate(
      ([gateway, peers, settings]) =>
        new Promise((resolve) => {
          globalThis.worker = new Worker('/app/dist/worker.js', { type: 'module' });
          worker.onmessage = ({ data }) => resolve(data);
          worker.onerror = ({ message }) => resolve(message);
          worker.postMessage({ gateway, peers, settings });
        }),
      [`ws://${socket}`, peers, STEADY],
    );
    assert.equal(result, 'started');
  };
  const ask = (call, ...args) =>
    page.evaluate(
      ([call, args]) =>
        new Promise((resolve) => {
          const { port1, port2 } = new MessageChannel();
          port1.onmessage = ({ data }) => resolve(data);
          worker.postMessage({ call, args, port: port2 }, [port2]);
        }),
      [call, args],
    );

  await start();
  // A write that waits for the cluster to start can time out, still be applied, and count twice when repeated.
  await until('the cluster has started', async () => (await ask('read')).value === 0);
  assert.equal(await until('a write of the browser', async () => (await ask('add', 5)).value), 5);
  assert.equal(await until('a write elsewhere', async () => (await members[0].ask('add', 2)).value), 7);
  await until('the browser leads', async () => {
    const { value: status } = await members[0].ask('status');
    if (status?.leader !== 3) await members[status?.leader - 1]?.ask('transfer', 3);
    return (await ask('leads')).value;
  });
  assert.equal((await ask('add', 1)).value, 8);
  await until('its log begins with a snapshot', async () => (await ask('compact')).value);
  await start(); // reloads the page
  assert.equal(await until('a read', async () => (await ask('read')).value), 8);
});
