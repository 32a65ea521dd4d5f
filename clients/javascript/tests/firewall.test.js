// Only a node can refuse or confirm: not a firewall, and not a captive portal.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, ReverseProxy, until } from "./cluster.js";
import { openDevice, untilSynced } from "./device.js";

/** @type {Cluster} */
let cluster;
before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.close());

const PAGES = [
  { type: "text/html", text: "<h1>Blocked</h1>" },
  { type: "application/json", text: '{"items":[],"next":null,"results":[{"status":"applied"}],"rights":[]}' },
  { type: "application/problem+json", text: '{"type":"urn:firewall:forbidden"}' },
];
for (const page of PAGES)
  test(`a firewall's ${page.type} changes nothing in a copy, with any status`, async (context) => {
    const [node] = cluster.nodes;
    const proxy = Object.assign(await ReverseProxy.to(node.http), { page });
    context.after(() => proxy.close());
    const prefix = `${uuid()}/`;
    const direct = new Grapevine({ nodes: node.url });
    await direct.maps.put(`${prefix}old`, { text: "x" });
    const { copy, client, notes, ids } = await openDevice(context, { http: new URL(proxy.url).host }, { prefix });
    const onUnauthorized = context.mock.fn();
    client.onUnauthorized = onUnauthorized;
    for (const waiting of [0, 1]) {
      if (waiting) await notes.create("new", { text: "waits" });
      for (const status of [200, 204, 302, 400, 401, 403, 410, 413, 429, 511]) {
        proxy.set(status);
        await assert.rejects(copy.sync(), { kind: "unreachable" });
        await assert.rejects(client.kv.put("key", "value"), { kind: "unreachable" });
        await assert.rejects(client.tokens.own(), { kind: "unreachable" });
        assert.deepEqual([copy.state.isOnline, copy.state.waiting, (await ids()).length], [false, waiting, 1 + waiting]);
      }
    }
    proxy.set("open");
    await untilSynced(copy);
    assert.deepEqual(await direct.maps.get(`${prefix}new`), { text: "waits" });
    assert.deepEqual([await copy.pending(), onUnauthorized.mock.callCount()], [[], 0]);
  });

/** Opens a device whose sync loop has nothing left to do. @param {import("node:test").TestContext} context */
async function openIdleDevice(context) {
  const proxy = await ReverseProxy.to(cluster.nodes[0].http);
  context.after(() => proxy.close());
  const options = { name: uuid(), prefix: `${uuid()}/` };
  const { copy } = await openDevice(context, { http: new URL(proxy.url).host }, options);
  await until(() => Date.now() - Date.parse(copy.state.syncedAt ?? "") > 500, "the copy is idle");
  return { proxy, options, copy };
}

test("a copy retries by itself while its stream stays open, also if the proxy has its own /healthz", async (context) => {
  const { proxy, options, copy } = await openIdleDevice(context);
  proxy.ownPaths = { "/v1/merge": 502, "/healthz": 200 };
  await copy.counter(`${options.prefix}count`).increment();
  await until(() => !copy.state.isOnline, "the upload has failed");
  proxy.ownPaths = { "/healthz": 200 };
  await until(() => copy.state.waiting === 0, "the count is sent", 60);
});

test("a tab sends the edit that a closed tab has left", async (context) => {
  const { options } = await openIdleDevice(context);
  const other = await openDevice(context, cluster.nodes[0], { ...options, isOffline: true });
  await other.notes.create("1", { text: "left" });
  other.copy.close();
  const direct = new Grapevine({ nodes: cluster.nodes[0].url });
  await until(() => direct.maps.get(`${options.prefix}1`), "the edit arrives", 60);
});
