// The rules for addresses and second processes, without sockets.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AddressTable } from './node_modules/ukehi/dist/node/address-table.js';
import { Presence } from './node_modules/ukehi/dist/node/admission.js';

const LATER = 60_000;
const at = (address) => new Map([[2, address]]);

/** The table of a directory that has none, after the log was read. */
function withoutHistory(configured, logged) {
  const table = new AddressTable(at(configured), 'unknown');
  table.setLogged(at(logged));
  return table;
}

/** The table of a node whose peer has always been at "old". */
function running() {
  const table = withoutHistory('old', 'old');
  table.setAnnounced(2, 'old');
  return table;
}

function restarted(earlier, configured, logged) {
  const table = AddressTable.restore(earlier.toStore(), at(configured));
  table.setLogged(at(logged));
  return table;
}

test('changed peers replace all other addresses, also at the next start', () => {
  const copy = restarted(running(), 'copy', 'old');
  assert.deepEqual(copy.addresses(2, LATER), ['copy']);
  assert.deepEqual(restarted(copy, 'copy', 'old').addresses(2, LATER), ['copy']);
  assert.match(`${copy.disagreements()}`, /^info,node 2 is dialled at copy/);
});

test('a changed log comes before old peers', () => {
  const table = restarted(running(), 'moved', 'old');
  table.setAnnounced(2, 'announced');
  table.setLogged(at('recorded'));
  assert.deepEqual(restarted(table, 'moved', 'recorded').addresses(2, LATER), ['recorded', 'announced', 'moved']);
  assert.deepEqual(table.disagreements(), []);
});

test('a move is remembered after a restart', () => {
  const table = running();
  assert(table.isOtherAddress(2, 'moved'));
  table.setAnnounced(2, 'moved');
  assert.deepEqual(restarted(table, 'old', 'old').addresses(2, 0), ['moved', 'old']);
});

test('without a stored table, the log is a last resort', () => {
  for (const [outcome, address] of Object.entries({ answeredAt: 'peers', refusedAt: 'log' })) {
    const table = withoutHistory('peers', 'log');
    assert.match(`${table.disagreements()}`, /^warn,.*it is not known which is newer/);
    assert.deepEqual(table.addresses(2, 0), ['peers']);
    assert.deepEqual(table.addresses(2, LATER), ['peers', 'log']);
    table[outcome](2, address);
    assert.deepEqual(table.addresses(2, LATER), ['peers']);
    assert.deepEqual(restarted(table, 'peers', 'log').addresses(2, LATER), ['peers', 'log']);
  }
});

test('a copy stops dialling a member that its peers do not name', () => {
  for (const [configured, expected] of Object.entries({ copy: [], old: ['learner'] })) {
    const table = restarted(running(), configured, 'old');
    table.setLogged(at('old').set(9, 'learner'));
    table.refusedAt(9, 'learner');
    assert.deepEqual(table.addresses(9, LATER), expected);
  }
});

test('a node that joins answers members where they are', () => {
  const [before, after] = [1, 2].map(() => new AddressTable(new Map(), 'unknown'));
  before.setAnnounced(2, 'moved');
  for (const table of [before, after]) table.setLogged(at('old'));
  after.setAnnounced(2, 'moved');
  for (const table of [before, after]) assert.deepEqual(table.addresses(2, LATER), ['moved', 'old']);
});

test('nodes that are not members are not stored, and are forgotten', () => {
  const table = running();
  table.setAnnounced(9, 'nonmember');
  assert.equal(table.toStore(), running().toStore());
  table.forgetOthers((id) => id === 9);
  assert.deepEqual(table.addresses(9, LATER), ['nonmember']);
  table.forgetOthers(() => false);
  assert.deepEqual(table.addresses(9, LATER), []);
  assert.deepEqual(table.addresses(2, LATER), ['old']);
});

test('a damaged table is refused', () => {
  const stored = running().toStore();
  for (const text of ['', 'null', '{"2":null}', stored.replace('"old"', '1'), stored.replace('unknown', 'other')])
    assert.throws(() => AddressTable.restore(text, at('old')), text);
});

test('an idle member of a released version is not displaced', () => {
  for (const [now, expected] of Object.entries({ 0: 'refuse', 10000: 'wait', 11000: 'accept' })) {
    const caller = { address: 'other', hasOtherAddress: true, since: now - 4000 };
    assert.equal(new Presence(0).admit(caller, true, Number(now)), expected);
  }
});

test('a caller is accepted only while the member does not answer', () => {
  for (const [what, isConnected, silentFor, address, waited, expected] of [
    ['a restart', false, 0, 'same', 0, 'accept'],
    ['a half-open connection', true, 1400, 'same', 1000, 'wait'],
    ['a half-open connection, later', true, 1500, 'same', 1100, 'accept'],
    ['bytes that were in flight', true, 100, 'same', 500, 'wait'],
    ['a copy with the same peers', true, 100, 'same', 600, 'refuse'],
    ['a copy with its own peers', true, 0, 'other', 500, 'refuse'],
    ['a copy that calls before the member', false, 100, 'other', 100, 'wait'],
    ['a copy after an outage of this node', false, 60_000, 'refused', 1400, 'wait'],
    ['a move', false, 1500, 'other', 1500, 'accept'],
    ['a move that left a half-open connection', true, 1500, 'other', 1500, 'accept'],
    ['a copy while the member restarts', false, 9000, 'refused', 0, 'refuse'],
    ['a copy of a member that has gone', false, 10_000, 'refused', 1500, 'accept'],
  ]) {
    const member = new Presence(0);
    member.hear(0, true);
    assert.equal(member.admit({ address: 'refused', hasOtherAddress: true, since: -500 }, true, 0), 'refuse');
    const caller = { address, hasOtherAddress: address !== 'same', since: silentFor - waited };
    assert.equal(member.admit(caller, isConnected, silentFor), expected, what);
  }
});
