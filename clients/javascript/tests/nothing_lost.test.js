// Nothing typed is lost (invariant 43). Three devices write unique values, photos and counts, while
// schemas, quotas, filters and rights change, nodes are cut off, and responses get lost. The model
// knows only what each person saw and did. SEED and HISTORIES choose other histories.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { attachmentsOf, Grapevine, LocalCopy, uuid } from "../src/client.js";
import { Playground, until } from "./cluster.js";
import { untilSynced } from "./device.js";
import { seededChoice } from "./dictionary.js";

/** @import { Collection, Form } from "../src/client.js" */

const SEED = Number(process.env.SEED ?? 0);
const HISTORIES = Number(process.env.HISTORIES ?? 1);
const STEPS = 200;
const PATHS = [["text"], ["text"], ["title"], ["site", "a"], ["site", "b"], ["site"]];
const SCHEMAS = [{}, {}, { required: ["title"] }, { properties: { text: { pattern: "[0-6]>" } } }];
/** Each count is another power of this base. So a digit of the sum says how often it has applied. */
const BASE = 4;
const MAX_COUNTS = 25;

/** @type {Playground} */
let cluster;
let adminToken = "";
/** @type {Map<string, Device>} */
const devices = new Map();
const realFetch = globalThis.fetch;
globalThis.fetch = (input, init) => {
  const url = new URL(String(input));
  return devices.get(url.hostname)?.forward(url, init) ?? realFetch(input, init);
};
const admin = (node = 0) => new Grapevine({ nodes: cluster.urls[node], token: adminToken });

before(async () => {
  cluster = await Playground.start("--token-wait-ms", "50");
  adminToken = (await admin().tokens.createFirst()).token;
  cluster.headers = { Authorization: `Bearer ${adminToken}` };
});
after(() => cluster.close());

/** Returns the unique values anywhere in some data. @param {unknown} data @returns {string[]} */
const valuesIn = (data) => JSON.stringify(data ?? null).match(/<\d+>/g) ?? [];
/** @param {number} sum */
const digitsOf = (sum) => [...sum.toString(BASE).padStart(MAX_COUNTS, "0")].reverse().map(Number);
/** @param {string[]} path @param {unknown} value @returns {any} */
const changeAt = (path, value) => path.reduceRight((inner, name) => ({ [name]: inner }), value);

class Device {
  name = uuid();
  fault = "none";
  node = 0;
  /** With all rights, and with only some. @type {string[]} */
  tokens = [];
  /** @type {{ form: Form<any>, id: string, step: number }[]} */
  forms = [];
  /** The first request of each edit. @type {Map<string, string>} */
  inDoubt = new Map();
  /** @type {string[]} */
  changedEdits = [];
  /** @type {LocalCopy} */
  copy = /** @type {any} */ (undefined);

  /** @param {string} prefix @param {string[]} log */
  constructor(prefix, log) {
    this.prefix = prefix;
    this.log = log;
    devices.set(this.name, this);
  }

  /** @returns {Collection<any>} */
  get records() {
    return this.copy.collection(this.prefix);
  }

  async open(token = this.tokens[0], hasFilter = false) {
    const { name, prefix } = this;
    this.copy?.close();
    this.forms = [];
    const client = new Grapevine({ nodes: `http://${name}`, token, allowPlaintext: true, rounds: 1, timeoutMs: 60_000 });
    const where = hasFilter ? { [prefix]: { status: "open" } } : {};
    this.copy = await LocalCopy.open(client, { name, prefix, where, collections: ["maps", "counters"] });
  }

  /** @param {URL} url @param {RequestInit} [request] */
  async forward({ pathname, search }, request = {}) {
    const { fault } = this;
    if (fault === "offline" || pathname === "/v1/watch") throw new TypeError(fault);
    const isLost = fault === "lost response" && request.method !== "GET";
    for (const { group, follows, ...edit } of pathname === "/v1/merge" ? JSON.parse(String(request.body)).edits : []) {
      const json = JSON.stringify(edit);
      if ((this.inDoubt.get(edit.id) ?? json) !== json) this.changedEdits.push(json);
      this.log.push(`    node ${this.node} gets ${json}`);
      if (isLost) this.inDoubt.set(edit.id, json);
    }
    const response = await realFetch(cluster.urls[this.node] + pathname + search, request);
    if (isLost) throw new TypeError(fault);
    return response;
  }
}

class History {
  prefix = `${uuid()}/`;
  /** @type {string[]} */
  log = [];
  devices = [0, 1, 2].map(() => new Device(this.prefix, this.log));
  step = 0;
  /** The values that must not be lost. @type {Map<string, { device: Device, path: string, step: number }>} */
  typed = new Map();
  /** For each count, whether somebody has discarded it. @type {boolean[]} */
  counts = [];
  /** @type {import("../src/client.js").Attachment[]} */
  photos = [];

  /** @param {number} seed */
  constructor(seed) {
    this.choose = seededChoice(seed);
  }

  async start() {
    for (const id of ["a/1", "b/1"]) await admin().maps.put(this.prefix + id, { status: "open" });
    for (const { name, tokens } of this.devices)
      for (const prefix of [this.prefix, `${this.prefix}a/`])
        tokens.push((await admin().tokens.create({ name, rights: [{ role: "write", prefix }] })).token);
    await cluster.heal();
    for (const device of this.devices)
      for (const token of device.tokens.toReversed()) {
        await device.open(token);
        await untilSynced(device.copy);
      }
  }

  /** Returns a new value. @param {Device} device @param {string[]} path It begins with the record. */
  type(device, path, value = `<${this.step}>`) {
    this.typed.set(value, { device, path: `${path},`, step: this.step });
    this.log.push(`  ${path} = ${value}`);
    return value;
  }

  /** Ends the values that a person saw, and has replaced or discarded. @param {unknown} seen */
  end(seen) {
    for (const value of valuesIn(seen)) if (this.typed.delete(value)) this.log.push(`  ends ${value}`);
  }

  /** @param {string[]} path @param {(value: { device: Device, step: number }) => boolean} [matches] */
  endAt(path, matches = () => true) {
    for (const [value, origin] of this.typed) if (origin.path.startsWith(`${path},`) && matches(origin)) this.end(value);
  }

  /** @param {Device} device */
  async pickRecord({ records }) {
    return this.choose(await records.list());
  }

  /** Returns a new form, or one that has been open for a while. @param {Device} device */
  async pickForm(device) {
    const record = await this.pickRecord(device);
    if (record) device.forms.push({ form: device.records.form(record), id: record._id, step: this.step });
    return this.choose([device.forms.at(-1), this.choose(device.forms.slice(-4))]);
  }

  /** Types into a form, and returns the changes. @param {Device} device @param {Device["forms"][0]} open */
  fill(device, { form, id, step }) {
    const path = this.choose(PATHS);
    this.log.push(`  in the form of step ${step}`);
    this.end(path.reduce((value, name) => value?.[name], form.value));
    // A person also knows what they have typed into other forms since they opened this one.
    this.endAt([id, ...path], (origin) => origin.device === device && origin.step >= step);
    if (path.at(-1) !== "site") return changeAt(path, this.type(device, [id, ...path]));
    const a = this.type(device, [id, "site", "a"]);
    const b = this.type(device, [id, "site", "b"], `<${STEPS + this.step}>`);
    return { site: { $replace: { a, b } } };
  }

  nextCount() {
    return this.counts.length < MAX_COUNTS ? BASE ** (this.counts.push(false) - 1) : 0;
  }

  /** @param {number} bytes */
  setQuota(bytes, node = 0) {
    return admin(node).request("PUT", "/v1/admin/users/quota", { json: { prefix: this.prefix, bytes } });
  }

  /** Repairs the network, and looks for each value and count. Returns the pending changes. */
  async check() {
    await cluster.heal();
    const pending = [];
    for (const device of this.devices) {
      device.fault = "none";
      await untilSynced(device.copy, 60);
      await device.copy.flush();
      // Each value of a deleted record must be a conflict too, so these copies do not count.
      pending.push(...(await device.copy.pending()).filter(({ refusal }) => refusal?.kind !== "deleted"));
      assert.deepEqual(device.changedEdits, [], "an edit that may have arrived never changes");
    }
    assert.deepEqual(
      pending.filter(({ refusal }) => !refusal?.reason),
      [],
    );
    await cluster.heal();
    const query = { prefix: this.prefix, limit: 1_000 };
    const found = valuesIn([
      pending,
      await admin().maps.list(query),
      await admin().request("GET", "/v1/conflicts", { query: { ...query, collection: "maps" } }),
    ]);
    assert.deepEqual(
      [...this.typed.keys()].filter((value) => !found.includes(value)),
      [],
      "no value is lost",
    );
    const unsent = digitsOf(pending.flatMap(({ edits }) => edits).reduce((sum, { by = 0 }) => sum + by, 0));
    // Nodes correct in the background a count that two of them have applied.
    await until(
      async () => {
        const applied = digitsOf(Number((await admin().counters.get(`${this.prefix}b/count`)).value));
        return this.counts.every(
          (isDiscarded, index) => applied[index] === 1 || (applied[index] === 0 && (isDiscarded || unsent[index])),
        );
      },
      "each count applies once",
      60,
    );
    return pending;
  }
}

/** Each action has its weight. @type {Record<string, [number, (history: History, device: Device) => Promise<unknown>]>} */
const ACTIONS = {
  save: [
    24,
    async (history, device) => {
      const open = await history.pickForm(device);
      await open?.form.save(history.fill(device, open));
    },
  ],
  batch: [
    4,
    async (history, device) => {
      const open = await history.pickForm(device);
      await device.copy.batch((batch) => {
        if (open) batch.save(open.form, history.fill(device, open));
        batch.counter(`${history.prefix}b/count`).increment(history.nextCount());
      });
    },
  ],
  count: [3, (history, { copy }) => copy.counter(`${history.prefix}b/count`).increment(history.nextCount())],
  create: [
    2,
    async (history, device) => {
      const id = `${history.choose(["a", "b"])}/n${history.step}`;
      await device.records.create(id, { status: "open", text: history.type(device, [id, "text"]) });
    },
  ],
  attach: [
    3,
    async (history, device) => {
      const record = await history.pickRecord(device);
      if (!record) return;
      await device.records.form(record).save({ status: history.choose(["open", "open", "done"]) });
      const name = history.type(device, [record._id, "photos"]);
      await device.records.attach(record._id, "photos", new Blob([name]), { name }).then(
        (photo) => history.photos.push(photo),
        // A deletion has just arrived, and the person is told so.
        (error) => (error.kind === "not-found" ? history.end(name) : Promise.reject(error)),
      );
    },
  ],
  move: [
    2,
    async (history, device) => {
      const [from, to] = [await history.pickRecord(device), await history.pickRecord(device)];
      const [photo] = attachmentsOf(from?.photos);
      // Somebody may have dismissed the conflict with its name, and only the name is tracked.
      if (!photo?.name || !to) return;
      await device.records.detach(from._id, "photos", photo);
      history.type(device, [to._id, "photos"], photo.name);
      await device.records.form(to).save({ photos: { [uuid()]: photo } });
    },
  ],
  remove: [
    1,
    async (history, device) => {
      const record = await history.pickRecord(device);
      const path = history.choose([[], ["text"], ["site"]]);
      if (!record) return;
      history.endAt([record._id, ...path]);
      await (path.length ? device.records.form(record).save(changeAt(path, undefined)) : device.records.delete(record));
    },
  ],
  discard: [
    1,
    async (history, device) => {
      const pending = await device.copy.pending();
      const change = history.choose(pending.filter(({ refusal }) => refusal));
      if (!change) return;
      const batches = change.edits.flatMap(({ batch }) => batch ?? []);
      const keys = [];
      // A record that is set aside is only a copy. The values of other people must stay conflicts.
      if (change.state === "set_aside")
        history.end(valuesIn(change).filter((value) => history.typed.get(value)?.device === device));
      for (const edit of change.state === "set_aside" ? [] : pending.flatMap(({ edits }) => edits)) {
        if (!change.edits.includes(edit) && !batches.includes(edit.batch ?? "")) continue;
        history.end(edit);
        keys.push(edit.key);
        history.counts = history.counts.map((isDiscarded, index) => isDiscarded || digitsOf(edit.by ?? 0)[index] > 0);
      }
      await device.copy.discard(change, { with: keys });
    },
  ],
  resolve: [
    2,
    async (history, { records }) => {
      const conflict = history.choose(await records.conflicts().catch(() => []));
      const side = history.choose(/** @type {("shown" | "other")[]} */ (["shown", "other"]));
      if (!conflict) return;
      history.log.push(`  keeps ${side} of ${JSON.stringify(conflict)}`);
      history.end(conflict[side === "shown" ? "other" : "shown"]);
      await records.resolve(conflict, side).catch(() => {});
    },
  ],
  network: [
    16,
    async ({ choose, log }, device) => {
      device.fault = choose(["none", "none", "none", "offline", "lost response"]);
      device.node = choose([device.node, device.node, 0, 1, 2]);
      log.push(`  node ${device.node}, ${device.fault}: ${await device.copy.sync().catch(String)}`);
    },
  ],
  reload: [3, ({ choose }, device) => device.open(device.tokens[choose([0, 0, 1])], choose([true, false]))],
  schema: [3, ({ choose, prefix }, { node }) => admin(node).schemas.put(prefix, choose(SCHEMAS))],
  quota: [2, (history, { node }) => history.setQuota(history.choose([1, 1e9, 1e9]), node)],
  partition: [1, ({ choose }, { node }) => (choose([true, false]) ? cluster.cut(`node-${node + 1}`) : cluster.heal())],
};

for (let seed = SEED; seed < SEED + HISTORIES; seed++)
  test(`each value is visible, is a conflict, or waits with a reason, with SEED=${seed}`, async (t) => {
    const history = new History(seed);
    t.after(() => history.devices.map(({ copy }) => copy?.close()));
    const names = Object.entries(ACTIONS).flatMap(([name, [weight]]) => Array(weight).fill(name));
    try {
      await history.start();
      for (; history.step < STEPS; history.step++) {
        const name = history.choose(names);
        const device = history.choose([0, 1, 2]);
        history.log.push(`${history.step}: device ${device}: ${name}`);
        await ACTIONS[name][1](history, history.devices[device]);
      }
      await history.check();

      // Without the reasons, all arrives.
      await admin().schemas.put(history.prefix, {});
      await history.setQuota(1e9);
      for (const device of history.devices) await device.open();
      await until(async () => (await history.check()).length === 0, "no change is pending", 60);
      for (const { file, name } of history.photos) assert.equal(await (await admin().kv.get(`${file}/000000`))?.text(), name);
    } catch (error) {
      t.diagnostic(history.log.join("\n"));
      for (const { copy } of history.devices) t.diagnostic(JSON.stringify(await copy.pending()));
      throw error;
    }
  });
