// Generates `component/`: the types of the component's interfaces and, if the two components are given,
// their JavaScript modules: `node build.mjs ukehi-raft.wasm ukehi-kv.wasm`.
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';

const jco = (...args) =>
  execFileSync('npx', ['jco', ...args, '--out-dir', 'component', '--instantiation', 'async', '--quiet'], {
    stdio: 'inherit',
  });

copyFileSync('../LICENSE', 'LICENSE'); // npm packs it
const [raft, kv] = process.argv.slice(2);
if (raft && kv) generateModules(raft, kv);
generateTypes();

/** The components contain no documentation. The WIT files do, so the types are generated from them. */
function generateTypes() {
  mkdirSync('component', { recursive: true });
  jco('types', '../wit', '--world-name', 'witness-exports', '--name', 'witness');
  jco('types', '../wit', '--world-name', 'raft-node', '--name', 'raft');
  writeFileSync(
    'component/kv.d.ts',
    `export function instantiate(
  getCoreModule: (path: string) => WebAssembly.Module,
  imports: object,
): Promise<{ stateMachine: typeof import('./interfaces/amaters-cluster-state-machine.js') }>;
`,
  );
  for (const name of ['raft', 'kv'])
    writeFileSync(
      `component/${name}-inline.d.ts`,
      'declare const modules: Record<string, string>;\nexport default modules;\n',
    );
}

/**
 * Uses jco 1.12: later versions do more for every call. With 1.42, `test/speed.mjs` counts a fourth of the
 * writes.
 */
function generateModules(raft, kv) {
  rmSync('component', { recursive: true, force: true });
  transpile(raft, 'raft', (code) => {
    // jco declares a variable `reject` in the scope of the imported function `reject`. A block separates
    // the two.
    const conflict = '  let promise, resolve, reject;';
    if (code.split(conflict).length !== 2) throw new Error(`expected one line of raft.js to be \`${conflict}\``);
    return `${code.replace(conflict, `  {${conflict}`)}}\n`;
  });
  transpile(kv, 'kv', (code) => code);
  for (const name of ['raft', 'kv']) inline(name);
  writeFileSync(
    'component/copy.js',
    `// Small copies share a buffer, like those of Node.js' \`Buffer\`.
let pool = new Uint8Array(8192), used = 0;
export function copyOf(memory, start, length) {
  if (length > 1024) return new Uint8Array(memory.slice(start, start + length));
  if (used + length > pool.length) [pool, used] = [new Uint8Array(8192), 0];
  const copy = pool.subarray(used, used += length);
  copy.set(new Uint8Array(memory, start, length));
  return copy;
}
`,
  );
}

/** Transpiles a component to JavaScript, and patches the generated code. */
function transpile(component, name, patch) {
  jco('transpile', component, '--name', name, '--no-typescript', '--no-nodejs-compat');
  const file = `component/${name}.js`;
  // The package always passes `getCoreModule`. Vite would bundle all files for this unused default.
  const unusedDefault = /^ *if \(!getCoreModule\) getCoreModule = .*\n/m;
  const generated = readFileSync(file, 'utf8');
  if (!unusedDefault.test(generated)) throw new Error(`expected ${file} to have a line like ${unusedDefault}`);
  const code = patch(generated.replace(unusedDefault, ''));
  // jco allocates a buffer for each byte string. For small ones this took half of a busy node's time.
  const copies = /new Uint8Array\(memory0\.buffer\.slice\((\w+), \1 \+ (\w+) \* 1\)\)/g;
  if (!copies.test(code)) throw new Error(`expected ${file} to copy bytes as ${copies}`);
  writeFileSync(file, `import { copyOf } from './copy.js';\n${code.replace(copies, 'copyOf(memory0.buffer, $1, $2)')}`);
}

/** Writes a component's modules as text, for programs that can't load files: compressed, in base64. */
function inline(name) {
  const files = readdirSync('component').filter((file) => file.startsWith(`${name}.`) && file.endsWith('.wasm'));
  const text = (file) => gzipSync(readFileSync(`component/${file}`), { level: 9 }).toString('base64');
  const modules = Object.fromEntries(files.map((file) => [file, text(file)]));
  writeFileSync(`component/${name}-inline.js`, `export default ${JSON.stringify(modules)};\n`);
}
