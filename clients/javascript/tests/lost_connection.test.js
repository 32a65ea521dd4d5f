// A browser closes the connections to IndexedDB, as Safari does for a tab in the background.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { forceCloseDatabase } from "fake-indexeddb";
import { Grapevine, uuid } from "../src/client.js";
import { indexedDbStorage, resultOf } from "../src/copy/storage/indexed_db.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, untilSynced, update } from "./device.js";

const SCHEMA = { version: 1, tables: { rows: {} } };

let cluster;
before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.close());

/** Returns a function that ends all connections which were opened since its last call. */
function watchConnections(t) {
  const connections = [];
  const open = indexedDB.open.bind(indexedDB);
  t.mock.method(indexedDB, "open", (...args) => {
    const request = open(...args);
    request.addEventListener("success", () => connections.push(request.result));
    return request;
  });
  return (end) => {
    for (const connection of connections.splice(0)) if (!connection._closePending) end(connection);
  };
}

const silently = (connection) => connection.close();

async function openRows(t, name = uuid(), schema = SCHEMA) {
  const database = await indexedDbStorage.open(name, schema);
  t.after(() => database.close());
  database.onClose = t.mock.fn();
  const put = (value) => database.write(["rows"], ({ rows }) => rows.put(value, "key"));
  const get = () => database.read(["rows"], ({ rows }) => rows.get("key"));
  return { name, database, put, get };
}

for (const [how, end] of Object.entries({ "with an event": forceCloseDatabase, silently }))
  test(`a copy keeps its edits and goes on when its connections close ${how}`, async (t) => {
    const endAll = watchConnections(t);
    const prefix = `${uuid()}/`;
    const { copy, notes, link, read } = await openDevice(t, cluster.nodes[0], { prefix });
    link.set("partitioned");
    await notes.create("1", { text: "unsent" });
    for (const rank of [1, 2]) {
      endAll(end);
      await update(notes, "1", { rank });
      assert.deepEqual(notes.form(await read()).value, { text: "unsent", rank });
    }
    link.set("open");
    await untilSynced(copy);
    const stored = await new Grapevine({ nodes: cluster.nodes[0].url }).maps.get(`${prefix}1`);
    assert.deepEqual([stored, copy.state.clearedAt], [{ text: "unsent", rank: 2 }, undefined]);
  });

test("writes that wait for the new connection keep their order, and finish after close()", async (t) => {
  const endAll = watchConnections(t);
  const { name, database, put, get } = await openRows(t);
  endAll(silently);
  const writes = [put(1), put(2), put(3)];
  database.close();
  await assert.rejects(get(), { name: "InvalidStateError" });
  await Promise.all(writes);
  assert.equal(await (await openRows(t, name)).get(), 3);
});

test("a read that the closing interrupts is repeated", async (t) => {
  const endAll = watchConnections(t);
  const { database, put } = await openRows(t);
  await put("kept");
  let runs = 0;
  const value = await database.read(["rows"], ({ rows }) => {
    if (runs++) return rows.get("key");
    endAll(silently);
    throw new DOMException("Connection to Indexed Database server lost", "UnknownError");
  });
  assert.equal(value, "kept");
});

test("a database that cannot be opened at once does not count as cleared", async (t) => {
  const endAll = watchConnections(t);
  const { database, put, get } = await openRows(t);
  await put("kept");
  indexedDB.open.mock.mockImplementationOnce(() => {
    throw new DOMException("Connection to Indexed Database server lost", "UnknownError");
  });
  endAll(silently);
  await assert.rejects(put("failed"), { name: "UnknownError" });
  assert.deepEqual([await get(), database.onClose.mock.callCount()], ["kept", 0]);
});

const remove = (name) => resultOf(indexedDB.deleteDatabase(name));
const CHANGES = {
  deleted: (_, name) => remove(name),
  upgraded: (t, name) => openRows(t, name, { ...SCHEMA, version: 2 }),
  "replaced by that of the next user": (t, name) => remove(name).then(() => openRows(t, name)),
};
for (const [what, change] of Object.entries(CHANGES))
  test(`a database that was ${what} in the meantime stays closed`, async (t) => {
    const endAll = watchConnections(t);
    const { name, database, put } = await openRows(t);
    endAll(silently);
    await change(t, name);
    await assert.rejects(put("late"), { name: "InvalidStateError" });
    await until(() => database.onClose.mock.callCount() === 1, "the owner hears of it");
    const names = (await indexedDB.databases()).map((other) => other.name);
    assert.equal(names.includes(name), what !== "deleted");
  });
