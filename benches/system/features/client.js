// The driver of the JavaScript client and its local copy. `interfaces.py` describes it.
import { randomBytes, randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import { DatabaseSync } from "node:sqlite";

/** @type {typeof import("grapevine-client")} */
const { Grapevine, LocalCopy, sqliteStorage } = await import(String(process.argv[2]));

/** @type {import("grapevine-client").Grapevine} */
let client;
/** @type {import("grapevine-client").LocalCopy} */
let copy;
/** @type {import("grapevine-client").Collection<Record<string, unknown>>} */
let records;
let isOffline = false;

const { fetch } = globalThis;
globalThis.fetch = (...request) =>
  isOffline ? Promise.reject(new TypeError("offline")) : fetch(...request);

/** @param {AsyncIterable<unknown>} items */
async function length(items) {
  let count = 0;
  for await (const _ of items) count++;
  return count;
}

/** @param {string} id */
async function read(id) {
  const record = await records.get(id);
  if (!record) throw new Error(`the copy lacks ${id}`);
  return record;
}

/** @param {(id: string) => Promise<unknown>} edit */
const offline = (edit) => async (/** @type {number} */ count) => {
  isOffline = true;
  for (let number = 0; number < count; number++) await edit(String(number).padStart(8, "0"));
};

/** @param {string} id */
const save = async (id) => records.form(await read(id)).save({ title: randomUUID() });

/** @type {Record<string, (argument: never) => unknown>} */
const operations = {
  connect(/** @type {[string, string]} */ [nodes, token]) {
    client = new Grapevine({ nodes, token });
  },
  "kv.get": (key) => client.kv.get(key),
  "kv.put": (key) => client.kv.put(key, "value"),
  "kv.list": (prefix) => length(client.pages("/v1/kv", { prefix })),
  "counters.increment": (key) => client.counters.increment(key),
  "maps.get": (key) => client.maps.get(key),
  "maps.patch": (key) => client.maps.patch(key, { n: randomUUID() }, { minimal: true }),
  "maps.list": (prefix) => length(client.maps.find({ prefix })),
  "maps.find": (prefix) => length(client.maps.find({ prefix, where: { status: "open" } })),
  "maps.count": (prefix) => client.maps.count({ prefix }),
  "sets.add": (key) => client.sets.add(key, randomUUID()),
  "sets.members": (key) => length(client.pages(`/v1/sets/${key}/members`)),
  "topics.post": (key) => client.topics.post(key, { author: "a", body: "hello" }),
  "topics.read": (key) => length(client.pages(`/v1/topics/${key}/messages`)),
  "contacts.find": (q) => length(client.pages("/v1/contacts", { q })),
  lease: async (name) => client.leases.release(await client.leases.acquire(name, "a")),

  async open(/** @type {import("grapevine-client").CopyOptions} */ options) {
    isOffline = false;
    const storage = sqliteStorage(new DatabaseSync(":memory:"));
    copy = await LocalCopy.open(client, { ...options, name: randomUUID(), storage });
    records = copy.collection("d/");
    await copy.sync();
  },
  close: () => copy.close(),
  async flush() {
    isOffline = false;
    await copy.flush();
    return copy.state.waiting + copy.state.refused + copy.state.waitingFiles;
  },
  list: async (query) => (await records.list(query)).length,
  pending: async () => (await copy.pending()).length,
  async index(fields) {
    records.addIndexes(fields);
    await records.indexesReady();
  },
  async follow(/** @type {string[]} */ folders) {
    for (const folder of folders) await copy.follow(folder);
    await copy.sync();
    return (await copy.list("maps")).length;
  },
  subscribe: (query) => records.query(query).subscribe(() => {}),
  create: offline((id) => records.create(`new${id}`, { title: id })),
  save: offline(save),
  type: offline(() => save("00000000")),
  count: offline(() => copy.counter("d/count").increment()),
  add: offline((id) =>
    copy.edit({ collection: "sets", op: "patch", key: "d/set", patch: { add: [id] } }),
  ),
  attach: offline((id) => records.attach(id, "photos", new Uint8Array(randomBytes(20_000)))),
  delete: offline(async (id) => records.delete(await read(id))),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, argument] = JSON.parse(line);
  const result = await operations[name]?.(/** @type {never} */ (argument));
  console.log(typeof result === "number" ? String(result) : "0");
}
