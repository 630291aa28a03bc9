import { lookup } from 'node:dns/promises';
import type { Server } from 'node:net';

import { describe } from '../validate.js';

/** Splits `host:port`. Returns `undefined` for anything else. */
export function parse(address: string): { host: string; port: number } | undefined {
  const [, host, port] = /^\[?([^\]\p{Cc}]+)\]?:(\d{1,5})$/u.exec(address) ?? [];
  return host && Number(port) < 65536 ? { host, port: Number(port) } : undefined;
}

/** Splits an argument like {@link parse}. Throws a `TypeError` that calls it `name`. */
export function expectAddress(name: string, address: string | undefined): { host: string; port: number } {
  const found = parse(address ?? '');
  if (found) return found;
  throw new TypeError(`${name} is ${describe(address)}: expected host:port, such as 127.0.0.1:7101`);
}

/** Whether an address is a loopback address. */
export async function isLocal(place: { host: string; port: number }): Promise<boolean> {
  const { address } = await lookup(place.host).catch((error) => {
    throw unable(place, error);
  });
  return /^(127\.|::1$|::ffff:127\.)/.test(address);
}

/** What to do about each error of `listen`. */
const ADVICE: Record<string, string> = {
  EADDRINUSE: 'the port is in use by another program, or this node is already running. Stop it, or choose another port',
  EADDRNOTAVAIL: 'this machine has no such address',
  EACCES: 'permission denied. Choose a port above 1023',
  ENOTFOUND: 'the host name does not exist',
  EAI_AGAIN: 'the host name cannot be resolved at the moment',
};

function unable({ host, port }: { host: string; port: number }, error: NodeJS.ErrnoException): Error {
  const why = ADVICE[error.code ?? ''] ?? error.message;
  return Object.assign(new Error(`can't listen at ${host}:${port}: ${why}`, { cause: error }), { code: error.code });
}

/** Starts a server. Errors say what to do. */
export async function listen(server: Server, address: { host: string; port: number }): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    server.once('error', (error) => reject(unable(address, error)));
    // Otherwise, all workers of node:cluster could listen at one address, and take connections by
    // turns.
    server.listen({ ...address, exclusive: true }, resolve);
  });
  server.removeAllListeners('error');
}
