import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';

/** Settings with which a request of a single node outlasts a pause of the machine. */
export const PATIENT = { requestTimeoutMs: 120_000 };

/** Settings with which a cluster also keeps its leader during such a pause. Its elections take seconds. */
export const STEADY = {
  ...PATIENT,
  electionTimeoutMinMs: 3000,
  electionTimeoutMaxMs: 4000,
  diskStallTimeoutMs: 60_000,
};

/** Adds the settings {@link PATIENT} to the options of a node. */
export const patient = (options) => ({ ...options, settings: { ...PATIENT, ...options.settings } });

/** Replaces a part of an example, which must have it. */
function replaceIn(text, part, replacement) {
  if (!text.includes(part)) throw new Error(`expected \`${part}\` in:\n${text}`);
  return text.replace(part, () => replacement);
}

/** Adds settings to the options of the node in an example. */
export const withSettings = (text, settings) =>
  replaceIn(text, '.start({', `.start({ settings: ${JSON.stringify(settings)},`);

/** Gives the shared map of an example a long request timeout. */
export const withPatience = (example) => replaceIn(example, '{ id: 1 }', JSON.stringify({ id: 1, settings: PATIENT }));

const cleanups = new WeakMap();

/**
 * Runs a function after the test. Functions run in reverse order, so that processes end before
 * their files are removed.
 */
export function afterTest(test, cleanup) {
  if (!cleanups.has(test)) {
    cleanups.set(test, []);
    test.after(async () => {
      for (const next of cleanups.get(test).reverse()) await next();
    });
  }
  cleanups.get(test).push(cleanup);
}

/** Creates a directory that is removed after the test. */
export function directory(test) {
  const path = mkdtempSync(join(tmpdir(), 'ukehi-'));
  afterTest(test, () => rmSync(path, { recursive: true, force: true }));
  return path;
}

/**
 * Files of tests run side by side, each with a block of ports of its own. The blocks are below the
 * ports of the tests in other languages, and below those that systems use for outgoing connections.
 */
const PORTS = { first: 11_000, block: 500, blocks: 16 };

/** Listens at a port, or returns `undefined` if it is in use. */
async function listen(port) {
  const server = createServer().listen(port, '127.0.0.1');
  return await once(server, 'listening').then(
    () => server,
    () => undefined,
  );
}

/** Yields free ports. A process owns a block while it listens at the block's first port. */
async function* freePorts() {
  for (let block = 0; block < PORTS.blocks; block++) {
    const first = PORTS.first + block * PORTS.block;
    if (!(await listen(first))?.unref()) continue;
    for (let port = first + 1; port < first + PORTS.block; port++) {
      const server = await listen(port);
      if (!server) continue;
      await new Promise((closed) => server.close(closed));
      yield port;
    }
  }
  throw new Error(`no port from ${PORTS.first} on is free`);
}

const ports = freePorts();

/** Finds free ports, and returns an address for each node id. */
export async function addresses(...ids) {
  const found = ids.map(async (id) => [id, `127.0.0.1:${(await ports.next()).value}`]);
  return Object.fromEntries(await Promise.all(found));
}

/** Polls until `holds` returns a truthy value. Fails after a timeout with `what` as the reason. */
export async function until(what, holds, seconds = 120) {
  for (const end = Date.now() + seconds * 1000; Date.now() < end; await sleep(20)) {
    const result = await holds();
    if (result) return result;
  }
  throw new Error(`waited ${seconds} s in vain: ${what}`);
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Runs a program while other tests go on. Rejects with what it wrote to stderr if it fails. */
export const run = promisify(execFile);

/** The path of a program that npm has installed for the tests. `npx` would search for it first. */
export const installed = (name) => resolve('node_modules/.bin', name);

/** The program that `npx ukehi` runs. */
export const CLI = 'node_modules/ukehi/dist/cli/index.js';

/** The command line of each runtime. */
export const RUNTIMES = {
  node: [process.execPath],
  bun: ['node_modules/.bin/bun'],
  deno: ['node_modules/.bin/deno', 'run', '--allow-all'],
};

/** Returns the reason to skip a test if a runtime is missing. */
export function missingRuntime(...runtimes) {
  const missing = runtimes.find((name) => !existsSync(RUNTIMES[name][0]));
  return missing && `npm has no \`${missing}\` for this machine`;
}

/** Returns the reason to skip a test if a program of the operating system is missing. */
export const missingProgram = (name) =>
  spawnSync(name, ['--version']).error && `the program \`${name}\` is not installed`;

/** A node in its own process, which can be killed: see member.mjs. */
export class Member {
  #answers = new Map();
  #number = 0;

  /** `within` is a command that runs another one, such as `ip netns exec`. */
  constructor(test, { runtime = 'node', within = [], ...options }) {
    this.command = [...within, ...RUNTIMES[runtime], 'member.mjs', JSON.stringify(options)];
    this.start();
    afterTest(test, () => this.kill());
  }

  start() {
    const [program, ...args] = this.command;
    this.process = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    this.process.stdin.on('error', () => {}); // the process was killed
    createInterface({ input: this.process.stdout }).on('line', (line) => {
      const { number, ...answer } = JSON.parse(line);
      this.#answers.get(number)?.(answer);
    });
    this.process.on('exit', () => this.#answers.forEach((answer) => answer({ error: 'killed' })));
  }

  /** Calls a method of the node. The answer has an `error` if it failed. */
  ask(call, ...args) {
    if (this.process.exitCode !== null || this.process.killed) return Promise.resolve({ error: 'killed' });
    const number = ++this.#number;
    return new Promise((answer) => {
      this.#answers.set(number, (value) => {
        this.#answers.delete(number);
        answer(value);
      });
      this.process.stdin.write(`${JSON.stringify({ number, call, args })}\n`);
    });
  }

  async kill() {
    if (this.process.exitCode !== null || this.process.signalCode !== null) return;
    this.process.kill('SIGKILL');
    await once(this.process, 'exit');
  }
}
