// Makes one request to express-session for each line from test_logout.py.
process.env.NO_DEPRECATION = "express-session";
const { once } = require("node:events");
const { createInterface } = require("node:readline");
// This package exports only for `import`, which ignores NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const express = require("express");
const session = require("express-session");
const { createClient } = require("redis");

async function visit(options, url, action, cookie) {
  const [app, client] = [express(), await createClient({ url }).connect()];
  const store = new RedisStore({ client });
  app.use(session({ store, secret: "only for this test", saveUninitialized: false, ...options }));
  app.get("/login", (request, response) => response.send((request.session.user = "ada")));
  app.get("/read", (request, response) => response.send(request.session.user ?? "nobody"));
  app.get("/logout", (request, response) => request.session.destroy(() => response.end()));
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `http://127.0.0.1:${server.address().port}/${action}`;
  const response = await fetch(address, { headers: { cookie } });
  const user = await response.text();
  server.close();
  await client.close();
  return [user, response.headers.get("set-cookie")];
}

async function main() {
  for await (const line of createInterface({ input: process.stdin }))
    console.log(JSON.stringify(await visit(...JSON.parse(line))));
}

main();
