// A copy outlives its access token and a full disk, and its cost grows only with its data.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { indexedDbStorage } from "../src/copy/storage/indexed_db.js";
import { Cluster, until } from "./cluster.js";

/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let admin;

before(async () => {
  cluster = await Cluster.start(1);
  admin = new Grapevine({ nodes: cluster.nodes[0].url });
  admin.token = (await admin.tokens.createFirst()).token;
});
after(() => cluster.close());

/** @param {import("node:test").TestContext} context @param {string} prefix */
async function open(context, prefix, client = admin, collection = "maps") {
  const copy = await LocalCopy.open(client, { name: uuid(), collections: [collection], prefix });
  context.after(() => copy.close());
  await copy.sync();
  return copy;
}

/**
 * Returns a mock that runs before each `put` of the copies that open from now on.
 * @param {import("node:test").TestContext} context
 */
function observePuts(context) {
  const onPut = context.mock.fn();
  const { open } = indexedDbStorage;
  context.mock.method(indexedDbStorage, "open", async (/** @type {Parameters<typeof open>} */ ...args) => {
    const database = await open(...args);
    const write = database.write.bind(database);
    database.write = (names, run, durability) =>
      write(
        names,
        (tables) => {
          for (const table of Object.values(tables)) {
            const { put } = table;
            table.put = (row, key) => {
              onPut();
              put(row, key);
            };
          }
          return run(tables);
        },
        durability,
      );
    return database;
  });
  return onPut;
}

test("a copy says that its token has ended, and follows changes again with a new one", async (context) => {
  const first = await admin.tokens.create({ role: "read" });
  const client = new Grapevine({ nodes: cluster.nodes[0].url, token: first.token });
  const copy = await open(context, "live/", client);
  await admin.tokens.revoke(first.id);
  await until(() => copy.state.error?.status === 401, "the copy has the error");
  client.token = (await admin.tokens.create({ role: "read" })).token;
  await until(() => !copy.state.error, "the copy uses the new token");
  await admin.maps.put("live/1", { title: "Van" });
  await until(() => copy.get("maps", "live/1"), "the change arrives");
});

test("a copy reports a full disk, keeps its records, and goes on later", async (context) => {
  await admin.maps.put("full/1", { title: "Van" });
  const put = observePuts(context);
  const copy = await open(context, "full/");
  put.mock.mockImplementation(() => {
    throw new DOMException("the disk is full", "QuotaExceededError");
  });
  await admin.maps.put("full/2", { title: "Bus" });
  await assert.rejects(copy.sync(), { name: "QuotaExceededError" });
  assert.deepEqual(
    [copy.state.isOnline, copy.state.error?.name, (await copy.list("maps")).length],
    [true, "QuotaExceededError", 1],
  );
  put.mock.restore();
  await copy.sync();
  assert.equal((await copy.list("maps")).length, 2);
});

test("a copy holds more than 20,000 records", async (context) => {
  for (let batch = 0; batch < 21; batch++) {
    const writes = Array.from({ length: 1_000 }, (_, index) => ({
      collection: "kv",
      op: "put",
      key: `many/${batch}/${index}`,
      text: "",
    }));
    await admin.request("POST", "/v1/batch", { json: { writes }, timeoutMs: 120_000 });
  }
  const copy = await open(context, "many/", admin, "kv");
  assert.equal((await copy.list("kv")).length, 21_000);
});

test("each edit of one record takes a few writes", async (context) => {
  const client = new Grapevine({ nodes: cluster.nodes[0].url, token: admin.token, rounds: 1 });
  const put = observePuts(context);
  const copy = await open(context, "edits/", client);
  put.mock.resetCalls();
  const network = context.mock.method(globalThis, "fetch", () => Promise.reject(new TypeError("offline")));
  for (let number = 0; number < 100; number++)
    await copy.edit({ collection: "maps", key: "edits/1", op: "patch", patch: { number } });
  network.mock.restore();
  await copy.sync();
  assert.equal(copy.state.waiting, 0);
  assert(put.mock.callCount() < 500, `${put.mock.callCount()} writes`);
});

test("a copy asks for persistent storage once, at its first edit", async (context) => {
  const persist = context.mock.fn(async () => true);
  Object.defineProperty(globalThis, "navigator", { value: { storage: { persist } }, configurable: true });
  const notes = (await open(context, "persist/")).collection("persist/");
  assert.equal(persist.mock.callCount(), 0);
  for (const id of ["1", "2"]) await notes.create(id, { title: "Van" });
  assert.equal(persist.mock.callCount(), 1);
});
