// Sessions of Express: a visitor stays logged in until the session expires.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { createClient } from 'redis';

const client = await createClient({ url: process.env.REDIS_URL }).connect();
const store = new RedisStore({ client });
const app = express()
  .use(session({ store, secret: 'only here', resave: false, saveUninitialized: false, cookie: { maxAge: 2000 } }))
  .get('/login/:name', (request, response) => {
    request.session.name = request.params.name;
    response.send('welcome');
  })
  .get('/logout', (request, response) => request.session.destroy(() => response.send('bye')))
  .get('/', (request, response) => response.send(request.session.name ?? 'nobody'));
const server = app.listen(0, '127.0.0.1');
await once(server, 'listening');

async function logIn(name) {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/login/${name}`);
  const cookie = response.headers.get('set-cookie').split(';')[0];
  return async (path) =>
    (await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } })).text();
}

const [ada, bob] = [await logIn('Ada'), await logIn('Bob')];
assert.deepEqual([await ada('/'), await bob('/')], ['Ada', 'Bob']);
assert.equal(await store.length(), 2);
await bob('/logout');
assert.deepEqual([await ada('/'), await bob('/')], ['Ada', 'nobody']);
// A visit would extend the session, so the store is asked.
for (const end = Date.now() + 10_000; await store.length(); await sleep(20))
  assert(Date.now() < end, 'the session does not expire');
assert.equal(await ada('/'), 'nobody');
server.close();
server.closeAllConnections();
await client.close();
