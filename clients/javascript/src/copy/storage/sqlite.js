// The storage of a local copy in one SQLite file.
//
// The table `grapevine` has a row for each database, and its id is in the names of that database's
// tables. SQLite has no notifications, so other processes poll a table with the last broadcasts.

import { GrapevineError } from "../../error.js";
import { uuid } from "../../util.js";
import { SqliteConnection } from "./sqlite_connection.js";
import { createTable, dropTable, openTable } from "./sqlite_table.js";

/** @import { CopyStorage, ExpoDatabase, Schema, SqliteDriver, Transaction } from "./interface.js" */
/** @import { Execute, Turns } from "./sqlite_connection.js" */

const POLL_PERIOD_MS = 250;
const MAX_BROADCASTS = 100;
/** A list with more items is probably a page of a download. */
const MAX_RETAINED_ITEMS = 100;
const BROADCASTS = { keyPath: "seq", autoIncrement: true };
const CREATE_CATALOG = `CREATE TABLE IF NOT EXISTS grapevine (
  id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, version INTEGER DEFAULT 0,
  sequences TEXT DEFAULT '{}')`;

/** The state that all databases on one connection share. */
class SqliteFile {
  /** The open ones. @type {Set<SqliteDatabase>} */
  databases = new Set();
  /** Marks our broadcasts, which `databases` get without polling. */
  sender = uuid();

  /** @param {SqliteDriver} driver @param {Turns} turns */
  constructor(driver, turns) {
    this.connection = new SqliteConnection(driver, turns);
  }
}

/** All users of a driver must share one queue. @type {WeakMap<object, SqliteFile>} */
const files = new WeakMap();
/**
 * Each `openDatabaseSync` of Expo returns a new object, but those of one path share a native
 * connection.
 * @type {Map<string, Turns>}
 */
const turnsByPath = new Map();

/** @param {object} database */
function turnsOf(database) {
  const turns = { queue: Promise.resolve() };
  if (!("databasePath" in database)) return turns;
  const path = String(database.databasePath);
  if (!turnsByPath.has(path)) turnsByPath.set(path, turns);
  return turnsByPath.get(path) ?? turns;
}

/**
 * Returns a `storage` for `LocalCopy.open`. Several copies and processes can share the file.
 * @param {SqliteDriver | ExpoDatabase} database An open connection. Run no statements of your own
 *   on it, because they could become part of the copy's transactions.
 * @returns {CopyStorage}
 */
export function sqliteStorage(database) {
  const driver = isExpo(database) ? expoDriver(database) : database;
  if (typeof driver?.prepare !== "function")
    throw new TypeError('sqliteStorage needs an open database, such as new Database("copy.db")');
  const file = files.get(database) ?? new SqliteFile(driver, turnsOf(database));
  files.set(database, file);
  return {
    async open(name, { tables, ...versions }) {
      const schema = { ...versions, tables: { ...tables, broadcasts: BROADCASTS } };
      const entry = await file.connection.transaction("strict", (execute) =>
        upgrade(execute, name, schema),
      );
      return new SqliteDatabase(file, name, schema, entry);
    },
  };
}

/** @param {unknown} database @returns {database is ExpoDatabase} */
const isExpo = (database) => "getAllAsync" in Object(database);

/** @param {ExpoDatabase} database @returns {SqliteDriver} */
const expoDriver = (database) => ({
  prepare: (sql) => ({
    all: (...values) => database.getAllAsync(sql, values),
    run: (...values) => database.runAsync(sql, values),
  }),
});

/** @param {number} id @param {string} table */
const sqlName = (id, table) => `grapevine_${id}_${table}`;

/**
 * Creates the missing parts of a database, and returns its row in the catalog.
 * @param {Execute} execute
 * @param {string} name
 * @param {Schema} schema
 */
async function upgrade(execute, name, { version, minVersion = 0, tables }) {
  execute(CREATE_CATALOG);
  const find = async () => (await execute("SELECT * FROM grapevine WHERE name = ?", name))[0];
  if (!(await find())) execute("INSERT INTO grapevine (name) VALUES (?)", name);
  const entry = await find();
  const message = `the local copy "${name}" is from another version of the client: use that one`;
  if (entry.version > version) throw Object.assign(new Error(message), { name: "VersionError" });
  if (entry.version > 0 && entry.version < minVersion)
    throw new GrapevineError(message, { kind: "old-copy" });
  if (entry.version < version) {
    for (const [table, schema] of Object.entries(tables))
      await createTable(execute, sqlName(entry.id, table), schema);
    execute("UPDATE grapevine SET version = ? WHERE id = ?", version, entry.id);
  }
  return entry;
}

/** A `Database` of the storage interface. */
class SqliteDatabase {
  #file;
  #schema;
  #id;
  /** The `seq` of the last broadcast that was read. @type {number} */
  #cursor;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  /** @type {((message?: unknown) => void) | undefined} */
  onMessage;
  /** @type {(() => void) | undefined} */
  onClose;

  /**
   * @param {SqliteFile} file
   * @param {string} name
   * @param {Schema} schema
   * @param {{ id: number, sequences: string }} entry
   */
  constructor(file, name, schema, { id, sequences }) {
    this.#file = file;
    this.name = name;
    this.#schema = schema;
    this.#id = id;
    this.#cursor = JSON.parse(sequences)[sqlName(id, "broadcasts")] ?? 0;
    file.databases.add(this);
    this.#pollLater();
  }

  /** @template T @param {string[]} names @param {Transaction<any, T>} run */
  read(names, run) {
    return this.#transaction("read", names, run);
  }

  /**
   * @template T
   * @param {string[]} names
   * @param {Transaction<any, T>} run
   * @param {"strict" | "relaxed"} durability
   */
  write(names, run, durability = "strict") {
    return this.#transaction(durability, names, run);
  }

  /** @param {unknown} message */
  broadcast(message) {
    for (const other of this.#handles())
      if (other !== this) queueMicrotask(() => other.#isOpen && other.onMessage?.(message));
    /** @type {Transaction<unknown, void>} */
    const append = async ({ broadcasts }) => {
      broadcasts.put({ sender: this.#file.sender, message });
      const seq = Number(await broadcasts.lastKey());
      // Otherwise a fast writer would take its own deleted broadcasts for missed ones.
      for (const handle of this.#handles()) if (handle.#cursor === seq - 1) handle.#cursor = seq;
      // An empty broadcast replaces all earlier ones, so no keys stay here after a sign-out.
      // So does a long one. A process that misses a broadcast reads everything again.
      const isLong = Array.isArray(message) && message.length > MAX_RETAINED_ITEMS;
      const retained = message === undefined || isLong ? 1 : MAX_BROADCASTS;
      broadcasts.clear({ to: seq + 1 - retained });
    };
    // The change itself is stored, and the next write reports a lasting error.
    this.write(["broadcasts"], append, "relaxed").catch(() => {});
    if (message === undefined && this.#isOpen) this.#file.connection.truncateLog();
  }

  close() {
    clearTimeout(this.#timer);
    this.#file.databases.delete(this);
  }

  async delete() {
    this.close();
    for (const other of this.#handles()) other.#evict();
    await this.#file.connection.transaction("strict", async (execute) => {
      for (const [table, schema] of Object.entries(this.#schema.tables))
        dropTable(execute, sqlName(this.#id, table), schema);
      execute("DELETE FROM grapevine WHERE id = ?", this.#id);
    });
    await this.#file.connection.truncateLog();
  }

  get #isOpen() {
    return this.#file.databases.has(this);
  }

  /** Returns all that have this database open through the same driver. */
  #handles() {
    return [...this.#file.databases].filter((other) => other.#id === this.#id);
  }

  #evict() {
    if (!this.#isOpen) return;
    this.close();
    this.onClose?.();
  }

  /**
   * @template T
   * @param {"read" | "strict" | "relaxed"} mode
   * @param {string[]} names
   * @param {Transaction<any, T>} run
   * @returns {Promise<T>}
   */
  async #transaction(mode, names, run) {
    if (!this.#isOpen) throw new Error(`the local copy "${this.name}" is closed`);
    return this.#file.connection.transaction(mode, async (execute) => {
      const entry = await this.#readEntry(execute);
      const sequences = JSON.parse(entry.sequences);
      const open = (/** @type {string} */ name) =>
        openTable(execute, sqlName(this.#id, name), this.#schema.tables[name], sequences);
      const result = await run(Object.fromEntries(names.map((name) => [name, open(name)])));
      const json = JSON.stringify(sequences);
      if (json !== entry.sequences)
        execute("UPDATE grapevine SET sequences = ? WHERE id = ?", json, this.#id);
      return result;
    });
  }

  /** @param {Execute} execute */
  async #readEntry(execute) {
    const sql = "SELECT sequences FROM grapevine WHERE id = ? AND version = ?";
    const [entry] = await execute(sql, this.#id, this.#schema.version);
    if (entry) return entry;
    this.#evict();
    throw new Error(`the local copy "${this.name}" was deleted or upgraded: open it again`);
  }

  #pollLater() {
    this.#timer = setTimeout(() => this.#poll(), POLL_PERIOD_MS);
  }

  async #poll() {
    const from = this.#cursor + 1;
    const rows = await this.read(["broadcasts"], ({ broadcasts }) =>
      broadcasts.list({ from }),
    ).catch(() => []);
    if (!this.#isOpen) return;
    this.#pollLater();
    for (const { seq, sender, message } of rows) {
      if (seq <= this.#cursor) continue;
      if (seq > this.#cursor + 1) this.onMessage?.();
      this.#cursor = seq;
      if (sender !== this.#file.sender) this.onMessage?.(message);
    }
  }
}
