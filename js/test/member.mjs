// A node in its own process, for tests that kill it. It has a counter or a key-value map, and
// executes calls that it reads as lines of JSON.
import { createInterface } from 'node:readline';
import { RaftNode } from 'ukehi';
import { KeyValue } from 'ukehi/kv';
import { keyFile, openDirectory, tcp } from 'ukehi/node';

const { id, peers, path, loses = 0, keys, settings = {}, keepsKeys, tls, insecure } = JSON.parse(process.argv[2]);

let count = 0;
const stateMachine = {
  apply(command) {
    count += Number(command) || 0;
    return String(count);
  },
  save: () => String(count),
  load(state) {
    count = Number(state);
  },
};

/** Makes a network lose some of its envelopes. */
function lossy(network) {
  const send = network.send.bind(network);
  network.send = (to, envelope) => {
    if (Math.random() >= loses) send(to, envelope);
  };
  return network;
}

const options = {
  id,
  settings,
  storage: await openDirectory(path),
  network: lossy(tcp({ listen: peers[id], peers, ...(tls && { tls }), ...(insecure && { insecure }) })),
  ...(keys && { keys: keyFile(keys) }),
};
const map = keepsKeys && (await KeyValue.start(options));
const node = map ? map.node : await RaftNode.start({ ...options, stateMachine });
node.ended.then((reason) => process.exit(reason ? 1 : 0));

const calls = {
  add: async (amount, session) => Number((await node.propose(String(amount), session)).result),
  read: () => node.read(() => count),
  get: async (key) => (await map.get(key))?.toString(),
  set: (key, value) => map.set(key, value),
  openSession: () => node.openSession(3_600_000),
  transfer: (to) => node.transfer(to),
  status: async () => node.status(),
  stop: () => node.stop(),
};
createInterface({ input: process.stdin }).on('line', async (line) => {
  const { number, call, args } = JSON.parse(line);
  const answer = await calls[call](...args).then(
    (value) => ({ value }),
    ({ message, reason }) => ({ error: reason ?? message }),
  );
  console.log(JSON.stringify({ number, ...answer }));
});
