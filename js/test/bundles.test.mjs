// Services and pages whose bundler includes the package run without it, and without its files.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { addresses, afterTest, directory, installed, PATIENT, run, until, withPatience } from './helpers.mjs';

const SETTINGS = `settings: ${JSON.stringify(PATIENT)}`;

const SERVICE = `
  import { memoryStorage, RaftNode } from 'ukehi';
  import { KeyValue } from 'ukehi/kv';
  import { openDirectory } from 'ukehi/node';

  async function main() {
    const stateMachine = { apply: () => 'applied', save: () => '', load() {} };
    const node = await RaftNode.start({ id: 1, ${SETTINGS}, storage: memoryStorage(), stateMachine });
    const map = await KeyValue.start({ id: 1, ${SETTINGS}, storage: await openDirectory(process.argv[2]) });
    console.log(String((await node.propose('x')).result), await map.incr('n'));
    process.exit();
  }
  main();`;

const viteConfig = `export default { ssr: { noExternal: true }, build: { ssr: 'service.mjs', emptyOutDir: false } };`;
const webpackConfig = `export default { mode: 'production', target: 'node', entry: './service.mjs', stats: 'errors-only' };`;
const webpackProgram = `
  import webpack from 'webpack';
  import config from './webpack.config.mjs';
  const [path, filename] = process.argv.slice(2);
  webpack({ ...config, output: { path, filename } }, (error, stats) => {
    if (error ?? stats.hasErrors()) throw error ?? new Error(stats.toString());
  });`;

const esbuild = (out, format) => {
  const args = ['service.mjs', '--bundle', '--platform=node', `--format=${format}`, `--outfile=${out}`];
  return [installed('esbuild'), ...args, '--log-level=warning'];
};
const vite = (path) => [installed('vite'), 'build', '-c', 'vite.mjs', '--logLevel=warn', '--outDir', path];

const BUNDLERS = {
  'esbuild, as an ES module': ['service.mjs', (path, file) => esbuild(`${path}/${file}`, 'esm')],
  'esbuild, as CommonJS': ['service.cjs', (path, file) => esbuild(`${path}/${file}`, 'cjs')],
  webpack: ['service.cjs', (path, file) => [process.execPath, 'webpack.mjs', path, file]],
  Vite: ['service.js', vite],
};

describe('services with bundlers, side by side', { concurrency: 3 }, () => {
  const here = 'bundles-here';
  before(() => {
    mkdirSync(here);
    writeFileSync(`${here}/service.mjs`, SERVICE);
    writeFileSync(`${here}/vite.mjs`, viteConfig);
    writeFileSync(`${here}/webpack.config.mjs`, webpackConfig);
    writeFileSync(`${here}/webpack.mjs`, webpackProgram);
  });
  after(() => rmSync(here, { recursive: true }));

  test('a route of Next.js, without settings', async (t) => {
    const here = 'next-here';
    mkdirSync(`${here}/app/count`, { recursive: true });
    afterTest(t, () => rmSync(here, { recursive: true, force: true }));
    const page = 'export default ({ children }) => <html lang="en"><body>{children}</body></html>;';
    writeFileSync(`${here}/package.json`, '{"private":true}');
    writeFileSync(`${here}/app/layout.jsx`, page);
    const [, example] = /```js\n([^`]*getMap.*?)```/s.exec(readFileSync('node_modules/ukehi/README.md', 'utf8'));
    writeFileSync(`${here}/map.js`, withPatience(example));
    writeFileSync(
      `${here}/app/count/route.js`,
      `import { getMap } from '../../map.js';
       export const GET = async () => Response.json(await (await getMap()).incr('n'));`,
    );
    const port = (await addresses(1))[1].split(':')[1];
    const args = ['../node_modules/next/dist/bin/next', 'dev', '-H', '127.0.0.1', '-p', port];
    const env = { ...process.env, NEXT_TELEMETRY_DISABLED: '1' };
    const server = spawn(process.execPath, args, { cwd: here, env, stdio: 'ignore', detached: true });
    afterTest(t, () => process.kill(-server.pid, 'SIGKILL')); // with its workers
    const answer = await until('an answer', () => fetch(`http://127.0.0.1:${port}/count`).catch(() => undefined));
    assert.equal((await answer.text()).slice(0, 200), '1');
  });

  for (const [bundler, [file, build]] of Object.entries(BUNDLERS)) {
    test(`a service bundled by ${bundler}`, async (t) => {
      const path = directory(t);
      writeFileSync(`${path}/package.json`, '{"type":"module"}');
      const [program, ...args] = build(path, file);
      await run(program, args, { cwd: here, timeout: 600_000 });
      const { stdout } = await run(process.execPath, [file, 'data'], { cwd: path, timeout: 120_000 });
      assert.equal(stdout, 'applied 1\n');
    });
  }
});

test('CommonJS programs can require the package', { skip: !process.features.require_module && 'too old' }, () => {
  const program = `
    const { memoryStorage } = require('ukehi');
    const { KeyValue } = require('ukehi/kv');
    KeyValue.start({ id: 1, ${SETTINGS}, storage: memoryStorage() }).then((map) => map.incr('n')).then((n) => process.exit(n + 6));`;
  assert.equal(spawnSync(process.execPath, ['--input-type=commonjs', '--eval', program]).status, 7);
});

test('ukehi/inline has both components', () => {
  const program = `
    import { KeyValue, memoryStorage } from 'ukehi/inline';
    const map = await KeyValue.start({ id: 1, ${SETTINGS}, storage: memoryStorage() });
    process.exit((await map.incr('n')) + 6);`;
  assert.equal(spawnSync(process.execPath, ['--input-type=module', '--eval', program]).status, 7);
});
