// The storage of a local copy in a browser.

import { GrapevineError } from "../../error.js";

/** @import { CopyStorage, Database, Range, Schema, Table, Transaction } from "./interface.js" */

/** @type {CopyStorage} */
export const indexedDbStorage = {
  async open(name, schema) {
    const connection = await connect(name, schema);
    const channel = new BroadcastChannel(`grapevine ${name}`);
    /** @type {Database<any>} */
    const database = {
      name,
      read: async (names, run) => run(tablesOf(connection.transaction(names), names)),
      write: async (names, run, durability = "strict") =>
        commit(connection.transaction(names, "readwrite", { durability }), names, run),
      broadcast: (message) => channel.postMessage(message),
      close() {
        channel.close();
        connection.close();
      },
      async delete() {
        database.close();
        await resultOf(indexedDB.deleteDatabase(name));
      },
    };
    channel.onmessage = ({ data }) => database.onMessage?.(data ?? undefined);
    const onClose = () => {
      database.close();
      database.onClose?.();
    };
    connection.onversionchange = onClose;
    // The browser closes a connection by force, for example when it clears the data of the site.
    connection.onclose = onClose;
    return database;
  },
};

/** @param {string} name @param {Schema} schema */
function connect(name, { version, minVersion = 0, tables }) {
  const request = indexedDB.open(name, version);
  let isOld = false;
  request.onupgradeneeded = ({ oldVersion }) => {
    const transaction = /** @type {IDBTransaction} */ (request.transaction);
    isOld = oldVersion > 0 && oldVersion < minVersion;
    // After the abort, the old client can still open the database.
    if (isOld) return transaction.abort();
    for (const [name, table] of Object.entries(tables)) {
      const store = request.result.objectStoreNames.contains(name)
        ? transaction.objectStore(name)
        : request.result.createObjectStore(name, table);
      for (const [index, keyPath] of Object.entries(table.indexes ?? {}))
        if (!store.indexNames.contains(index)) store.createIndex(index, keyPath, table);
    }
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
 * @template T
 * @param {IDBTransaction} transaction
 * @param {string[]} names
 * @param {Transaction<any, T>} run
 * @returns {Promise<T>}
 */
async function commit(transaction, names, run) {
  try {
    const result = await run(tablesOf(transaction, names));
    return await new Promise((resolve, reject) => {
      transaction.oncomplete = () => resolve(result);
      transaction.onabort = () => reject(transaction.error);
      transaction.commit();
    });
  } catch (error) {
    try {
      transaction.abort();
    } catch {
      // The browser has ended it already.
    }
    throw transaction.error ?? error;
  }
}

/** @param {IDBTransaction} transaction @param {string[]} names */
function tablesOf(transaction, names) {
  return Object.fromEntries(names.map((name) => [name, tableOf(transaction.objectStore(name))]));
}

/** @param {IDBObjectStore} store @returns {Table<any>} */
function tableOf(store) {
  /** @type {(method: "getAll" | "getAllKeys" | "count" | "openKeyCursor") => any} */
  const reader = (method) => (/** @type {Range} */ range, /** @type {any} */ option) => {
    /** @type {any} */
    const source = range?.index ? store.index(range.index) : store;
    return resultOf(source[method](keyRange(range), option));
  };
  return {
    get: (key) => resultOf(store.get(key)),
    list: reader("getAll"),
    keys: reader("getAllKeys"),
    count: reader("count"),
    lastKey: async (range) => (await reader("openKeyCursor")(range, "prev"))?.primaryKey,
    put: (row, key) => store.put(row, key),
    delete: (key) => store.delete(key),
    clear: (range) => (range ? store.delete(keyRange(range)) : store.clear()),
  };
}

/** @param {Range} [range] */
function keyRange({ from = -Infinity, to } = {}) {
  return to === undefined ? IDBKeyRange.lowerBound(from) : IDBKeyRange.bound(from, to, false, true);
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
