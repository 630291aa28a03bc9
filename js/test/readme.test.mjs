// A developer who follows the package's README in an empty folder.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { createInterface } from 'node:readline';
import { describe, test } from 'node:test';
import {
  addresses,
  afterTest,
  directory,
  installed,
  missingProgram,
  run,
  STEADY,
  until,
  withPatience,
  withSettings,
} from './helpers.mjs';

const readme = readFileSync('node_modules/ukehi/README.md', 'utf8');
const examples = [...readme.matchAll(/```js\n(.*?)```/gs)].map(([, code]) => code);
const find = (text) => examples.find((code) => code.includes(text));
const { dependencies } = JSON.parse(readFileSync('package.json', 'utf8'));
const packed = dependencies.ukehi.replace('file:', `${process.cwd()}/`);

/** Starts a program once for each node, and returns the first line that each prints. */
async function runOnThree(t, cwd, program) {
  const nodes = [1, 2, 3].map((id) =>
    spawn(process.execPath, [program, id], { cwd, stdio: ['ignore', 'pipe', 'inherit'] }),
  );
  afterTest(t, () => nodes.forEach((node) => node.kill('SIGKILL')));
  const lines = nodes.map(
    async ({ stdout }) => (await createInterface({ input: stdout })[Symbol.asyncIterator]().next()).value,
  );
  return Promise.all(lines);
}

/** Installs the package in an empty folder, and uses it there. */
async function installFrom(t, source) {
  const cwd = directory(t);
  await run('npm', ['install', source, '--prefer-offline', '--no-audit', '--no-fund', '--silent'], { cwd });
  const free = await addresses(1, 2, 3);
  const program = find('map.set(').replace(/localhost:711(\d)/g, (_, id) => free[id]);
  writeFileSync(`${cwd}/map.mjs`, withSettings(program, STEADY));
  assert.deepEqual(await runOnThree(t, cwd, 'map.mjs'), ['durable', 'durable', 'durable']);
  const { stdout } = await run('npx', ['ukehi'], { cwd });
  assert.match(stdout, /npx ukehi key generate --out FILE/);
  assert.match(readFileSync(`${cwd}/node_modules/ukehi/LICENSE`, 'utf8'), /Apache License/);
}

describe('the package can be installed', { concurrency: 2 }, () => {
  test('from its file', { timeout: 240_000 }, (t) => installFrom(t, packed));

  test('from a git repository', { skip: missingProgram('git'), timeout: 240_000 }, async (t) => {
    const cwd = directory(t);
    await run('tar', ['xzf', packed, '-C', cwd, '--strip-components', '1']);
    const git = (...args) => run('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...args], { cwd });
    await git('init', '--quiet');
    await git('add', '--all');
    await git('commit', '--quiet', '--message', 'Publish');
    await installFrom(t, `git+file://${cwd}`);
  });
});

/** Makes the timer of a stopping service also wait for its open connections, whose clients a busy machine may delay. */
const WAIT_FOR_CLIENTS = `
  const connections = new Set();
  server.on('connection', (socket) => connections.add(socket.on('close', () => connections.delete(socket))));
  function setTimeout(then, ms) {
    const closed = [...connections].map((socket) => new Promise((resolve) => socket.on('close', resolve)));
    globalThis.setTimeout(() => Promise.all(closed).then(then), ms);
  }`;

/** Writes a file into a new folder, from which programs can import the package. */
function folderWith(t, name, content) {
  const folder = mkdtempSync('readme-');
  afterTest(t, () => rmSync(folder, { recursive: true, force: true }));
  writeFileSync(`${folder}/${name}`, content);
  return folder;
}

test('a map that could not be opened is opened by the next request', async (t) => {
  const cwd = folderWith(t, 'map.mjs', withPatience(find('getMap')));
  const program = `
    import { rmSync, writeFileSync } from 'node:fs';
    import { getMap } from './map.mjs';
    writeFileSync('data', 'no directory');
    const first = await getMap().catch(() => 'failed');
    rmSync('data');
    console.log(first, await (await getMap()).incr('n'));
    process.exit();`;
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', program], { cwd });
  assert.equal(stdout, 'failed 1\n');
});

test('a service of PM2 answers all requests while its workers are replaced', { timeout: 300_000 }, async (t) => {
  const port = (await addresses(1))[1].split(':')[1];
  const cwd = folderWith(t, 'service.mjs', withPatience(find('isStopping')).replace('8080', port) + WAIT_FOR_CLIENTS);
  // As `pm2 reload` does: a worker has to end once its successor listens.
  writeFileSync(
    `${cwd}/primary.mjs`,
    `import cluster from 'node:cluster';
     import { once } from 'node:events';
     cluster.setupPrimary({ exec: 'service.mjs' });
     const start = async () => {
       const worker = cluster.fork();
       await once(worker, 'listening');
       return worker;
     };
     const workers = [await start(), await start()];
     console.log('ready');
     for (let round = 0; round < 4; round++) {
       workers.push(await start());
       const { process } = workers.shift();
       process.kill('SIGINT');
       const timer = setTimeout(() => process.kill('SIGKILL'), 60_000);
       console.log((await once(process, 'exit')).join());
       clearTimeout(timer);
     }
     console.log('replaced');`,
  );
  const primary = spawn(process.execPath, ['primary.mjs'], { cwd, stdio: ['ignore', 'pipe', 'inherit'] });
  afterTest(t, () => primary.kill());
  const lines = createInterface({ input: primary.stdout })[Symbol.asyncIterator]();
  assert.equal((await lines.next()).value, 'ready');

  const [agent, answers] = [new Agent({ keepAlive: true }), []];
  afterTest(t, () => agent.destroy());
  const visit = async () => {
    const [response] = await once(request({ port, agent, host: '127.0.0.1' }).end(), 'response');
    for await (const _ of response);
    return response.statusCode;
  };
  let isReplacing = true;
  afterTest(t, () => {
    isReplacing = false;
  });
  const clients = Array.from({ length: 8 }, async () => {
    while (isReplacing) answers.push(await visit().catch(({ code }) => code));
  });
  for (let round = 0; round < 4; round++) assert.equal((await lines.next()).value, '0,', 'a worker ends by itself');
  assert.equal((await lines.next()).value, 'replaced');
  await until('enough answers', () => answers.length > 100);
  isReplacing = false;
  await Promise.all(clients);
  assert.deepEqual(new Set(answers), new Set([200]));
});

test('all examples are valid TypeScript', (t) => {
  const folder = 'readme-examples';
  mkdirSync(folder);
  afterTest(t, () => rmSync(folder, { recursive: true }));
  // What an example takes from earlier ones.
  const earlier = {
    id: 'number',
    node: "import('ukehi').RaftNode",
    map: "import('ukehi/kv').KeyValue",
    peers: "import('ukehi').Peers",
    storage: "import('ukehi').Storage",
    network: "import('ukehi').Network",
    stateMachine: "import('ukehi').StateMachine",
  };
  // The types of a worker's bindings are those of its platform.
  const typed = examples.filter((code) => !code.includes('durable-object'));
  assert(typed.length > 10);
  typed.forEach((code, at) => {
    const missing = Object.entries(earlier).filter(([name]) => !new RegExp(`(const|let) ${name}\\b`).test(code));
    const declarations = missing.map(([name, type]) => `declare const ${name}: ${type};\n`).join('');
    writeFileSync(`${folder}/${at}.mts`, `${code}${declarations}export {};\n`);
  });
  writeFileSync(
    `${folder}/wasm.d.ts`,
    "declare module '*.wasm' { const module: WebAssembly.Module; export default module; }",
  );
  const options = {
    strict: true,
    module: 'nodenext',
    target: 'es2022',
    lib: ['es2023', 'dom'],
    types: ['node'],
    noEmit: true,
  };
  writeFileSync(`${folder}/tsconfig.json`, JSON.stringify({ compilerOptions: options }));
  const { status, stdout } = spawnSync(installed('tsc'), ['-p', folder], { encoding: 'utf8' });
  assert.equal(status, 0, stdout);
});

test('the README has no links that npm can not show', () => {
  const links = [...readme.matchAll(/\]\(([^)]+)\)/g)].map(([, link]) => link);
  assert.deepEqual(
    links.filter((link) => !/^(https:|#)/.test(link)),
    [],
  );
  const titles = [...readme.matchAll(/^#+ (.*)$/gm)].map(([, title]) => `#${title.toLowerCase().replaceAll(' ', '-')}`);
  assert.deepEqual(
    links.filter((link) => link.startsWith('#') && !titles.includes(link)),
    [],
  );
});
