// A copy of 0.8.0 shows the role that has hidden a revocation. `record_guard.js` has recorded one, with unsent work.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { indexedDbStorage } from "../src/copy/storage/indexed_db.js";
import { hideRevocation, startSharing, User } from "./sharing.js";

const RECORDING = new URL("../../../tests/data/releases/0.8.0/hidden_revocation.json", import.meta.url);
const GUARD = "users/ann/boards/7";
const QUEUE = { keyPath: "seq", autoIncrement: true };
const ENTITY = ["collection", "key"];
const SCHEMA = {
  version: 7,
  tables: {
    entities: { keyPath: ENTITY, indexes: { terms: "terms" }, multiEntry: true },
    edits: {
      ...QUEUE,
      indexes: { entity: ENTITY, batch: "batch", state: "state", refusal: "refusal.kind", members: "members" },
    },
    counts: QUEUE,
    setAside: QUEUE,
    outcomes: QUEUE,
    meta: {},
    files: { keyPath: "id" },
    parts: {},
    uploads: { keyPath: "id" },
  },
};

/** @type {Awaited<ReturnType<typeof startSharing>>} */
let site;
before(async () => {
  site = await startSharing();
  await hideRevocation(new User({ after() {} }, site.cluster, { sub: "ann" }));
  await site.cluster.heal();
});
after(() => site.cluster.close());

/**
 * Returns Ann with the recorded copy. It gets the position, versions and clocks of this cluster, because a position
 * of another one would make it read everything again.
 */
async function withOldCopy(t, change = (tables) => tables) {
  const ann = new User(t, site.cluster, { sub: "ann" });
  const { items, token } = (await ann.request("GET", "/v1/changes?collection=maps&allow_behind=true")).json();
  const tables = JSON.parse(readFileSync(RECORDING, "utf8"), (name, value) => {
    if (name === "since") return token;
    if (name === "at") return new Date().toISOString();
    const current = items.find(({ key }) => key === value?.key);
    if (value?.version) return { ...value, version: current.value.version };
    return value?.clock ? { ...value, clock: current.clock } : value;
  });
  const database = await indexedDbStorage.open(ann.device, SCHEMA);
  await database.write(Object.keys(tables), (stored) => {
    for (const [name, rows] of Object.entries(change(tables)))
      for (const [key, row] of rows) stored[name].put(row, name === "meta" ? key : undefined);
  });
  database.close();
  return ann;
}

const fetchedKeys = ({ traffic }) => traffic.flatMap((url) => /^\/v1\/changes.*&key=([^&]+)/.exec(url)?.[1] ?? []);
const membersIn = async ({ copy }) => (await copy.get("maps", GUARD)).fields.members;
const withoutEdits = (tables) => ({ ...tables, edits: [] });

async function reopen(ann) {
  await ann.open();
  for (let round = 0; round < 2; round++) await ann.copy.sync();
}

test("a copy of 0.8.0 fetches a guard with a conflict again, once, and loses no work", async (t) => {
  const ann = await withOldCopy(t);
  ann.connect(0, "offline");
  await ann.open();
  assert.deepEqual([await membersIn(ann), ann.copy.state.waiting], [{ "sub:bob": "read" }, 2]);
  ann.connect();
  await reopen(ann);
  const { maps } = site.admin();
  const { members } = await maps.get(GUARD);
  assert.deepEqual([fetchedKeys(ann), await membersIn(ann)], [[GUARD], members]);
  assert(ann.traffic.every((url) => !url.startsWith("/v1/changes") || /since=|key=/.test(url)));
  assert.deepEqual(
    [await maps.get(`${GUARD}/card`), (await maps.get("users/ann/boards/8")).title],
    [{ text: "unsent" }, "Unsent"],
  );
  assert.deepEqual([await ann.copy.pending(), ann.copy.state.deferred], [[], 0]);

  // A node of 0.8.0 still hides the revocation, and may have been upgraded by the next start.
  await reopen(ann);
  assert.equal(fetchedKeys(ann).length, members["sub:bob"] === "none" ? 1 : 2);
});

test("the fetched guard replaces the stored one, although it has no new write", async (t) => {
  const ann = await withOldCopy(t, (tables) => {
    tables.entities[0][1].value.fields.members["sub:bob"] = "own";
    return withoutEdits(tables);
  });
  await reopen(ann);
  assert.deepEqual(await membersIn(ann), (await site.admin().maps.get(GUARD)).members);
});

test("a guard whose conflict is no revocation is not fetched at the next start", async (t) => {
  const ann = await withOldCopy(t, (tables) => {
    tables.entities[1][1].value.conflicts = 1;
    return withoutEdits(tables);
  });
  const patch = { title: "Concurrent" };
  const edits = [{ id: crypto.randomUUID(), at: 0, collection: "maps", key: "users/ann/boards/8", op: "patch", patch }];
  await ann.request("POST", "/v1/merge", { now: 0, edits });
  await reopen(ann);
  assert.equal((await ann.copy.get("maps", "users/ann/boards/8")).conflicts, 1);
  const before = fetchedKeys(ann).length;
  await reopen(ann);
  assert(!fetchedKeys(ann).slice(before).includes("users/ann/boards/8"));
});
