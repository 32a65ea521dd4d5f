// A local copy behind its own network link, for the tests of applications.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { Link, until } from "./cluster.js";

/** @import { ClientOptions, Collection, CopyOptions } from "../src/client.js" */
/** @typedef {{ text: string, title?: string | null, rank?: number, checks?: Record<string, boolean> }} Note */

/**
 * @param {import("node:test").TestContext} context
 * @param {{ http: string }} node
 * @param {CopyOptions & { token?: ClientOptions["token"], isOffline?: boolean }} [options]
 */
export async function openDevice(context, node, { token, isOffline, ...options } = {}) {
  const link = await Link.to(node.http);
  context.after(() => link.close());
  if (isOffline) link.set("partitioned");
  // No request is repeated, so a slow debug build must not look like a broken line.
  const client = new Grapevine({ nodes: link.url, token, rounds: 1, timeoutMs: 60_000 });
  const copy = await LocalCopy.open(client, { name: uuid(), collections: ["maps", "counters"], ...options });
  context.after(() => copy.close());
  if (!isOffline && !options.downloadAfter) await copy.sync();
  /** @type {Collection<Note>} */
  const notes = copy.collection(typeof options.prefix === "string" ? options.prefix : "");
  const ids = async () => (await notes.list()).map(({ _id }) => _id);
  const read = async (id = "1") => (await notes.get(id)) ?? assert.fail(`${id} is missing`);
  return { link, client, copy, notes, ids, read };
}

/** Tries until a synchronization succeeds. @param {LocalCopy} copy @param {number} [seconds] */
export function untilSynced(copy, seconds) {
  const attempt = () =>
    copy.sync().then(
      () => true,
      () => false,
    );
  return until(attempt, "the copy synchronizes", seconds);
}

/** Reads a record, and saves a change at once. @template {object} T @param {Collection<T>} records @param {string} id @param {import("../src/client.js").Changes<T>} changes */
export async function update(records, id, changes) {
  await records.form((await records.get(id)) ?? assert.fail(`${id} is missing`)).save(changes);
}

/** Deletes a record, if the copy has it. @template {object} T @param {Collection<T>} records @param {string} id */
export async function remove(records, id) {
  const record = await records.get(id);
  if (record) await records.delete(record);
}

/** Edits an entity as a person who sees what the copy has. @param {LocalCopy} copy @param {import("../src/client.js").Edit} edit */
export async function editCurrent(copy, edit) {
  await copy.edit(edit, /** @type {{}} */ (await copy.get(edit.collection, edit.key)));
}

/** @param {LocalCopy} copy */
export async function setAside(copy) {
  return (await copy.pending()).filter(({ state }) => state === "set_aside");
}

/** @param {LocalCopy} copy */
export async function retrySetAside(copy) {
  for (const change of await setAside(copy)) await copy.retry(change);
}

/** Returns the kind of each refusal. @param {LocalCopy} copy */
export async function refusals(copy) {
  return (await copy.pending()).flatMap(({ refusal }) => refusal?.kind ?? []);
}

/**
 * Returns how many rows of some tables are read while `run` runs.
 * @param {LocalCopy} copy
 * @param {() => Promise<unknown>} run
 * @param {("read" | "write")[]} kinds The transactions that count.
 * @param {() => boolean} isCounted Is asked when a transaction begins.
 */
export async function countReads(copy, run, counted = ["entities"], kinds = ["read"], isCounted = () => true) {
  const { database } = await copy.session.ready;
  const { read, write } = database;
  let count = 0;
  const counting =
    (/** @type {Function} */ method) =>
    async (/** @type {unknown[]} */ ...values) => {
      const result = await method(...values);
      count += [result ?? []].flat().length;
      return result;
    };
  const withCounts = (/** @type {any} */ tables) => {
    const all = { ...tables };
    for (const name of counted.filter((name) => tables[name]))
      all[name] = { ...tables[name], get: counting(tables[name].get), list: counting(tables[name].list) };
    return all;
  };
  for (const kind of kinds)
    database[kind] = (names, transaction, ...rest) => {
      const wrap = isCounted() ? withCounts : (/** @type {any} */ tables) => tables;
      return { read, write }[kind].call(database, names, (tables) => transaction(wrap(tables)), ...rest);
    };
  await run().finally(() => Object.assign(database, { read, write }));
  return count;
}
