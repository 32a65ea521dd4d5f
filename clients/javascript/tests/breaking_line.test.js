// Large records cross a line that breaks again and again.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer } from "node:net";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, refusals, untilSynced } from "./device.js";

/** @import { TestContext } from "node:test" */

/** A line of 1 Mbit/s carries this in 8 seconds. */
const BYTES_PER_CONNECTION = 1_000_000;

/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let direct;

before(async () => {
  cluster = await Cluster.start(1);
  direct = new Grapevine({ nodes: cluster.nodes[0].url });
});
after(() => cluster.close());

const photo = (/** @type {number} */ bytes) => ({ text: randomBytes(bytes).toString("base64") });

/** Opens a device that is offline, behind a line that breaks. @param {TestContext} t @param {string} prefix */
async function openBehindLine(t, prefix) {
  const server = createServer((client) => {
    const node = connect(Number(cluster.nodes[0].http.split(":")[1]), "127.0.0.1");
    let bytes = 0;
    for (const [from, to] of [
      [client, node],
      [node, client],
    ]) {
      from.on("error", () => {}).on("close", () => to.destroy());
      from.on("data", (chunk) => {
        bytes += chunk.length;
        if (bytes > BYTES_PER_CONNECTION) from.destroy();
        else to.write(chunk);
      });
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return openDevice(t, { http: `127.0.0.1:${port}` }, { prefix, isOffline: true });
}

test("six photos and a status arrive on a node, and on another device", async (t) => {
  const prefix = `${uuid()}/`;
  const sender = await openBehindLine(t, prefix);
  for (const id of "123456") await sender.notes.create(id, photo(250_000));
  await sender.notes.create("status", { text: "done" });
  sender.link.set("open");
  await until(() => untilSynced(sender.copy, 90).then(() => sender.copy.state.waiting === 0), "all edits are sent", 90);
  const receiver = await openBehindLine(t, prefix);
  receiver.link.set("open");
  await until(() => untilSynced(receiver.copy, 90).then(() => receiver.copy.state.deferred === 0), "no photo is deferred", 90);
  assert.deepEqual(await receiver.ids(), [..."123456", "status"]);
});

test("an edit that cannot cross the line waits, and holds up no other record", async (t) => {
  const prefix = `${uuid()}/`;
  const { copy, link, notes, ids } = await openBehindLine(t, prefix);
  await notes.create("large", photo(1_000_000));
  await notes.create("status", { text: "done" });
  await direct.maps.put(`${prefix}theirs`, { text: "new" });
  link.set("open");
  await untilSynced(copy);
  assert.deepEqual([await refusals(copy), copy.state.waiting], [["blocked"], 0]);
  assert.deepEqual([await ids(), await direct.maps.get(`${prefix}status`)], [["large", "status", "theirs"], { text: "done" }]);
});

for (const failure of ["in the body", "before the headers", "with a 502"])
  test(`a record whose download fails ${failure} holds up no other, and arrives later`, async (t) => {
    let maxBytes = 100_000;
    const proxy = createHttpServer(async ({ url = "" }, response) => {
      if (url.startsWith("/v1/watch")) return;
      const upstream = await fetch(cluster.nodes[0].url + url).catch(() => {});
      const body = await upstream?.text().catch(() => {});
      if (!upstream || body === undefined) return void response.destroy();
      const headers = { "Content-Type": "application/json", "Grapevine-Api": upstream.headers.get("Grapevine-Api") ?? "" };
      if (body.length <= maxBytes) response.writeHead(upstream.status, headers).end(body);
      else if (failure === "in the body") response.writeHead(200, headers).write("{", () => response.destroy());
      else if (failure === "with a 502") response.writeHead(502).end();
      else response.destroy();
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close().closeAllConnections());
    const { port } = /** @type {import("node:net").AddressInfo} */ (proxy.address());
    const prefix = `${uuid()}/`;
    const large = photo(200_000);
    for (const id of ["a", "doomed"]) await direct.maps.put(prefix + id, large);
    for (const id of ["a1", "a2"]) await direct.maps.put(prefix + id, photo(50_000));
    const open = () => openDevice(t, { http: `127.0.0.1:${port}` }, { name: prefix, prefix, isOffline: true });
    const first = await open();
    first.link.set("open");
    await until(async () => (await untilSynced(first.copy)) && first.copy.state.deferred === 2, "two records remain", 60);
    assert.deepEqual(await first.ids(), ["a1", "a2"]);

    await direct.maps.put(`${prefix}a1`, large);
    await direct.maps.delete(`${prefix}doomed`);
    await direct.maps.put(`${prefix}status`, { text: "done" });
    await untilSynced(first.copy, 60);
    assert.deepEqual([first.copy.state.deferred, await first.ids()], [2, ["a1", "a2", "status"]]);
    first.copy.close();

    maxBytes = 300_000;
    const { copy, link } = await open();
    link.set("open");
    await until(() => copy.state.deferred === 0, "the records arrive by themselves", 60);
    for (const id of ["a", "a1"]) assert.deepEqual((await copy.get("maps", prefix + id))?.fields, large);
  });

test("an edit that is too large for a node is refused at the call", async (t) => {
  const { copy, notes } = await openBehindLine(t, `${uuid()}/`);
  await assert.rejects(notes.create("1", photo(6_500_000)), RangeError);
  assert.deepEqual(await copy.pending(), []);
});
