// Holds the maps of one prefix in memory for queries. It reads them once, and then only changes.
// The cache of a query with an index has only the maps that match.

import { isSame } from "../merge_patch.js";
import { report } from "./live.js";
import { matches } from "./where.js";

/** @import { CopyChange, MapEntry, PendingStatus, ReadValue } from "../../types.js" */
/** @import { RowReader } from "../reads.js" */
/** @import { Session } from "./session.js" */
/** @import { Condition } from "./where.js" */

/** @typedef {{ conditions: Condition[], key?: string, readRows?: RowReader }} Subset */

/**
 * @typedef {object} Row It never changes: a new row replaces it.
 * @property {string} key
 * @property {MapEntry & ReadValue} value
 * @property {string | undefined} database
 * @property {import("./collection.js").Stored<object>} view The record for filters and orders.
 */

export class RecordCache {
  #session;
  #prefix;
  #subset;
  /** Updates run one after the other. @type {Promise<void> | undefined} */
  #updates;
  /** @type {Map<string, Row>} */
  rows = new Map();
  isLoaded = false;
  /** True if the rows include the whole first download. */
  isComplete = false;
  /** The value of `isComplete` after all updates that have begun. */
  #willBeComplete = false;
  /** @type {Set<(removed: Row[], added: Row[]) => void>} */
  observers = new Set();

  /** @param {Session} session @param {string} prefix @param {Subset} [subset] */
  constructor(session, prefix, subset = { conditions: [] }) {
    this.#session = session;
    this.#prefix = prefix;
    this.#subset = subset;
    session.observers.add(this.#onChanges);
    session.caches.add(this);
  }

  /** @param {CopyChange[]} [changes] */
  #onChanges = (changes) => {
    if (!this.#updates) return;
    // A new query must not show the last user's rows while those of the next are read.
    const [first] = this.rows.values();
    if (first && first.database !== this.#session.database) this.isLoaded = false;
    const isOurs = (/** @type {string} */ key) =>
      this.#subset.key ? key === this.#subset.key : key.startsWith(this.#prefix);
    const ours = changes?.filter(({ collection, key }) => collection === "maps" && isOurs(key));
    if (ours?.length !== 0 || this.#isStoreComplete !== this.#willBeComplete)
      this.#enqueue(ours).catch((error) => this.#session.isStopped || report(error));
  };

  get #isStoreComplete() {
    return Boolean(this.#session.store?.isComplete("maps", this.#subset.key ?? this.#prefix));
  }

  close() {
    this.#session.observers.delete(this.#onChanges);
    this.#session.caches.delete(this);
  }

  /** Waits until the rows have all changes so far. */
  async load() {
    await this.#session.ready;
    await this.#enqueue([]);
  }

  /** Waits for the updates that have begun. Their errors are reported elsewhere. */
  async settle() {
    await this.#updates?.catch(() => {});
  }

  /** Returns at least the rows of a subset. @param {Subset} subset */
  readSubset({ key, readRows }) {
    return this.read(key ? [key] : this.#prefix, readRows);
  }

  /**
   * Reads from the database.
   * @param {string | string[]} keys A prefix, or some keys.
   * @param {RowReader} [readRows]
   */
  async read(keys, readRows) {
    const store = await this.#session.ready;
    const { database } = this.#session;
    const items = await store.read("maps", keys, readRows);
    return items.map(({ key, value, pending }) => this.#row(key, value, database, pending));
  }

  /**
   * @param {string} key
   * @param {MapEntry} value
   * @param {string | undefined} database
   * @param {PendingStatus} [pending]
   * @returns {Row}
   */
  #row(key, value, database, pending) {
    /** @type {Row["view"]} */
    const view = {
      ...value.fields,
      _id: key.slice(this.#prefix.length),
      _conflicts: value.conflicts,
      _updatedAt: value.updated_at,
      _state: pending?.state ?? "saved",
      _refusal: pending?.refusal,
    };
    return { key, value, database, view };
  }

  /** @param {CopyChange[]} [changes] */
  #enqueue(changes) {
    const { database } = this.#session;
    const isComplete = this.#isStoreComplete;
    this.#willBeComplete = isComplete;
    const reload = async () =>
      this.#replace([...this.rows.keys()], await this.readSubset(this.#subset), isComplete);
    const update = async () => {
      if (!changes || database !== this.#session.database) return reload();
      const keys = [...new Set(changes.map(({ key }) => key))];
      if (changes.some(({ current }) => !current))
        return this.#replace(keys, await this.read(keys), isComplete);
      const latest = new Map(changes.map(({ key, current }) => [key, current]));
      const rows = [...latest].flatMap(([key, current]) =>
        current?.value ? this.#row(key, /** @type {MapEntry} */ (current.value), database) : [],
      );
      this.#replace(keys, rows, isComplete);
    };
    this.#updates = this.#updates?.then(update, reload) ?? reload();
    return this.#updates;
  }

  /**
   * @param {string[]} keys The keys that were read.
   * @param {Row[]} rows The rows that exist.
   * @param {boolean} isComplete
   */
  #replace(keys, rows, isComplete) {
    const stale = new Set(keys);
    const added = [];
    for (const row of rows) {
      if (row.database !== this.#session.database) continue;
      if (!matches(this.#subset.conditions, row.view)) continue;
      const old = this.rows.get(row.key);
      const isSameRead =
        old &&
        old.database === row.database &&
        old.value.version === row.value.version &&
        isSame(old.value.versions, row.value.versions);
      if (isSameRead && isSame(old.view, row.view)) stale.delete(row.key);
      else added.push(row);
    }
    const removed = [...stale].flatMap((key) => this.rows.get(key) ?? []);
    for (const { key } of removed) this.rows.delete(key);
    for (const row of added) this.rows.set(row.key, row);
    const hasChanged = removed.length + added.length > 0 || isComplete !== this.isComplete;
    if (this.isLoaded && !hasChanged) return;
    this.isLoaded = true;
    this.isComplete = isComplete;
    for (const observer of [...this.observers]) observer(removed, added);
  }
}
