// The client opens the database of every release, and sends the edits that wait in it.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { Grapevine, LocalCopy } from "../src/client.js";
import { resultOf } from "../src/copy/storage/indexed_db.js";

const RELEASES = new URL("../../../tests/data/releases/", import.meta.url);

/** Makes a database as a release has left it. @param {string} name @param {any} recorded */
async function createDatabase(name, { version, stores }) {
  const request = indexedDB.open(name, version);
  request.onupgradeneeded = () => {
    for (const { name, keyPath, autoIncrement, indexes, keys, rows } of stores) {
      const store = request.result.createObjectStore(name, { keyPath, autoIncrement });
      for (const [index, path, multiEntry] of indexes) store.createIndex(index, path, { multiEntry });
      for (const [index, row] of rows.entries()) store.put(row, keyPath ? undefined : keys[index]);
    }
  };
  (await resultOf(request)).close();
}

test("a copy of an old version is reported, and stays as it is", async () => {
  const recorded = JSON.parse(readFileSync(new URL("../old_versions/0.4.0/local_copy.json", RELEASES), "utf8"));
  const name = "old";
  await createDatabase(name, recorded);
  const before = await indexedDB.databases();
  for (const token of ["", "secret"]) {
    const client = new Grapevine({ nodes: "http://127.0.0.1:1", token });
    await assert.rejects(LocalCopy.open(client, { name }), { kind: "old-copy", message: /"old" is from an older/ });
  }
  assert.deepEqual(await indexedDB.databases(), before);
  const database = await resultOf(indexedDB.open(name, recorded.version));
  for (const { name, rows } of recorded.stores)
    assert.deepEqual(await resultOf(database.transaction(name).objectStore(name).getAll()), rows);
  database.close();
});

for (const name of readdirSync(RELEASES))
  test(`the edits that wait in a copy of ${name} are visible, and are sent`, async (context) => {
    const recorded = JSON.parse(readFileSync(new URL(`${name}/local_copy.json`, RELEASES), "utf8"));
    await createDatabase(name, recorded);
    /** @type {Record<string, unknown>[]} */
    let sent = [];
    context.mock.method(globalThis, "fetch", async (/** @type {any[]} */ ...[url, { body }]) => {
      if (String(url).endsWith("/healthz")) return Response.json({}, { headers: { "Grapevine-Api": "1" } });
      if (body) sent = JSON.parse(body).edits;
      throw new TypeError("the network is down");
    });
    const client = new Grapevine({ nodes: "http://127.0.0.1:1", rounds: 1 });
    const copy = await LocalCopy.open(client, { name, prefix: "logged" });
    context.after(() => copy.close());
    await assert.rejects(copy.sync());
    // `tests/contract/releases.rs` shows that a node applies these edits.
    const current = (/** @type {any} */ { member, ...edit }) =>
      member ? { ...edit, op: "patch", patch: { remove: [member] } } : edit;
    assert.deepEqual(
      // Before 0.8.0, a request did not say when an edit was first sent.
      sent.map(({ first_sent, ...edit }, index) =>
        "first_sent" in recorded.request.edits[index] ? { ...edit, first_sent } : edit,
      ),
      recorded.request.edits.map(current),
    );
    const { nickname, title } = (await copy.get("contacts", "logged")) ?? assert.fail();
    assert.deepEqual([nickname, title], ["offline", "Captain"]);
    assert.deepEqual([copy.state.waiting, copy.state.setAside], [6, 1]);
    await copy.discardAll();
    assert.deepEqual(await copy.get("counters", "logged"), { key: "logged", value: 43 });
  });
