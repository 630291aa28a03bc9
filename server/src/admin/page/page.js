// Polls the status of the cluster every second, and displays it. Data of other nodes is inserted as
// text, never as HTML.

import { formatTime, quantile, updateCharts } from './charts.js';

const PERIOD = 1000;
const TIMEOUT = 4000;

/** @type {(id: string) => any} Elements have different types. */
const $ = (id) => document.getElementById(id);
const items = new Map();
/** The last known log index of each node. */
const ends = new Map();
let latest;
/** The counters of the nodes at the last poll. */
let counters;
/** Whether the program was built with apps. */
let hasApps = true;

/** Creates an element with properties and children. */
function create(name, properties = {}, ...inside) {
  const element = Object.assign(document.createElement(name), properties);
  element.append(...inside);
  return element;
}

const formatList = (ids) => new Intl.ListFormat('en').format(ids.map(String));
const formatCount = (number, thing) => `${number.toLocaleString('en')} ${thing}${number === 1 ? '' : 's'}`;

function showNodes(cluster) {
  const { nodes, leader } = cluster;
  for (const node of nodes) ends.set(node.id, node.last ?? ends.get(node.id));
  const known = nodes.flatMap((node) => ends.get(node.id) ?? []);
  const top = Math.max(...known, 0);
  const behind = top - Math.min(...known, top);
  // Rounded to a power of ten, so that the scale is stable while the logs grow.
  const span = Math.max(1000, 10 ** Math.ceil(Math.log10(behind * 1.1 + 1)));
  $('span').textContent = `the last ${span.toLocaleString('en')} entries, up to ${top.toLocaleString('en')}`;
  for (const id of items.keys()) {
    if (!nodes.some((node) => node.id === id)) {
      items.get(id).item.remove();
      items.delete(id);
    }
  }
  for (const [index, node] of nodes.entries()) {
    if (!items.has(node.id)) {
      items.set(node.id, newItem(node.id));
      $('nodes').insertBefore(items.get(node.id).item, $('nodes').children[index] ?? null);
    }
    const { item, name, bar, note, transfer, remove } = items.get(node.id);
    const leads = node.id === leader;
    item.className = node.away ? 'away' : leads ? 'leads' : '';
    name.textContent = `${describeRole(node, leader)}, ${node.address}`;
    const end = ends.get(node.id);
    bar.style.width = end === undefined ? 0 : `${100 * (1 - (top - end) / span)}%`;
    note.textContent = describeNode(node, top);
    transfer.hidden = !cluster.may_order || leader !== cluster.id || leads || node.away || node.role !== 'voter';
    remove.hidden = !cluster.may_order || leader !== cluster.id || nodes.length === 1;
  }
}

/** A node's own word counts. Without it, the leader's does. */
function describeRole({ id, role, away, status }, leader) {
  if (away) return 'does not answer';
  if (id === leader) return 'leads';
  if (role !== 'voter') return role;
  if (status?.role === 'leader') return `leads term ${status.term}`;
  return leader !== null && (!status || status.leader === leader) ? 'follows' : 'follows no leader';
}

function describeNode({ status, error, away }, top) {
  if (!status) return away ? error : `status only known from the leader: ${error}`;
  const { last, snapshot, clients, version } = status;
  return [
    top === last ? 'up to date' : `${(top - last).toLocaleString('en')} behind`,
    clients && formatCount(clients.connections, 'client'),
    snapshot && `snapshot of ${(snapshot.bytes / 1e6).toFixed(1)} MB`,
    status.read_only && 'read-only',
    `version ${version}`,
  ]
    .filter(Boolean)
    .join(' · ');
}

function newItem(id) {
  const name = create('span', { className: 'name' });
  const bar = create('div');
  const note = create('span', { className: 'note' });
  const transfer = create('button', { type: 'button', textContent: 'Make leader' });
  const remove = create('button', { type: 'button', textContent: 'Remove' });
  transfer.onclick = () => post('transfer', { to: id }, `Node ${id} is the leader.`);
  remove.onclick = async () => {
    const question = `Remove node ${id} from the cluster? Its files stay on its disk, but it can't rejoin with them.`;
    if (await confirmed(question)) post('members', { change: 'remove', id }, `Node ${id} was removed.`);
  };
  const buttons = create('span', { className: 'buttons' }, transfer, remove);
  const item = create(
    'li',
    {},
    create('b', { className: 'number', textContent: id }),
    name,
    create('div', { className: 'log' }, bar),
    note,
    buttons,
  );
  return { item, name, bar, note, transfer, remove };
}

/** Shows what has happened since the last poll. */
function showLoad({ nodes, now }) {
  // Counters start from 0 when a node restarts.
  const clients = new Map(nodes.filter((node) => node.status?.clients).map((node) => [node.id, node.status.clients]));
  const before = counters;
  counters = { now, clients, commit: Math.max(0, ...nodes.map((node) => node.status?.commit ?? 0)) };
  const load = before && now > before.now ? rates(before, counters) : { writes: 0, requests: 0 };
  $('writes').textContent = Math.round(load.writes).toLocaleString('en');
  $('requests').textContent = `${formatCount(Math.round(load.requests), 'request')} in total`;
  $('latency').textContent = formatTime(load.median);
  $('slowest').textContent = load.slow === undefined ? '99 %' : `99 % within ${formatTime(load.slow)}`;
}

function rates(before, after) {
  const seconds = (after.now - before.now) / 1000;
  const times = [];
  let requests = 0;
  for (const [id, clients] of after.clients) {
    const old = before.clients.get(id);
    if (!old || old.requests > clients.requests) continue;
    requests += clients.requests - old.requests;
    clients.write_times.forEach((number, index) => {
      times[index] = (times[index] ?? 0) + number - old.write_times[index];
    });
  }
  const writes = Math.max(0, after.commit - before.commit) / seconds;
  return { writes, requests: requests / seconds, median: quantile(times, 0.5), slow: quantile(times, 0.99) };
}

function showEvents(events) {
  // Don't replace unchanged lines: the user may be selecting text.
  if (JSON.stringify(events) === JSON.stringify(latest?.events)) return;
  $('events').replaceChildren(
    ...events.toReversed().map(({ at, text, urgent }) => {
      const date = new Date(at);
      const title = date.toLocaleString();
      const time = create('time', {
        dateTime: date.toISOString(),
        textContent: date.toLocaleTimeString('en-GB'),
        title,
      });
      return create('li', {}, time, create('span', { className: urgent ? 'bad' : '', textContent: text }));
    }),
  );
}

/** Describes which version of the encryption key is in use, and which nodes lack a version. */
function encryptionFacts(statuses) {
  const nodes = statuses.filter((status) => status.encryption);
  if (!nodes.length) return ['The log is not encrypted.'];
  const used = Math.max(...nodes.map(({ encryption }) => encryption.version));
  const newest = Math.max(...nodes.flatMap(({ encryption }) => encryption.held));
  const lacks = (version) =>
    nodes.filter(({ encryption }) => !encryption.held.includes(version)).map((status) => status.id);
  return [
    `The log is encrypted with version ${used} of its key${lacks(used).length ? `, which node ${formatList(lacks(used))} lacks` : ''}.`,
    newest > used &&
      `Version ${newest} is available, but not in use yet${lacks(newest).length ? `: node ${formatList(lacks(newest))} lacks it` : ', and all nodes have it'}.`,
  ];
}

function showMaintenance({ id, may_order, leader, nodes }) {
  const statuses = nodes.map((node) => node.status).filter(Boolean);
  const certificates = statuses.filter((status) => status.certificate);
  const next = certificates.sort((a, b) => a.certificate.days_left - b.certificate.days_left)[0];
  const versions = [...new Set(statuses.map((status) => status.version))];
  const facts = [
    ...new Set(statuses.map(({ witness }) => witness && `Witness: ${witness.text}.`)),
    ...encryptionFacts(statuses),
    next
      ? `The certificate of node ${next.id} is the next to expire, in ${formatCount(next.certificate.days_left, 'day')}.`
      : 'Connections are not encrypted.',
    versions.length > 1 && `The nodes run versions ${formatList(versions)}.`,
  ];
  $('facts').replaceChildren(...facts.filter(Boolean).map((fact) => create('li', { textContent: fact })));
  $('orders').hidden = !may_order;
  $('add').hidden = leader !== id;
  const elsewhere = nodes.find((node) => node.id === leader && node.id !== id)?.admin;
  $('elsewhere').hidden = !may_order || !elsewhere;
  if (elsewhere) $('leader-page').href = `${location.protocol}//${elsewhere}/`;
}

function describeApp({ active, change, traffic }) {
  return [
    active && `version ${active.number} at ${active.settings.route}`,
    traffic && `${formatCount(traffic.requests, 'request')} on this node`,
    traffic && formatCount(traffic.conflicts, 'conflict'),
    traffic && formatCount(traffic.failures, 'failure'),
    change?.error && 'the last change was rejected',
    change && !change.error && !change.switched && 'a version is being compiled',
  ]
    .filter(Boolean)
    .join(' · ');
}

function showApps({ apps }) {
  $('apps-section').hidden = !apps.length;
  $('apps').replaceChildren(
    ...apps.map((app) => create('li', {}, create('b', { textContent: app.name }), ` ${describeApp(app)}`)),
  );
}

/** Without a majority there is no answer, and the last list stays. */
async function updateApps() {
  if (!hasApps) return;
  try {
    const answer = await fetch('apps', { signal: AbortSignal.timeout(TIMEOUT) });
    hasApps = answer.status !== 501;
    if (answer.ok) showApps(await answer.json());
  } catch {
    // The headline says so if the node does not answer.
  }
}

function show(cluster) {
  document.body.classList.remove('stale');
  const { mood, headline, detail } = cluster.verdict;
  showHeadline(mood, headline, detail);
  const name = cluster.nodes.find((node) => node.status)?.status.cluster;
  $('cluster').textContent = `${name}, as node ${cluster.id} sees it in term ${cluster.term}`;
  showNodes(cluster);
  showLoad(cluster);
  showEvents(cluster.events);
  showMaintenance(cluster);
  latest = cluster;
}

function showHeadline(mood, headline, detail) {
  $('state').dataset.mood = mood;
  // Screen readers announce a status when it changes.
  if ($('headline').textContent !== headline) $('headline').textContent = headline;
  $('detail').textContent = detail;
  document.title = `${headline} – Ukehi`;
}

/** Reports that this node does not answer, and links to the pages of the others. */
function showUnreachable(reason) {
  showHeadline('broken', 'This node does not answer', `${reason}. `);
  document.body.classList.add('stale'); // greys out the old data
  const others = latest?.nodes.filter((node) => node.id !== latest.id && node.admin) ?? [];
  const links = others.map((node) =>
    create('a', { href: `${location.protocol}//${node.admin}/`, textContent: `node ${node.id}` }),
  );
  if (links.length)
    $('detail').append('See the page of ', ...links.flatMap((link, index) => (index ? [' or ', link] : [link])), '.');
}

function confirmed(question) {
  $('question').textContent = question;
  $('sure').returnValue = 'no';
  $('sure').showModal();
  return new Promise((resolve) =>
    $('sure').addEventListener('close', () => resolve($('sure').returnValue === 'yes'), { once: true }),
  );
}

async function post(path, body, done) {
  $('answer').textContent = 'Sending the request …';
  try {
    const answer = await fetch(path, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
    const { error, reason } = (await answer.json()) ?? {};
    const isUnknown = reason === 'unknown-outcome' || (answer.status >= 500 && !reason);
    const failed = isUnknown ? `Not confirmed: ${error}. The request may be carried out.` : `Refused: ${error}`;
    $('answer').textContent = answer.ok ? (answer.status === 202 ? 'In progress.' : done) : failed;
  } catch (error) {
    $('answer').textContent = `No answer: ${error.message}. The request may have been carried out.`;
  }
}

async function get(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(TIMEOUT) });
  if (!answer.ok) throw new Error((await answer.json().catch(() => ({}))).error ?? `It says ${answer.status}`);
  return answer.json();
}

$('snapshot').onclick = () => post('snapshots', {}, `Node ${latest.id} has a new snapshot.`);
$('add').onsubmit = (event) => {
  event.preventDefault();
  const { id, address } = Object.fromEntries(new FormData(event.target));
  post('members', { change: 'add', id: Number(id), address }, `Node ${id} was added. Start it with --join.`);
};

for (;;) {
  const begun = performance.now();
  try {
    const cluster = await get('cluster');
    show(cluster);
    updateApps();
    await updateCharts(cluster.now, get);
  } catch (error) {
    showUnreachable(error.name === 'TypeError' ? 'No connection' : error.message);
  }
  await new Promise((resolve) => setTimeout(resolve, Math.max(100, PERIOD - performance.now() + begun)));
  // Don't poll while the page is hidden.
  if (document.hidden)
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
}
