import { readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';

import { type AddressStore, expectOwner, type Operation, type Owner, type Storage } from '../storage.js';
import { makeDirectory, writeAtomically } from './files.js';
import { Journal } from './journal.js';
import { lock } from './lock.js';
import { SnapshotFiles } from './snapshots.js';

/** The version of the directory's format. */
const FORMAT = 1;

/**
 * Opens a directory for a node's log, votes and snapshots, and creates it if needed. Writes that
 * were reported as durable survive a crash of the machine.
 *
 * @throws Another process uses the directory.
 */
export const openDirectory = (path: string): Promise<Storage> => openDirectoryWithin(path);

/** See {@link openDirectory}. `patience` is how long to wait for another node, in milliseconds. */
export async function openDirectoryWithin(path: string, patience?: number): Promise<Storage> {
  const directory = await createDirectory(path);
  return new Directory(directory, await lock(directory, patience));
}

/** Creates a directory if it does not exist, and returns its absolute path. */
export async function createDirectory(path: string): Promise<string> {
  if (typeof path !== 'string' || !path)
    throw new TypeError(`a directory is ${JSON.stringify(path)}: expected its path`);
  const directory = resolve(path);
  await makeDirectory(directory).catch((error) => {
    throw new Error(
      `${directory} can't be created: ${error.message}. Expected a directory that this user can write to`,
      {
        cause: error,
      },
    );
  });
  return directory;
}

class Directory implements Storage {
  readonly #path: string;
  readonly #unlock: () => Promise<void>;
  readonly #journal: Journal;
  readonly snapshots: SnapshotFiles;
  readonly addressStore: AddressFile;
  belongsTo: string | undefined;
  #owner: Owner | undefined;
  /**
   * Writes the owner of the directory: with the first operation, so that a failed start does not
   * claim it.
   */
  #ownerWritten: Promise<void> | undefined;

  constructor(path: string, unlock: () => Promise<void>) {
    this.#path = path;
    this.#unlock = unlock;
    this.#journal = new Journal(join(path, 'journal'));
    this.snapshots = new SnapshotFiles(join(path, 'snapshots'));
    this.addressStore = new AddressFile(join(path, 'addresses.json'));
  }

  async open(owner: Owner): Promise<Iterable<Operation[]>> {
    if (this.#owner) throw new Error(`${this.#path} was opened for an earlier start: call openDirectory() for each`);
    this.#owner = owner;
    await this.#checkOwner(owner);
    await this.snapshots.open();
    const journal = await this.#journal.open();
    // Snapshots without their journal are moved aside: the node has lost its data, and gets it from
    // the other nodes.
    if (this.#journal.isEmpty) await this.snapshots.putAside();
    return journal;
  }

  submit(operations: Operation[]): Promise<void> {
    this.#ownerWritten ??= this.#writeOwner();
    return this.#ownerWritten.then(() => this.#journal.submit(operations));
  }

  watchSpace(report: (isFull: boolean) => void): void {
    this.#journal.watchSpace(report);
  }

  async close(): Promise<void> {
    await this.#ownerWritten?.catch(() => {}); // `submit` has reported the error
    await this.#journal.close();
    await this.snapshots.close();
    await this.addressStore.written;
    await this.#unlock();
  }

  remember(cluster: string): Promise<void> {
    this.belongsTo = cluster;
    this.#ownerWritten = Promise.resolve(this.#ownerWritten).then(() => this.#writeOwner());
    return this.#ownerWritten;
  }

  #writeOwner(): Promise<void> {
    return writeAtomically(
      join(this.#path, 'node.json'),
      `${JSON.stringify({ format: FORMAT, ...this.#owner, belongsTo: this.belongsTo })}\n`,
    );
  }

  async #checkOwner(owner: Owner): Promise<void> {
    const file = join(this.#path, 'node.json');
    const text = await readFile(file, 'utf8').catch(() => undefined);
    if (text === undefined) return;
    const found = parse(file, text);
    if (found.format !== FORMAT) {
      throw new Error(
        `${file} has format ${found.format}: expected ${FORMAT}. Use the version of this package that wrote it`,
      );
    }
    expectOwner(this.#path, found, owner);
    this.belongsTo = found.belongsTo;
    this.#ownerWritten = Promise.resolve();
  }
}

class AddressFile implements AddressStore {
  /** Resolves when all writes have ended, whether they failed or not. */
  written: Promise<void> = Promise.resolve();

  constructor(readonly path: string) {}

  read(): Promise<string | undefined> {
    return readFile(this.path, 'utf8').catch((error) => (error.code === 'ENOENT' ? undefined : Promise.reject(error)));
  }

  write(text: string): Promise<void> {
    const writing = this.written.then(() => writeAtomically(this.path, text));
    this.written = writing.catch(() => {});
    return writing;
  }
}

function parse(file: string, text: string): Owner & { format: number; belongsTo?: string } {
  try {
    return JSON.parse(text);
  } catch {
    throw new Error(`${file} is damaged: expected JSON. If this directory is the node's own, remove that file`);
  }
}
