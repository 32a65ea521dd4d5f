// The IndexedDB database of a local copy.

import { GrapevineError } from "../error.js";

/** @import { Edit, PendingEdit, SetMember } from "../types.js" */

/** Stands between the key of a set and a member: a copy keeps each member by itself. */
export const MEMBER_SEPARATOR = "\u0000";

/** The format of the database. */
const VERSION = 2;

/** Opens or creates a database. Refuses one of an older format. @param {string} name */
export function openDatabase(name) {
  const request = indexedDB.open(name, VERSION);
  let isOld = false;
  request.onupgradeneeded = ({ oldVersion }) => {
    isOld = oldVersion > 0;
    // After the abort, the old client can still open the database.
    if (isOld) return request.transaction?.abort();
    const queue = { keyPath: "seq", autoIncrement: true };
    request.result.createObjectStore("entities", { keyPath: ["collection", "key"] });
    request.result.createObjectStore("edits", queue).createIndex("entity", ["collection", "key"]);
    request.result.createObjectStore("outcomes", queue);
    request.result.createObjectStore("meta");
  };
  return resultOf(request).catch((error) => {
    if (!isOld) throw error;
    const message =
      `the local copy "${name}" is from an older version, and was not changed; send its edits ` +
      "with that version, then delete this IndexedDB database or choose another name";
    throw new GrapevineError(message, { kind: "old-copy" });
  });
}

/**
 * Begins a transaction, and returns its stores. A write is on the disk when the transaction ends.
 * @param {IDBDatabase} database
 * @param {IDBTransactionMode} mode
 * @param {string[]} names
 * @returns {Record<string, IDBObjectStore>}
 */
export function begin(database, mode, ...names) {
  const transaction = database.transaction(names, mode, { durability: "strict" });
  return Object.fromEntries(names.map((name) => [name, transaction.objectStore(name)]));
}

/**
 * Ends a transaction, and waits until it is on the disk.
 * @param {IDBObjectStore} store
 * @returns {Promise<void>}
 */
export function committed({ transaction }) {
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error);
    transaction.commit();
  });
}

/**
 * Waits for a request to a database.
 * @template T
 * @param {IDBRequest<T>} request
 * @returns {Promise<T>}
 */
export function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** The keys that begin with `prefix`. @param {string} collection @param {string} prefix */
export function prefixRange(collection, prefix) {
  return IDBKeyRange.bound([collection, prefix], [collection, `${prefix}\uffff`]);
}

/**
 * Returns the key under which a copy keeps what a change or an edit is about.
 * @param {any} change
 */
export function rowKey({ collection, key, member, value }) {
  return collection === "sets"
    ? key + MEMBER_SEPARATOR + JSON.stringify(member ?? value.member)
    : key;
}

/** @param {Edit} edit */
export const entityOf = (edit) => `${edit.collection} ${rowKey(edit)}`;

/**
 * Returns the edits in `queue` for each entity of `edits`, the oldest first.
 * @param {IDBObjectStore} queue
 * @param {Edit[]} edits
 */
export async function waitingEdits(queue, edits) {
  /** @type {Map<string, PendingEdit[]>} */
  const byEntity = new Map(edits.map((edit) => [entityOf(edit), []]));
  // All members of a set have the same key.
  const keys = new Map(
    edits.map(({ collection, key }) => [`${collection} ${key}`, [collection, key]]),
  );
  const reads = [...keys.values()].map((key) => resultOf(queue.index("entity").getAll(key)));
  for (const edit of (await Promise.all(reads)).flat()) byEntity.get(entityOf(edit))?.push(edit);
  return byEntity;
}

/** Puts the members of each set together. @param {{ key: string, value: any }[]} rows */
export function withMembers(rows) {
  /** @type {Map<string, SetMember[]>} */
  const sets = new Map();
  for (const { key: row, value } of rows) {
    const [key] = row.split(MEMBER_SEPARATOR);
    sets
      .set(key, sets.get(key) ?? [])
      .get(key)
      ?.push(value.member);
  }
  return [...sets].map(([key, members]) => ({ key, value: { key, members } }));
}
