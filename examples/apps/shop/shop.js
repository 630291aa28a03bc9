// A shop with one product. It reads and writes without locks: on a host that runs each request as a
// transaction, two customers can't buy the last item.

import { open } from 'wasi:keyvalue/store@0.2.0-draft2';

addEventListener('fetch', (event) => event.respondWith(answer(event.request)));

/** @param {Request} request */
function answer(request) {
  const { pathname, searchParams } = new URL(request.url);
  const path = pathname.replace(/\/$/, '');
  const order = path.match(/\/orders\/(\d+)$/)?.[1];
  if (request.method === 'POST' && path.endsWith('/buy')) return buy(searchParams.get('customer'));
  if (request.method === 'POST' && path.endsWith('/restock')) return restock(searchParams.get('count'));
  if (request.method !== 'GET') return json(404, { error: 'expected POST …/buy, POST …/restock, or GET' });
  return order ? showOrder(order) : json(200, { left: count('left'), sold: count('sold') });
}

/** @param {string | null} customer */
function buy(customer) {
  if (!customer) return json(400, { error: 'expected ?customer=NAME' });
  const left = count('left') - 1;
  if (left < 0) return json(409, { error: 'sold out' });
  const order = count('sold') + 1;
  set('left', left);
  set('sold', order);
  set(`order:${order}`, customer);
  return json(200, { order, left });
}

/** @param {string | null} added */
function restock(added) {
  if (!/^\d{1,9}$/.test(added ?? '')) return json(400, { error: 'expected ?count=N, with at most 9 digits' });
  const left = count('left') + Number(added);
  set('left', left);
  return json(200, { left });
}

/** @param {string} order */
function showOrder(order) {
  const customer = get(`order:${order}`);
  return customer ? json(200, { order: Number(order), customer }) : json(404, { error: 'no such order' });
}

/** @param {string} key */
function count(key) {
  return Number(get(key) ?? 0);
}

/** @param {string} key */
function get(key) {
  const value = open('default').get(key);
  return value && new TextDecoder().decode(value);
}

/**
 * @param {string} key
 * @param {string | number} value
 */
function set(key, value) {
  open('default').set(key, new TextEncoder().encode(String(value)));
}

/**
 * @param {number} status
 * @param {object} body
 */
function json(status, body) {
  return new Response(`${JSON.stringify(body)}\n`, { status, headers: { 'content-type': 'application/json' } });
}
