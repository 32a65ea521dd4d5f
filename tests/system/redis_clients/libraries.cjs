// express-session with connect-redis, and socket.io's Redis adapter, on two nodes of one cluster:
// libraries.cjs sessions|sockets URL URL
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { setTimeout: pause } = require("node:timers/promises");
const { isDeepStrictEqual } = require("node:util");
const { createAdapter } = require("@socket.io/redis-adapter");
// This package exports only for `import`, which ignores NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const express = require("express");
const session = require("express-session");
const { createClient } = require("redis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");

const connect = (url) => createClient({ url }).connect();

async function eventually(read, expected) {
  const deadline = Date.now() + 30_000;
  for (let found = await read(); !isDeepStrictEqual(found, expected); found = await read()) {
    if (Date.now() > deadline) assert.deepEqual(found, expected);
    await pause(10);
  }
}

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function site(url) {
  const [app, store] = [express(), new RedisStore({ client: await connect(url) })];
  app.use(session({ store, secret: "only for this test", resave: false, saveUninitialized: false }));
  app.get("/login", (request, response) => response.send((request.session.user = "ada")));
  app.get("/user", (request, response) => response.send(request.session.user ?? "nobody"));
  app.get("/logout", (request, response) => request.session.destroy(() => response.end()));
  return { store, base: await listen(createServer(app)) };
}

async function sessions(urls) {
  const [here, there] = await Promise.all(urls.map(site));
  const login = await fetch(`${here.base}/login`);
  await login.text();
  const headers = { cookie: login.headers.get("set-cookie").split(";")[0] };
  const get = async ({ base }, path) => (await fetch(base + path, { headers })).text();
  await eventually(() => get(there, "/user"), "ada");
  assert.equal(await there.store.length(), 1);
  await get(there, "/logout");
  await eventually(() => get(here, "/user"), "nobody");
}

async function chat(url) {
  const [http, adapter] = [createServer(), createAdapter(await connect(url), await connect(url))];
  const server = new Server(http, { adapter });
  server.on("question", (reply) => reply(url));
  const connected = once(server, "connection");
  const client = io(await listen(http), { transports: ["websocket"] });
  const [socket] = await connected;
  socket.join("room/1");
  return { server, client };
}

async function sockets(urls) {
  const [here, there] = await Promise.all(urls.map(chat));
  // The adapter counts the servers with PUBSUB NUMSUB.
  await eventually(() => here.server.of("/").adapter.serverCount(), 2);
  assert.equal((await here.server.in("room/1").fetchSockets()).length, 2);
  const received = new Promise((resolve) => there.client.once("news", (...values) => resolve(values)));
  here.server.to("room/1").emit("news", "hello", Buffer.from([0, 255]));
  assert.deepEqual(await received, ["hello", Buffer.from([0, 255])]);
  assert.deepEqual(await here.server.serverSideEmitWithAck("question"), [urls[1]]);
}

const scenarios = { sessions, sockets };
const [scenario, ...urls] = process.argv.slice(2);

setTimeout(() => assert.fail("a message did not arrive in time"), 120_000);
scenarios[scenario](urls).then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
