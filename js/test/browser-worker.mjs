// The node of browser.test.mjs, in a worker, with the same counter as in member.mjs.
import { RaftNode } from 'ukehi';
import { openDatabase, webSocket } from 'ukehi/browser';

self.onmessage = async ({ data: { gateway, peers, settings } }) => {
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
  try {
    const node = await RaftNode.start({
      id: 3,
      stateMachine,
      storage: await openDatabase('counter'),
      settings: { ...settings, snapshots: { tailEntries: 0, keep: 1 } },
      network: webSocket(gateway, peers),
    });
    const calls = {
      add: async (amount) => Number((await node.propose(String(amount))).result),
      read: () => node.read(() => count),
      leads: async () => node.isLeader,
      compact: async () => {
        await node.takeSnapshot();
        return node.status().firstIndex > 1;
      },
    };
    self.onmessage = async ({ data: { call, args, port } }) =>
      port.postMessage(
        await calls[call](...args).then(
          (value) => ({ value }),
          ({ message }) => ({ error: message }),
        ),
      );
    self.postMessage('started');
  } catch (error) {
    self.postMessage(String(error));
  }
};
