// Upgrades two hubs of 0.7.0 by the steps in the changelog, while other machines use plain HTTP and Redis.
// `tests/system/cluster/test_upgrade.py` builds the old program, and runs this file in a network with `HOST`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { Grapevine } from "../../../../clients/javascript/src/client.js";
import { Cluster, program, until, unusedAddress } from "../../../../clients/javascript/tests/cluster.js";
import { startBrowser } from "./browser.js";

/** The nodes take a connection to this address for that of another machine. */
const HOST = "10.8.0.1";

const onAllAddresses = (address) => address.replace("127.0.0.1", "0.0.0.0");
const fromAfar = (address) => address.replace("0.0.0.0", HOST);

/** Opens an application with a local copy. It takes the client from its node, so it has the node's version. */
async function openApplication(context, origin, token) {
  const page = await context.newPage();
  const evaluate = (code) => page.evaluate(`(async () => { ${code} })()`);
  await page.goto(`${origin}/client.js`);
  await evaluate(`const { Grapevine, LocalCopy } = await import("/client.js");
    globalThis.copy = await LocalCopy.open(new Grapevine({ nodes: "${origin}", token: "${token}", rounds: 1 }));
    globalThis.orders = copy.collection("orders/");`);
  return {
    page,
    order: (id) => evaluate(`await orders.create("${id}", { id: "${id}" }); await copy.counter("orders").increment();`),
    /** Tries to sync. Returns the numbers of waiting edits, of refused edits, and of orders. */
    sync: () =>
      evaluate(`await copy.flush().catch(() => {});
        await copy.sync().catch(() => {});
        return [copy.state.waiting, copy.state.refused, (await orders.list()).length];`),
  };
}

async function incrementOverRedis(address, token) {
  const [host, port] = address.split(":");
  const socket = connect(Number(port), host);
  await once(socket, "connect");
  socket.write(`AUTH ${token}\r\nINCR sales\r\nQUIT\r\n`);
  return (await socket.toArray()).join("");
}

test("no client loses an edit or has one rejected on the way to TLS", async (t) => {
  const old = process.env.OLD_GRAPEVINE ?? assert.fail("OLD_GRAPEVINE is not set");
  const [cluster, browser] = await Promise.all([Cluster.start(2, old), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [hub, other] = cluster.nodes;
  const { token } = await new Grapevine({ nodes: hub.url }).tokens.createFirst();
  const restart = async (node, ...flags) => {
    await node.kill("SIGTERM");
    await node.start(flags);
    await until(async () => (await fetch(`${node.url}/readyz`)).ok, `${node.name} is ready`, 60);
  };
  const headers = { authorization: `Bearer ${token}` };
  const converge = () =>
    until(async () => (await fetch(`${hub.url}/v1/cluster/convergence?wait=5s`, { headers })).ok, "the hubs agree", 60);
  await converge();
  const redis = onAllAddresses(await unusedAddress());
  hub.settings.push("--redis", redis);
  for (const node of cluster.nodes) {
    node.http = onAllAddresses(node.http);
    await restart(node);
  }
  const origin = fromAfar(hub.url);
  let sales = 0;
  const sell = async () => {
    const response = await fetch(`${origin}/v1/counters/sales/increment`, { method: "POST", headers });
    assert.equal(response.status, 200);
    sales += 2;
    assert.match(await incrementOverRedis(fromAfar(redis), token), new RegExp(`:${sales}\r`));
  };
  const assertRefused = async () => {
    assert.equal((await fetch(`${origin}/v1/counters/sales/increment`, { method: "POST", headers })).status, 503);
    assert.match(await incrementOverRedis(fromAfar(redis), token), /allow_plaintext/);
  };
  // A person accepts the node's own certificate once.
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  let plain = await openApplication(context, origin, token);
  const assertSent = (orders) => until(async () => `${await plain.sync()}` === `0,0,${orders}`, `${orders} orders are sent`, 90);
  await plain.order("before");
  await assertSent(1);
  await sell();

  // The operator forgets step 1. The old page keeps its records and its edits.
  hub.program = program;
  await restart(hub);
  await assertRefused();
  await plain.order("forgotten");
  assert.deepEqual(await plain.sync(), [2, 0, 2]);

  // Step 1
  await restart(hub, "--allow-plaintext");
  await sell();
  await assertSent(2);
  await hub.kill("SIGTERM");
  await plain.order("unsent");
  await restart(hub, "--allow-plaintext");
  other.program = program;
  await restart(other, "--allow-plaintext");
  await sell();

  // Step 2
  const count = (options) => new Grapevine({ nodes: origin, token, rounds: 1, ...options }).counters.get("sales");
  await assert.rejects(count({}), /allowPlaintext/);
  assert.equal((await count({ allowPlaintext: true })).value, sales);

  // Step 3, with an edit of the old client that the new one must send.
  await context.setOffline(true);
  await plain.order("offline");
  await plain.page.close();
  await context.setOffline(false);
  plain = await openApplication(context, origin, token);
  await plain.order("new client");
  await assertSent(5);
  await plain.page.close();

  // Step 4
  for (const node of cluster.nodes) await restart(node);
  await assertRefused();
  const secure = await openApplication(context, origin.replace("http:", "https:"), token);
  await secure.order("over TLS");
  await until(async () => `${await secure.sync()}` === "0,0,6", "the page syncs over TLS", 60);
  await converge();
  for (const node of cluster.nodes) {
    const client = new Grapevine({ nodes: node.url, token });
    assert.equal((await client.counters.get("orders")).value, 6);
    assert.equal((await client.counters.get("sales")).value, sales);
  }
});
