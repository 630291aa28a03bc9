// Hosts with deliberate faults, which the conformance suite must find: FAULT=NAME selects one for
// conformance.mjs. `prepare` runs before the directory is opened, and `change` changes the options.
import { closeSync, fsyncSync, openSync } from 'node:fs';
import { open, readdir, readFile, rename, rm, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { decode, HEADER, journalIdOf } from './node_modules/ukehi/dist/node/journal-format.js';

const block = (ms) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** Replaces a method. The replacement gets the original one and the arguments. */
function replace(object, name, replacement) {
  const original = object[name].bind(object);
  object[name] = (...args) => replacement(original, ...args);
}

/** Removes files from a directory, if it is there. */
async function remove(directory, pattern) {
  for (const name of await readdir(directory).catch(() => []))
    if (pattern.test(name)) await rm(join(directory, name), { force: true });
}

export const FAULTS = {
  'acknowledges-before-sync': {
    change: ({ storage }) =>
      replace(storage, 'submit', (submit, operations) => void submit(operations).catch(() => {})),
  },

  'reports-snapshots-before-sync': {
    change({ storage: { snapshots } }) {
      let path;
      replace(snapshots, 'write', async (write, ...args) => {
        await write(...args);
        path = join(process.env.NODE_DIRECTORY, 'snapshots');
      });
      snapshots.finish = async () => {
        for (const name of await readdir(path))
          if (name.endsWith('.part')) await rename(join(path, name), join(path, name.replace('.part', '.snap')));
      };
    },
  },

  'loses-the-end': {
    change: ({ storage }) =>
      replace(storage, 'open', async (open, owner) => [[...(await open(owner))].flat().slice(0, -1)]),
  },

  'cuts-damage': {
    async prepare(directory) {
      const journal = join(directory, 'journal');
      for (const name of await readdir(journal).catch(() => [])) {
        if (!name.endsWith('.log')) continue;
        const content = await readFile(join(journal, name));
        const next = (end) => decode(journalIdOf(content) ?? Buffer.alloc(8), content, end);
        let end = HEADER;
        for (let frame = next(end); frame; frame = next(end)) end = frame.end;
        await truncate(join(journal, name), end);
      }
      await remove(journal, /^vote$/);
    },
  },

  'ignores-failed-syncs': {
    change: ({ storage }) => replace(storage, 'submit', (submit, operations) => submit(operations).catch(() => {})),
  },

  'does-not-repeat-the-last-write': {
    change: ({ storage }) =>
      replace(storage, 'open', async (openStorage, owner) => {
        const file = await open(process.execPath);
        const handle = Object.getPrototypeOf(file);
        await file.close();
        const { write } = handle;
        const isNew = !(await readdir(join(process.env.NODE_DIRECTORY, 'journal')).catch(() => [])).length;
        if (!isNew) handle.write = async (_, __, length) => ({ bytesWritten: length });
        try {
          return await openStorage(owner);
        } finally {
          handle.write = write;
        }
      }),
  },

  'does-not-lock': { prepare: (directory) => remove(directory, /^lock\./) },

  'takes-copies': { prepare: (directory) => remove(join(directory, 'journal'), /^place$/) },

  'does-not-report-a-full-disk': {
    change({ storage }) {
      storage.watchSpace = undefined;
    },
  },

  'keeps-replaced-entries': {
    change: ({ storage }) =>
      replace(storage, 'open', async (open, owner) => {
        let end = 0n;
        const isNew = ({ tag, val }) => {
          if (tag !== 'append') return true;
          if (val.first <= end) return false;
          end = val.first + BigInt(val.count) - 1n;
          return true;
        };
        return [[...(await open(owner))].flat().filter(isNew)];
      }),
  },

  'drops-all-before-a-compaction': {
    change: ({ storage }) =>
      replace(storage, 'open', async (open, owner) => {
        const journal = [...(await open(owner))].flat();
        const end = journal.findLastIndex(({ tag }) => tag === 'compact');
        return [journal.filter(({ tag }, at) => tag === 'hard-state' || at >= end)];
      }),
  },

  'blocks-during-syncs': {
    change: ({ storage }) =>
      replace(storage, 'submit', (submit, operations) => {
        const folder = openSync(process.env.NODE_DIRECTORY);
        fsyncSync(folder);
        closeSync(folder);
        return submit(operations);
      }),
  },

  /** As if the system repeated what was sent on an old connection, long after the link is back. */
  'keeps-broken-connections': {
    change({ network }) {
      let [heardAt, brokenUntil] = [Infinity, 0];
      replace(network, 'attach', (attach, node) =>
        attach({
          ...node,
          receive(sender, envelope) {
            if (performance.now() - heardAt > 3000) brokenUntil = performance.now() + 5000;
            heardAt = performance.now();
            if (heardAt > brokenUntil) node.receive(sender, envelope);
          },
        }),
      );
    },
  },

  'waits-for-silent-peers': {
    change({ network }) {
      const heardAt = new Map();
      replace(network, 'attach', (attach, node) =>
        attach({
          ...node,
          receive(sender, envelope) {
            heardAt.set(sender, performance.now());
            node.receive(sender, envelope);
          },
        }),
      );
      replace(network, 'send', (send, to, envelope) => {
        if (performance.now() - heardAt.get(to) > 500) block(500);
        send(to, envelope);
      });
    },
  },

  'ignores-exceptions': {
    change: ({ stateMachine }) =>
      replace(stateMachine, 'apply', (apply, command) => {
        try {
          return apply(command);
        } catch {
          return '0';
        }
      }),
  },

  'applies-at-random': {
    change: ({ stateMachine }) =>
      replace(stateMachine, 'apply', (apply, command) => (Math.random() < 0.02 ? '1' : apply(command))),
  },

  'keeps-the-log-twice': {
    change: ({ storage }) =>
      replace(storage, 'open', async (open, owner) => {
        const journal = [...(await open(owner))];
        globalThis.copies = [structuredClone(journal), structuredClone(journal)];
        return journal;
      }),
  },
};
