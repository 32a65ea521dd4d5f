// A page equals a part of the plainly sorted records, and reads about as many rows as it has.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { countReads, openDevice, remove, untilSynced, update } from "./device.js";
import { seededChoice } from "./dictionary.js";

const LONG_DATE = `2027-01-08 ${"x".repeat(120)}`;
/** In ascending order. The values of one list count as equal. */
const ORDER = [
  [null],
  ...[false, true, -1.5, 0, 2, 10, 2n ** 60n, 2n ** 60n + 1n].map((value) => [value]),
  ...["1999-12-31", "2027-01-08", `${LONG_DATE}a`, `${LONG_DATE}b`, "2027-01-08T09:00:00Z"].map((value) => [value]),
  ...["2027-01-08\uffff", "2027-01-08😀", "", "10 apples", "3", "apple", "Banana", "Öl", "zebra"].map((value) => [value]),
  [[], { b: 1 }],
];
const VALUES = ORDER.flat();
const rankOf = (value = null) =>
  typeof value === "object" && value ? ORDER.length : ORDER.findIndex((equal) => equal.includes(value));
const compare = (one, other) => (one < other ? -1 : Number(one > other));
const idsOf = (records) => records.map(({ _id }) => _id);
const dayOf = (number) => new Date(Date.UTC(2020, 0, 1 + number)).toISOString();

/** Each `where`, and the same as a function. */
const FILTERS = [
  [{}, () => true],
  [{}, () => true],
  [{ kind: 1 }, ({ kind }) => kind === 1],
  [{ kind: { in: [2, 0, 2] } }, ({ kind }) => kind !== 1],
  [{ a: { gte: 0, lt: 2n ** 60n + 1n } }, ({ a }) => [0, 2, 10, 2n ** 60n].includes(a)],
  [{ a: { gt: "10 apples", lte: "Banana" } }, ({ a }) => typeof a === "string" && a > "10 apples" && a <= "Banana"],
  [{ a: { in: ["Öl", null, "2027-01-08", "apple"] } }, ({ a = null }) => ["Öl", null, "2027-01-08", "apple"].includes(a)],
  [{ a: { gt: `${LONG_DATE}a`, lt: "3" } }, ({ a }) => typeof a === "string" && a > `${LONG_DATE}a` && a < "3"],
  [{ a: `${LONG_DATE}b` }, ({ a }) => a === `${LONG_DATE}b`],
  [{ _id: { gt: "2", lte: "6" } }, ({ _id }) => _id > "2" && _id <= "6"],
  [{ _state: "waiting" }, ({ _state }) => _state === "waiting"],
];

let cluster;
let bob;
before(async () => {
  cluster = await Cluster.start(1);
  bob = new Grapevine({ nodes: cluster.nodes[0].url });
});
after(() => cluster.close());

/** Returns a copy that has these records, and one of its collections. */
async function openWith(context, byId, options) {
  const prefix = `${uuid()}/`;
  const writes = Object.entries(byId).map(([id, fields]) => ({ collection: "maps", op: "put", key: prefix + id, fields }));
  for (let start = 0; start < writes.length; start += 500)
    await bob.request("POST", "/v1/batch", { json: { writes: writes.slice(start, start + 500) }, timeoutMs: 120_000 });
  const device = await openDevice(context, cluster.nodes[0], { prefix });
  const records = device.copy.collection(prefix, options);
  await records.indexesReady();
  return { ...device, prefix, records };
}

const numbered = (count, recordOf) => Object.fromEntries(Array.from({ length: count }, (_, n) => [1_000 + n, recordOf(n)]));

const SEED = Number(process.env.SEED ?? 1);
/** Only even seeds have subfolders. */
const HISTORIES = Number(process.env.HISTORIES ?? 2);

for (let seed = SEED; seed < SEED + HISTORIES; seed++)
  test(`pages and live queries equal a plain sort, with unsent edits and changes: seed ${seed}`, async (context) => {
    const choose = seededChoice(seed);
    const subfolders = seed % 2 === 0;
    const folders = ["3/", "3/x/", "5/", "77/"].flatMap((folder) => [..."abcdefghij"].map((id) => folder + id));
    const ids = [...Array.from({ length: 80 }, (_, id) => `${id}`), "3-", "A", "a", ...folders];
    const fields = () => ({ kind: choose([0, 0, 0, 1, 2]), a: choose([...VALUES, 2, 2, 2, undefined]) });
    const patches = () => [fields(), { a: fields().a ?? null }, { kind: fields().kind }, { note: uuid() }];
    const options = { indexes: ["a", "kind", "_updatedAt"], subfolders };
    const { copy, link, prefix, records, notes } = await openWith(
      context,
      Object.fromEntries(ids.map((id) => [id, fields()])),
      options,
    );

    const readAll = async () =>
      (await copy.list("maps", prefix))
        .map(({ key, value, pending }) => ({
          ...value.fields,
          _id: key.slice(prefix.length),
          _updatedAt: value.updated_at,
          _state: pending?.state ?? "saved",
        }))
        .filter(({ _id }) => subfolders || !_id.includes("/"));
    const randomQuery = (all) => {
      const [where, isMatch] = choose(FILTERS);
      const [order, descending] = [choose(["a", "a", "a", "_updatedAt", "_id", undefined]), choose([true, false])];
      const filter = choose([undefined, undefined, ({ _id }) => _id.endsWith("3")]);
      const query = { where, filter, order, descending, limit: choose([1, 2, 5]), after: choose([null, choose(all)]) };
      const position = (record) => (order === "a" ? rankOf(record.a) : record[order]);
      const inOrder = (one, other) =>
        (descending ? -1 : 1) * (compare(position(one), position(other)) || compare(one._id, other._id));
      const isListed = (record) =>
        isMatch(record) && (!filter || filter(record)) && (!query.after || inOrder(record, query.after) > 0);
      const name = JSON.stringify(query, (_, value) => (typeof value === "bigint" ? `${value}` : value));
      return { query, name, expected: (all) => idsOf(all.filter(isListed).sort(inOrder)) };
    };

    const first = await readAll();
    const lives = Array.from({ length: 8 }, () => {
      const { query, ...rest } = randomQuery(first);
      const live = records.query(query);
      context.after(live.subscribe(() => {}));
      return { ...rest, live, pageSize: query.limit, limit: query.limit };
    });
    await records.list({ limit: 1 });
    for (let step = 0; step < 25; step++) {
      link.set("partitioned");
      // Changes at the top of a live query make its window too short.
      const { live } = choose(lives);
      for (let edit = choose([1, 4, 12]); edit > 0; edit--) {
        const id = choose([live.getSnapshot()[0]?._id ?? "0", choose(ids)]);
        await choose([
          async () => bob.maps.put(prefix + id, fields()),
          async () => ((await notes.get(id)) ? update(notes, id, choose(patches())) : notes.create(id, fields())),
          () => remove(notes, id),
        ])();
      }
      if (choose([true, false, false])) {
        link.set("open");
        await untilSynced(copy);
      }
      const all = await readAll();
      await copy.session.settle();
      for (const one of lives) {
        const expected = one.expected(all);
        if (choose([true, false, false, false, false])) {
          if (expected.length > one.limit) one.limit += one.pageSize;
          await Promise.all([one.live.loadMore(), one.live.loadMore()]);
        }
        const actual = [idsOf(one.live.getSnapshot()), one.live.hasMore];
        assert.deepEqual(actual, [expected.slice(0, one.limit), expected.length > one.limit], `step ${step}: ${one.name}`);
      }
      for (const { query, name, expected } of [randomQuery(all), randomQuery(all), randomQuery(all)]) {
        const rest = expected(all);
        for (let { after } = query, pages = 0; pages < 4; pages++) {
          const page = await records.page({ ...query, after });
          assert.deepEqual(
            [idsOf(page.records), page.hasMore],
            [rest.splice(0, query.limit), rest.length > 0],
            `step ${step}: ${name}`,
          );
          if (!page.hasMore) break;
          after = page.records.at(-1);
        }
      }
    }
  });

test("a page reads about as many rows as it has", async (context) => {
  const recordOf = (n) => ({ n, date: dayOf(n), same: "2027-01-08", parity: n % 2, rare: n % 300 });
  const indexes = ["n", "date", "same", "_updatedAt", "parity", "rare"];
  const { copy, records } = await openWith(context, numbered(600, recordOf), { indexes });
  const after = await records.get("1300");
  for (const order of ["n", "date", "same", "_updatedAt", "_id", undefined])
    for (const descending of [false, true])
      for (const [more, max] of [
        [{}, 11],
        [{ after }, 11],
        [{ where: { parity: 1 } }, 33],
        [{ where: { rare: 7 } }, 13],
      ]) {
        const count = await countReads(copy, () => records.list({ order, descending, limit: 10, ...more }));
        assert.ok(count > 0 && count <= max, `${count} rows for ${order}, ${descending}, ${JSON.stringify(more.where)}`);
      }
  const range = { where: { date: { lt: dayOf(300) } }, order: "date", descending: true, limit: 10 };
  assert.equal(await countReads(copy, () => records.list(range)), 11);
  assert.equal(await countReads(copy, () => records.list({ where: { _id: { gt: "1299x" } }, limit: 10 })), 11);

  const live = records.query({ order: "date", descending: true, limit: 10 });
  const subscribe = async () => {
    context.after(live.subscribe(() => {}));
    await records.list({ limit: 0 });
    await copy.session.settle();
  };
  assert.equal(await countReads(copy, subscribe), 20 + 1);
  const shown = live.getSnapshot();
  assert.equal(await countReads(copy, live.loadMore), 10);
  assert.equal(live.getSnapshot().length, 20);
  assert.ok(shown.every((record, index) => record === live.getSnapshot()[index]));
});

test("a page does not read the records whose unsent edits leave them outside it", async (context) => {
  const { copy, link, records } = await openWith(
    context,
    numbered(40, (n) => ({ n })),
    { indexes: ["n"] },
  );
  link.set("partitioned");
  for (let id = 1_000; id < 1_040; id++) await update(records, `${id}`, id === 1_030 ? { n: -1 } : { note: "a" });
  const list = async () => (await records.list({ order: "n", limit: 2 })).map(({ _id, note }) => [_id, note]);
  assert.deepEqual(await list(), [
    ["1030", undefined],
    ["1000", "a"],
  ]);
  assert.equal(await countReads(copy, list), 1 + 3);
});

test("a page by ids, and the list of kept work, do not read all unsent edits", async (context) => {
  const { copy, link, records, prefix } = await openWith(context, { 1000: { n: 0 }, 1099: { n: 0 } });
  link.set("partitioned");
  await copy.batch((batch) => {
    for (let id = 1_001; id < 1_099; id++) batch.create(records, `${id}`, { n: id });
  });
  for (const n of [1, 2, 3])
    await copy.batch((batch) =>
      [1_001, 1_098].map((id) => batch.edit({ collection: "maps", op: "patch", key: prefix + id, patch: { n } })),
    );
  await assert.rejects(copy.sync());
  // The copy tries to send its edits meanwhile, and those reads must not count.
  const caller = new AsyncLocalStorage();
  const isCaller = () => caller.getStore() === true;
  const editsRead = (run) => countReads(copy, () => caller.run(true, run), ["edits"], ["read"], isCaller);
  for (const descending of [false, true]) {
    const list = async () =>
      assert.deepEqual(
        (await records.list({ descending, limit: 3 })).map(({ n }) => n),
        [0, 3, descending ? 1_097 : 1_002],
      );
    const count = await editsRead(list);
    assert.ok(count > 0 && count < 40, `${count} edits were read`);
  }
  assert.ok((await editsRead(async () => (await copy.session.ready).keptChanges())) < 40);
});

test("a live query reads only the record whose change is discarded", async (context) => {
  const { copy, link, records } = await openWith(
    context,
    numbered(10, (n) => ({ n })),
  );
  link.set("partitioned");
  const live = records.query();
  context.after(live.subscribe(() => {}));
  await update(records, "1000", { n: -1 });
  assert.equal(await countReads(copy, () => records.discard("1000")), 1);
  assert.equal(live.getSnapshot()[0].n, 0);
});

test("an index on _updatedAt finds the records that have changed last", async (context) => {
  const { copy, records, prefix } = await openWith(context, { a: { n: 1 }, b: { n: 1 } }, { indexes: ["_updatedAt"] });
  const { _updatedAt } = await records.get("b");
  await bob.maps.put(`${prefix}a`, { n: 2 });
  await copy.sync();
  assert.deepEqual(idsOf(await records.list({ where: { _updatedAt: { gt: _updatedAt } } })), ["a"]);
});

test("a query whose page needs all rows twice in a row finds them in memory from then on", async (context) => {
  const { copy, records } = await openWith(
    context,
    numbered(1_100, (n) => ({ title: `Van ${n}` })),
    { indexes: ["title"] },
  );
  const counts = [];
  for (const limit of [1, 2, 3, 4]) counts.push(await countReads(copy, () => records.list({ order: "title", limit })));
  assert.deepEqual(counts, [1_100, 1_100, 1_100, 0]);
});

test("one rare value does not load the collection, and a range of ids is read by itself", async (context) => {
  const { copy, records } = await openWith(
    context,
    numbered(1_100, (n) => ({ n, team: n ? "red" : "rare" })),
    { indexes: ["n"] },
  );
  const count = (where) => countReads(copy, () => records.list({ where, order: "n", descending: true, limit: 10 }));
  for (const [team, rows] of [
    ["rare", 1_100],
    ["red", 11],
    ["rare", 1_100],
    ["red", 11],
  ])
    assert.equal(await count({ team }), rows);
  assert.equal(await count({ _id: { gte: "1100", lte: "1104" } }), 11 + 5);
});

test("a live query in the order of texts stops reading the disk", async (context) => {
  const { copy, records } = await openWith(
    context,
    numbered(1_100, (n) => ({ title: `Van ${n}` })),
    { indexes: ["title"] },
  );
  const live = records.query({ order: "title", limit: 10 });
  context.after(live.subscribe(() => {}));
  await until(() => live.isLoaded, "the query is loaded");
  const counts = [];
  for (let page = 0; page < 4; page++) counts.push(await countReads(copy, live.loadMore));
  assert.deepEqual([counts, live.getSnapshot().length], [[1_100, 1_100, 0, 0], 50]);
});

test("a live query keeps its records if its function never calls two of them equal", async (context) => {
  const { records } = await openWith(
    context,
    numbered(40, () => ({ status: "open", rank: 1 })),
    { indexes: ["status"] },
  );
  for (const sign of [1, -1]) {
    const live = records.query({
      where: { status: "open" },
      order: (one, other) => (one.rank < other.rank ? -sign : sign),
      limit: 5,
    });
    context.after(live.subscribe(() => {}));
    await until(() => live.isLoaded, "the query is loaded");
    for (let page = 0; page < 8; page++) await live.loadMore();
    assert.deepEqual(idsOf(live.getSnapshot()), Object.keys(numbered(40, () => ({}))));
  }
});

test("a collection without subfolders reads none of their records", async (context) => {
  const inside = ["1", "2", "3"].flatMap((folder) => Array.from({ length: 40 }, (_, n) => [`${folder}/items/${n}`, { n }]));
  const byId = { ...Object.fromEntries(inside), 1: { n: 3 }, "1-": { n: 2 }, 3: { n: 1 }, 4: { n: 0 } };
  const { copy, records, prefix } = await openWith(context, byId, { subfolders: false, indexes: ["n"] });
  const queries = [
    [{ where: { n: { lt: 2 } } }, ["3", "4"]],
    [{ order: "n", limit: 9 }, ["4", "3", "1-", "1"]],
    [{ descending: true, limit: 9 }, ["4", "3", "1-", "1"]],
    [{}, ["1", "1-", "3", "4"]],
  ];
  for (const [query, ids] of queries)
    assert.equal(await countReads(copy, async () => assert.deepEqual(idsOf(await records.list(query)), ids)), ids.length);
  await copy.collection(prefix).create("3/new", { n: 1 });
  assert.equal((await records.list()).length, 4);
  assert.equal(await records.get("3/new"), undefined);
  await assert.rejects(records.create("3/other", { n: 1 }), /leaves out its subfolders/);
});

test("an option that would have no effect is a TypeError", async (context) => {
  const { copy, records, prefix } = await openWith(context, {});
  const queries = [
    { offset: 20 },
    { limit: -1 },
    { limit: "2" },
    { limit: 1.5 },
    { order: ["a"] },
    { filter: {} },
    { after: "1" },
    "a",
  ];
  for (const query of queries) {
    await assert.rejects(records.list(query), TypeError);
    assert.throws(() => records.query(query), TypeError);
  }
  assert.throws(() => copy.collection(prefix, { index: ["a"] }), /has no option index: use indexes, subfolders/);
});
