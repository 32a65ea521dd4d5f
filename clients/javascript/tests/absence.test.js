// Absence changes no result (invariant 46). Three devices edit offline for up to 400 days, while three
// nodes with default settings restart and collect garbage. The model knows only the edits and their
// times. SEED and HISTORIES choose other histories, which share the nodes and their clock.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { globSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { Playground, until } from "./cluster.js";
import { editCurrent, untilSynced } from "./device.js";
import { seededChoice } from "./dictionary.js";

/** @import { PendingChange } from "../src/client.js" */
/**
 * @typedef {object} Operation What a person has done.
 * @property {Device} device
 * @property {string} name The last part of the key.
 * @property {string} [field]
 * @property {string} [value] It is unique. A deletion has none.
 * @property {string} [replaces] The value that the person saw.
 * @property {number} timeMs
 * @property {boolean} [hasArrived] A node has merged it, whether its device knows that or not.
 */

const SEED = Number(process.env.SEED ?? 0);
const HISTORIES = Number(process.env.HISTORIES ?? 3);
const DAY_MS = 86_400_000;
const REMEMBERED_DAYS = 30;
const ABSENCES_DAYS = [2, 10, 45, 19, 100, 10, 400, 5];
const ROUNDS = 4;
const AT_ONCE = 6;
const POLL_MS = 500;
/** The collection of each key. Devices delete those that begin with "old", and create the last four. */
const KEYS = Object.entries({
  note: "maps",
  card: "contacts",
  "old-note": "maps",
  "old-card": "contacts",
  "old-value": "kv",
  value: "kv",
  "own-0": "maps",
  "own-1": "maps",
  "own-2": "maps",
});
const COLLECTION_OF = Object.fromEntries(KEYS);
const FIELDS = ["title", "note"];

// The program faketime could print this, but fails if a killed node with its process id left a semaphore.
const [library] = globSync("/usr/{lib,lib64,lib/*,local/lib}/faketime/libfaketimeMT.so.1");

let offsetMs = 0;
globalThis.Date = new Proxy(Date, {
  construct: (Real, given) => Reflect.construct(Real, given.length ? given : [Real.now() + offsetMs]),
  get: (Real, name) => (name === "now" ? () => Real.now() + offsetMs : Reflect.get(Real, name)),
});

/** @type {Playground} */
let cluster;
/** @type {Map<string, Device>} */
const devices = new Map();
const realFetch = globalThis.fetch;
globalThis.fetch = (input, init) => {
  const url = new URL(String(input));
  return devices.get(url.hostname)?.forward(url, init) ?? realFetch(input, init);
};
const admin = (node = 0) => new Grapevine({ nodes: cluster.urls[node], timeoutMs: 60_000 });
/** @type {Record<string, number>} */
const totals = {};

/** @param {any} read @param {string} [field] @returns {string | undefined} */
const valueIn = (read, field = "text") => (read?.fields ?? read)?.[field] ?? undefined;

class Device {
  name = uuid();
  fault = "offline";
  node = 0;
  /** The time at which each edit has left first. @type {Map<string, number>} */
  sentMs = new Map();
  /** @type {Promise<unknown>[]} */
  requests = [];

  /** @param {History} history */
  constructor(history) {
    this.history = history;
    devices.set(this.name, this);
  }

  /** Starts the application, and ends it. @template T @param {string} fault @param {(copy: LocalCopy) => Promise<T>} use */
  async run(fault, use) {
    this.fault = fault;
    const client = new Grapevine({ nodes: `http://${this.name}`, rounds: 1, timeoutMs: 60_000 });
    const collections = ["maps", "contacts", "kv", "counters"];
    const copy = await LocalCopy.open(client, { name: this.name, prefix: this.history.prefix, collections });
    try {
      return await use(copy);
    } finally {
      this.fault = "offline";
      copy.close();
      await Promise.allSettled(this.requests.splice(0));
    }
  }

  /** @param {URL} url @param {RequestInit} [request] */
  async forward({ pathname, search }, request = {}) {
    const { fault } = this;
    if (fault === "offline" || pathname === "/v1/watch") throw new TypeError(fault);
    const url = cluster.urls[this.node] + pathname + search;
    if (pathname !== "/v1/merge") return realFetch(url, request);
    const { edits } = JSON.parse(String(request.body));
    for (const { id } of edits) if (!this.sentMs.has(id)) this.sentMs.set(id, Date.now());
    if (fault === "lost request") throw new TypeError(fault);
    const merge = async () => {
      const response = await realFetch(url, { ...request, signal: null });
      const { results = [] } = await response.clone().json();
      for (const [index, { status }] of results.entries()) this.history.noteResult(this, edits[index], status, edits);
      return response;
    };
    const response = merge();
    this.requests.push(response);
    if (fault === "lost response") await response.then(() => Promise.reject(new TypeError(fault)));
    return response;
  }
}

class History {
  prefix = `${uuid()}-`;
  devices = [0, 1, 2].map(() => new Device(this));
  /** In the order of their times. @type {Operation[]} */
  operations = [];
  counted = 0;
  /** The amount of each count that a node has merged. @type {Map<string, number>} */
  arrivedCounts = new Map();
  /** @type {string[]} */
  log = [];
  /** @type {unknown[]} */
  errors = [];

  /** @param {number} seed */
  constructor(seed) {
    this.seed = seed;
    this.choose = seededChoice(seed);
  }

  /** @param {Device} device @param {string} text */
  note(device, text) {
    this.log.push(`day ${(offsetMs / DAY_MS).toFixed(1)}, device ${this.devices.indexOf(device)}: ${text}`);
  }

  async create() {
    const { maps, contacts, kv } = admin();
    for (const name of ["note", "old-note"]) await maps.put(this.prefix + name, { name });
    for (const name of ["card", "old-card"]) await contacts.put(this.prefix + name, { name });
    await kv.put(`${this.prefix}old-value`, "first");
  }

  /** One device makes some edits offline. */
  async work() {
    const device = this.choose(this.devices);
    await device.run("offline", async (copy) => {
      for (let left = this.choose([1, 2, 3]); left > 0; left--) await this.edit(device, copy);
    });
  }

  /** @param {Device} device @param {LocalCopy} copy */
  async edit(device, copy) {
    const { choose, prefix } = this;
    const own = `own-${this.devices.indexOf(device)}`;
    const old = ["old-note", "old-card", "old-card", "old-value", "old-value"];
    const name = choose(["count", "note", "note", "card", "value", own, own, ...old]);
    if (name === "count") {
      this.counted++;
      return copy.counter(`${prefix}count`).increment(1);
    }
    const [collection, key] = [COLLECTION_OF[name], prefix + name];
    const read = await copy.get(collection, key);
    if (!read && name.startsWith("old")) return;
    const isDeletion = name.startsWith("old") && choose([true, false]);
    const field = collection === "kv" ? undefined : ["note", "card"].includes(name) ? choose(FIELDS) : FIELDS[0];
    const value = isDeletion ? undefined : `<${this.operations.length}>`;
    this.operations.push({ device, name, field, value, replaces: valueIn(read, field), timeMs: Date.now() });
    this.note(device, `${name} ${field} = ${value}, in place of ${valueIn(read, field)}`);
    const fields = { [String(field)]: value };
    const write = field ? (read ? { op: "patch", patch: fields } : { op: "put", fields }) : { op: "put", text: value };
    const edit = { collection, key, ...(isDeletion ? { op: "delete" } : write) };
    if (name !== "note" || choose([true, true, false])) return editCurrent(copy, edit);
    this.counted++;
    await copy.batch((batch) => {
      batch.edit(edit, /** @type {{}} */ (read));
      batch.counter(`${prefix}count`).increment(1);
    });
  }

  /** Some devices reach a node. The first is in the office, and the last is nearly always away. */
  async visit() {
    const first = this.choose([0, 1, 2]);
    for (const device of [...this.devices.slice(first), ...this.devices.slice(0, first)]) {
      const faults = ["offline", "offline", "offline", "none", "none", "lost request", "lost response"];
      if (device === this.devices[2]) faults.push(...Array(10).fill("offline"));
      const fault = device === this.devices[0] ? "none" : this.choose(faults);
      device.node = this.choose([0, 1, 2]);
      if (fault !== "offline")
        await device.run(fault, (copy) => (fault === "none" ? untilSynced(copy, 60) : copy.sync().catch(() => false)));
    }
  }

  /** Records what a node has merged, and checks the reason of each refusal. @param {Device} device @param {any} edit @param {string} status @param {any[]} request */
  noteResult(device, edit, status, request) {
    const name = edit.key.slice(this.prefix.length);
    const isOld = (/** @type {number} */ ms) => Date.now() - ms > REMEMBERED_DAYS * DAY_MS;
    this.note(device, `node ${device.node} says ${status} to ${JSON.stringify({ ...edit, version: Boolean(edit.version) })}`);
    const total = `${status}${isOld(Date.parse(edit.at)) ? " after 30 days" : ""}`;
    totals[total] = (totals[total] ?? 0) + 1;
    const group = request.filter((other) => other === edit || (edit.group && other.group === edit.group));
    if (["applied", "already_there", "lost"].includes(status)) {
      if (name === "count") this.arrivedCounts.set(edit.id, edit.by);
      const own = this.operations.filter((one) => one.device === device && one.name === name);
      const written = own.filter(({ value }) => value && JSON.stringify(edit).includes(value));
      const deletion = own.findLast(({ value, timeMs }) => !value && timeMs <= Date.parse(edit.at));
      for (const operation of edit.op === "delete" && deletion ? [deletion] : written) operation.hasArrived = true;
    } else if (status === "too_old") {
      if (!group.some(({ id }) => isOld(device.sentMs.get(id) ?? Infinity))) this.errors.push("a new edit is too old");
    } else if (status === "gone") {
      // A patch of a contact cannot bring back fields that no node has.
      const mayWait = edit.collection === "contacts" || isOld(Date.parse(edit.at));
      if (!mayWait || this.arrived(name).every(({ value }) => value)) this.errors.push(`${name} is not gone`);
    } else if (status !== "behind") this.errors.push(`an edit of ${name} is ${status}`);
  }

  /** @param {string} name @param {string} [field] */
  arrived(name, field) {
    return this.operations.filter((one) => one.hasArrived && one.name === name && (!field || one.field === field));
  }

  /** Lets each device send all that it can. @param {boolean} retries */
  async finish(retries) {
    for (const device of this.devices)
      await device.run("none", async (copy) => {
        const old = (await copy.pending()).filter(({ refusal }) => refusal?.kind === "too_old");
        for (const change of retries ? old : []) await copy.retry(change);
        await untilSynced(copy, 60);
      });
  }

  /** Compares a node and the copies with the model. @param {boolean} hasRetried */
  async check(hasRetried) {
    const client = admin(this.choose([0, 1, 2]));
    /** @type {Map<string, unknown>} */
    const stored = new Map();
    for (const [name, collection] of KEYS) stored.set(name, await readItem(client, collection, this.prefix + name));
    for (const [name, collection] of KEYS) {
      if (name === "old-card") this.checkDeletedContact(stored.get(name));
      else if (name === "old-note")
        assert.equal(
          !stored.get(name),
          this.arrived(name).some(({ value }) => !value),
          name,
        );
      else if (collection === "kv") {
        const last = this.arrived(name).at(-1) ?? { value: name === "value" ? undefined : "first" };
        assert.equal(valueIn(stored.get(name)), last.value, name);
      } else for (const field of FIELDS) assert.equal(valueIn(stored.get(name), field), this.arrived(name, field).at(-1)?.value);
    }
    await this.checkConflicts("note", client.maps, hasRetried);
    await this.checkConflicts("card", client.contacts, hasRetried);
    const pending = [];
    for (const device of this.devices) pending.push(...(await this.checkDevice(device, stored, hasRetried)));
    const sum = [...this.arrivedCounts.values()].reduce((sum, by) => sum + by, 0);
    const waiting = pending.flatMap(({ edits }) => edits).filter(({ id }) => !this.arrivedCounts.has(id));
    assert.equal(
      waiting.reduce((total, { by = 0 }) => total + by, sum),
      this.counted,
    );
    // Nodes correct in the background a count that two of them have applied.
    await until(async () => (await client.counters.get(`${this.prefix}count`)).value === sum, "each count applies once");
  }

  /** @param {any} contact */
  checkDeletedContact(contact) {
    const arrived = this.arrived("old-card");
    if (arrived.length === 0 || arrived.at(-1)?.value) assert.ok(contact, "no deletion has seen the last edit");
    else if (arrived.every(({ value }) => !value)) assert.equal(contact, undefined);
    if (contact) assert.equal(contact.name, "old-card");
  }

  /** @param {string} name @param {{ conflicts(key: string): Promise<{ items: { value?: unknown }[] }> }} collection @param {boolean} hasRetried */
  async checkConflicts(name, collection, hasRetried) {
    const listed = (await collection.conflicts(this.prefix + name)).items.map(({ value }) => value);
    for (const arrived of FIELDS.map((field) => this.arrived(name, field)))
      for (const [index, { value, device }] of arrived.slice(0, -1).entries()) {
        const replacing = this.operations.filter(({ replaces }) => replaces === value);
        // After a retry, the later edits of a device also replace a value that was set aside.
        const isRetyped = hasRetried && arrived.slice(index + 1).some((later) => later.device === device);
        if (replacing.length === 0) assert.ok(isRetyped || listed.includes(value), `${value} is a conflict`);
        // An edit that a node applies again can be a conflict again.
        else if (!hasRetried && replacing.some((other) => other.hasArrived && other.device !== device))
          assert.ok(!listed.includes(value), `${value} is replaced`);
      }
  }

  /** @param {Device} device @param {Map<string, unknown>} stored @param {boolean} hasRetried @returns {Promise<PendingChange[]>} */
  checkDevice(device, stored, hasRetried) {
    return device.run("none", async (copy) => {
      await untilSynced(copy, 60);
      // After its position has expired, a copy also sets aside the records that others have deleted.
      const pending = (await copy.pending()).filter(({ refusal }) => !["missing", "deleted"].includes(refusal?.kind ?? ""));
      this.note(device, `has ${JSON.stringify(pending)}`);
      for (const { collection, refusal } of pending) {
        const isInDoubt = refusal?.kind === "too_old" && refusal.mayHaveArrived && (!hasRetried || collection === "counters");
        assert.ok(isInDoubt || refusal?.kind === "gone" || refusal?.kind === "lost", `a change waits as ${refusal?.kind}`);
      }
      const own = this.operations.filter((one) => one.device === device);
      for (const [name, collection] of KEYS) {
        const changes = pending.filter(({ key }) => key === this.prefix + name);
        for (const field of collection === "kv" ? [undefined] : FIELDS) {
          const last = own.findLast((one) => one.name === name && one.field === field);
          const isListed = JSON.stringify(changes).includes(last?.value ?? '"op":"delete"');
          assert.ok(!last || last.hasArrived || isListed, `the last edit of ${name} has arrived, or waits`);
          if (changes.every(({ state }) => state === "set_aside"))
            assert.equal(valueIn(await copy.get(collection, this.prefix + name), field), valueIn(stored.get(name), field), name);
        }
      }
      return pending;
    });
  }
}

/** @param {Grapevine} client @param {string} collection @param {string} key */
async function readItem({ maps, contacts, kv }, collection, key) {
  if (collection === "maps") return maps.get(key);
  if (collection === "kv") return { text: await (await kv.get(key))?.text() };
  return contacts.get(key).catch((error) => (error.kind === "not-found" ? undefined : Promise.reject(error)));
}

/** Runs a step of each history that has not failed. @param {History[]} histories @param {(history: History) => Promise<unknown>} step */
async function forEach(histories, step) {
  const left = histories.filter(({ errors }) => errors.length === 0).values();
  const work = async () => {
    for (const history of left) await step(history).catch((error) => history.errors.push(error));
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
}

/** Returns how many entities of a node have deletions that are remembered, or due for collection. @param {string} url */
async function countDeletions(url) {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const read = (/** @type {string} */ name) =>
    Number(metrics.split(`\ngrapevine_collection_${name}_entities `)[1].split("\n")[0]);
  return { remembered: read("remembered"), due: read("garbage") };
}

/** Waits until the horizon has risen, and each node has collected garbage. @param {{ remembered: number }[]} before */
async function untilCollected(before) {
  for (const [node, url] of cluster.urls.entries()) {
    const hasCollected = async () => {
      await setTimeout(POLL_MS);
      const { remembered, due } = await countDeletions(url);
      return remembered < before[node].remembered && due === 0;
    };
    await until(hasCollected, "the node collects garbage", 200);
  }
}

test("edits of any age merge as in a model without timers", { skip: !library && "needs faketime" }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "grapevine-clock-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "offset");
  const setClocks = (/** @type {number} */ day) => {
    offsetMs = day * DAY_MS;
    writeFileSync(`${file}.new`, `+${day}d`);
    renameSync(`${file}.new`, file);
  };
  setClocks(0);
  const faketime = { FAKETIME_TIMESTAMP_FILE: file, FAKETIME_CACHE_DURATION: "1", FAKETIME_DONT_FAKE_MONOTONIC: "1" };
  Object.assign(process.env, { LD_PRELOAD: library, ...faketime });
  cluster = await Playground.start();
  t.after(() => cluster.close());

  const histories = Array.from({ length: HISTORIES }, (_, index) => new History(SEED + index));
  await forEach(histories, (history) => history.create());
  await cluster.heal();
  await forEach(histories, (history) => history.finish(false));
  let today = 0;
  for (const days of ABSENCES_DAYS) {
    const isLong = days > REMEMBERED_DAYS;
    if (isLong) {
      await admin().kv.put("garbage", "");
      await admin().kv.delete("garbage");
      await cluster.heal();
      await cluster.restart();
      // The horizon rises only up to a checkpoint. A node writes one before its first position.
      for (const node of cluster.urls.keys()) await admin(node).request("GET", "/v1/changes", { query: { prefix: "garbage" } });
      await cluster.heal();
    }
    // Only the devices live through these days. The clock of the nodes then jumps to their end.
    for (let round = 1; round <= ROUNDS; round++) {
      offsetMs = (today + (days * round) / (ROUNDS + 1)) * DAY_MS;
      await forEach(histories, (history) => history.work());
    }
    const deletions = await Promise.all(cluster.urls.map(countDeletions));
    today += days;
    setClocks(today);
    await until(async () => {
      const { now } = await admin().request("POST", "/v1/merge", { json: { now: Date.now(), edits: [] } });
      return Date.now() - Date.parse(now) < DAY_MS;
    }, "the nodes have the new time");
    if (isLong) await untilCollected(deletions);
    await forEach(histories, (history) => history.visit());
    await cluster.heal();
  }
  for (const retries of [false, true]) {
    await forEach(histories, (history) => history.finish(retries));
    await cluster.heal();
    await forEach(histories, (history) => history.check(retries));
  }

  t.diagnostic(JSON.stringify(totals));
  const failed = histories.filter(({ errors }) => errors.length);
  for (const { seed, log, errors } of failed.slice(0, 3)) t.diagnostic([`SEED=${seed}`, ...log, ...errors].join("\n"));
  assert.deepEqual(
    failed.map(({ seed, errors }) => `SEED=${seed}: ${errors[0]}`),
    [],
  );
});
