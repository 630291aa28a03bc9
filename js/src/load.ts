import { type RaftNode as Component, type ImportObject, instantiate } from '../component/raft.js';

import type { WitnessExports } from './witness.js';

/** The WebAssembly modules of the component: files in the package's folder `component`. */
export const MODULES = ['raft.core.wasm', 'raft.core2.wasm', 'raft.core3.wasm'] as const;

/** The compiled component. Any number of nodes can share it. */
export interface Compiled {
  /** @internal */
  instantiate(imports: ImportObject): Promise<Component & { witness?: WitnessExports }>;
}

/** Creates the component from its compiled modules, which are the {@link MODULES} by name. */
export function compiled(modules: Record<string, WebAssembly.Module>): Compiled {
  for (const name of MODULES) {
    if (!(modules?.[name] instanceof WebAssembly.Module))
      throw new TypeError(`${name} is missing: expected a WebAssembly.Module`);
  }
  // The generated code expects import names without versions. The generated types have them with
  // versions.
  const withoutVersions = (imports: ImportObject) =>
    Object.fromEntries(
      Object.entries(imports).map(([name, functions]) => [name.split('@')[0], functions]),
    ) as unknown as ImportObject;
  return { instantiate: async (imports) => instantiate((name) => modules[name]!, withoutVersions(imports)) };
}

/** The components that the program includes. The modules in `bundled/` set them, or `inline.ts`. */
export const bundled: {
  /** Loads the component for nodes without the option `component`. */
  load?: () => Promise<Compiled>;
  /** Loads the component of the key-value map. */
  loadMap?: () => Promise<WebAssembly.Module>;
} = {};

/** Loads the component's modules at the first call. After a failure, the next call tries again. */
export function loadOnce(read: (name: string) => Promise<WebAssembly.Module>): () => Promise<Compiled> {
  let component: Promise<Compiled> | undefined;
  const load = async () => {
    const modules = await Promise.all(MODULES.map(async (name) => [name, await read(name).catch(explain)]));
    return compiled(Object.fromEntries(modules));
  };
  return () => {
    component ??= load().catch((error) => {
      component = undefined;
      throw error;
    });
    return component;
  };
}

/** Says what helps if a module can't be loaded. */
export function explain(error: Error): never {
  throw new Error(
    `the component of ukehi can't be loaded: ${error.message}. Import \`ukehi/inline\` in the place of \`ukehi\` and ` +
      '`ukehi/kv`: it needs no files',
    { cause: error },
  );
}
