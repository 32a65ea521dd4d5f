// Typed records in a local copy. Each record is a map, so its fields merge one by one.

import { formatJson, path, readJson, uuid, writeJson } from "../../util.js";
import { isObject, memberOf } from "../edits.js";
import { attachmentsOf, memberName, recordKey } from "./files/attachment.js";
import { Indexes } from "./indexes.js";
import { Live, report } from "./live.js";
import { diff, literalFields } from "./patches.js";
import { isClick } from "./read_versions.js";
import { RecordCache } from "./record_cache.js";
import { Selection } from "./selection.js";
import { parseWhere } from "./where.js";

/** @import { Basis } from "../prepare.js" */
/** @import { Attachment, Conflict, Edit, Fields } from "../../types.js" */
/** @import { Row, Subset } from "./record_cache.js" */
/** @import { Session } from "./session.js" */
/** @import { Comparison, Condition } from "./where.js" */

/**
 * @template T
 * @typedef {T & { _id: string, _conflicts: number }} Stored `_id` is the key without the prefix.
 */
/**
 * @template T
 * @typedef {Stored<T> & { _version: string }} Doc A record as it was read. `_version` is an opaque
 *   text that describes this reading, so it survives `{ ...doc }`, cloning and JSON.
 */
/**
 * @template T
 * @typedef {T extends readonly unknown[] ? T : T extends object ? { [K in keyof T]?: Patch<T[K]> |
 *   ({} extends Pick<T, K> ? null : never) } : T} Patch Objects merge, arrays are replaced, and
 *   `null` removes an optional field.
 */
/**
 * @template T
 * @typedef {(keyof T & string) | `${keyof T & string}.${string}`} FieldPath A field, or a nested one
 *   such as `address.city`.
 */
/**
 * @template T
 * @typedef {object} Query Its functions must depend only on the records, and not change them.
 * @property {Partial<Record<FieldPath<Stored<T>>, Comparison>>} [where] Comparisons that must all
 *   hold. Unlike `filter`, they can use an index.
 * @property {(record: Stored<T>) => unknown} [filter]
 * @property {FieldPath<Stored<T>> | ((one: Stored<T>, other: Stored<T>) => number)} [order]
 *   A field, or a function as for `sort`. The texts of a field are sorted with `Intl.Collator`. The
 *   id decides between equal records.
 * @property {boolean} [descending]
 * @property {number} [limit]
 */
/**
 * @template {object} T
 * @typedef {{ [Name in "put" | "update" | "delete"]: (...args: Parameters<Collection<T>[Name]>) =>
 *   void }} BatchCollection The edits of a collection in `copy.batch`.
 */
/** @typedef {[id: string, operation: Omit<Edit, "collection" | "key">, basis?: Basis]} RecordEdit */
/** @typedef {{ value: unknown, at: string | null }} ConflictValue */
/**
 * @typedef {{ id: string, conflictId: string, path: string[], shown: ConflictValue,
 *   other: ConflictValue }} DocConflict Two concurrent values of one field of the record `id`.
 */

/** Returns a deep copy of a record, without what a reading adds. @param {unknown} record */
function fieldsOf(record) {
  if (!isObject(record)) throw new TypeError("a record or a patch must be an object");
  const { _id, _version, _conflicts, ...fields } = record;
  return /** @type {Fields} */ (readJson(writeJson(fields)));
}

/**
 * @param {string} version The `_version` of a record.
 * @returns {{ key: string, database: string, lastEdit: string, isLive: boolean, draftId?: string,
 *   read: { fields: Fields } }}
 */
function parseReading(version) {
  return readJson(version);
}

/**
 * The records under one prefix. All but `conflicts` and `resolve` work without a network.
 * @template {object} T
 */
export class Collection {
  #session;
  #prefix;
  #cache;
  #indexes;
  /** The caches of the live queries that use an index. @type {Set<RecordCache>} */
  #queryCaches = new Set();

  /** @param {Session} session @param {string} prefix @internal */
  constructor(session, prefix) {
    this.#session = session;
    this.#prefix = prefix;
    this.#cache = new RecordCache(session, prefix);
    this.#indexes = new Indexes(session, prefix);
  }

  /** @param {string} id @returns {Promise<Doc<T> | undefined>} */
  async get(id) {
    const [row] = await this.#cache.read([this.#key(id)]);
    return row && this.#doc(row);
  }

  /** @param {Query<T>} [query] @returns {Promise<Doc<T>[]>} */
  async list(query = {}) {
    const conditions = parseWhere(query.where);
    const subset = this.#subset(conditions);
    if (!subset) await this.#cache.load();
    const rows = subset
      ? await this.#cache.read(this.#prefix, subset.readRows)
      : [...this.#cache.rows.values()];
    return new Selection(query, conditions).update([], rows).map((row) => this.#doc(row));
  }

  /** Like the option `indexes` of `copy.collection`. @param {readonly FieldPath<T>[]} paths */
  addIndexes(paths) {
    this.#indexes.declare(paths);
  }

  /** Resolves when the declared indexes are built. Until then, queries read all records. */
  indexesReady() {
    return this.#indexes.build();
  }

  /**
   * Like `list`, but it stays current. A record that has not changed stays the same object.
   * @param {Query<T>} [query]
   * @returns {Live<readonly Doc<T>[]>}
   */
  query(query = {}) {
    const conditions = parseWhere(query.where);
    /** @type {WeakMap<Row, Doc<T>>} */
    const docs = new WeakMap();
    const docOf = (/** @type {Row} */ row) => {
      const doc = docs.get(row) ?? this.#doc(row, true);
      docs.set(row, doc);
      return doc;
    };
    /** @type {Row[] | undefined} */
    let visible;
    /** @param {(docs: readonly Doc<T>[]) => void} set */
    const start = (set) => {
      const subset = this.#subset(conditions);
      const cache = subset ? new RecordCache(this.#session, this.#prefix, subset) : this.#cache;
      if (subset) this.#queryCaches.add(cache);
      /** @type {Selection<T> | undefined} */
      let selection;
      /** @param {Row[]} removed @param {Row[]} added */
      const observer = (removed, added) => {
        const candidates = selection ? added : [...cache.rows.values()];
        selection ??= new Selection(query, conditions);
        const rows = selection.update(removed, candidates);
        if (visible?.length === rows.length && visible.every((row, index) => row === rows[index]))
          return;
        visible = rows;
        set(rows.map(docOf));
      };
      cache.observers.add(observer);
      if (cache.isLoaded) observer([], []);
      else cache.load().catch((error) => this.#session.isStopped || report(error));
      return () => {
        cache.observers.delete(observer);
        if (this.#queryCaches.delete(cache)) cache.close();
      };
    };
    return new Live([], start, this.#session);
  }

  /**
   * Call it when a person begins to edit a record. It says that the person has seen this state, so
   * saving the result gives no needless conflict. It also undoes no edit that was made meanwhile.
   * @param {Doc<T>} record
   * @returns {Doc<T>}
   */
  draft(record) {
    const reading = { draftId: uuid(), ...parseReading(record._version), isLive: false };
    return { ...record, _version: formatJson(reading) };
  }

  /**
   * `put(id, value)` creates or replaces a record. `put(doc)` saves a changed copy of a record that
   * was read: it sends only the differences, and changes of others since then are not erased. Own
   * changes since then are replaced, unless `doc` comes from `draft`.
   * @param {[id: string, value: T] | [doc: Doc<T>]} args
   */
  async put(...args) {
    return this.#write(...this.#putEdit(args));
  }

  /** @param {[id: string, value: T] | [doc: Doc<T>]} args @returns {RecordEdit} */
  #putEdit(args) {
    const [id, record] = args.length === 1 ? [args[0]._id, args[0]] : args;
    const fields = fieldsOf(record);
    if (Object.keys(fields).length === 0) throw new TypeError("a record needs at least one field");
    // Stored fields with names such as `_id` are hidden, so the person has not removed them.
    const patchFrom = (/** @type {Fields} */ known = {}) => diff(fieldsOf(known), fields);
    const reading = this.#reading(id, record, patchFrom);
    if (!reading) return [id, { op: "put", fields: literalFields(fields) }];
    return [id, { op: "patch", patch: {} }, { ...reading, patchFrom }];
  }

  /**
   * Changes some fields. A value that somebody else wrote meanwhile gives a conflict. It never
   * creates a record: it rejects with the kind `not-found`, or the edit gets an outcome.
   * @param {string} id
   * @param {Patch<T>} patch
   * @param {Doc<T>} [read] The record when the person began to edit. Without it, ticks and removals
   *   count from the last reading, and other values from the first.
   */
  async update(id, patch, read) {
    return this.#write(...this.#updateEdit(id, patch, read));
  }

  /** @param {string} id @param {Patch<T>} patch @param {Doc<T>} [read] @returns {RecordEdit} */
  #updateEdit(id, patch, read) {
    const basis = { ...this.#reading(id, read ?? patch, () => patch), mustExist: true };
    return [id, { op: "patch", patch: fieldsOf(patch) }, basis];
  }

  /** @param {string} id @param {Doc<T>} [read] The default is the last reading. */
  async delete(id, read) {
    return this.#write(id, { op: "delete" }, this.#reading(id, read));
  }

  /**
   * Adds a file to a field of an existing record. Resolves when the file and the edit are on the disk
   * of this device.
   * @param {string} id
   * @param {keyof T & string} field An object with the attachments by their ids.
   * @param {Blob} blob
   * @param {{ name?: string }} [options] The default is the name of a `File`.
   * @returns {Promise<Attachment>}
   */
  async attach(id, field, blob, { name } = {}) {
    return this.#session.files.attach(this.#key(id), blob, name, (attachment, write) => {
      const patch = { [field]: { [memberName(attachment)]: attachment } };
      return this.#write(id, { op: "patch", patch }, { ...write, mustExist: true });
    });
  }

  /**
   * Removes a file from a record and from this device.
   * @param {string} id
   * @param {keyof T & string} field
   * @param {Attachment} attachment
   */
  async detach(id, field, attachment) {
    const record = await this.get(id);
    const removals = Object.entries(memberOf(record, field) ?? {})
      .filter(([, value]) => memberOf(value, "file") === attachment.file)
      .map(([member]) => [member, null]);
    if (removals.length === 0) return;
    const patch = { [field]: Object.fromEntries(removals) };
    // The file of another record may still be waiting for its upload.
    const own = recordKey(attachment.file) === this.#key(id) ? attachment : undefined;
    await this.#session.files.detach(own, (write) =>
      this.#write(id, { op: "patch", patch }, { ...write, ...this.#reading(id, record) }),
    );
  }

  /** Returns the same live value for the same file. @param {Attachment} attachment */
  file(attachment) {
    return this.#session.files.live(attachment);
  }

  /**
   * Fetches the files of a live query ahead, in its order, as far as they fit the cache. Returns
   * the function that ends this.
   * @param {keyof T & string} field
   * @param {Query<T>} [query]
   */
  prefetch(field, query) {
    const { files } = this.#session;
    const live = this.query(query);
    const filesOf = (/** @type {Doc<T>} */ record) => attachmentsOf(record[field]);
    const unsubscribe = live.subscribe((records) => files.prefetch(live, records.flatMap(filesOf)));
    return () => {
      unsubscribe();
      files.prefetch(live);
    };
  }

  /**
   * Use `copy.batch`.
   * @template {object} R
   * @param {Collection<R>} collection
   * @param {(edit: Edit, basis?: Basis) => void} add
   * @returns {BatchCollection<R> & { settle: () => Promise<void> }}
   */
  static inBatch(collection, add) {
    const collect = (/** @type {RecordEdit} */ [id, operation, basis]) =>
      add({ collection: "maps", key: collection.#key(id), ...operation }, basis);
    return {
      put: (...args) => collect(collection.#putEdit(args)),
      update: (id, patch, read) => collect(collection.#updateEdit(id, patch, read)),
      delete: (id, read) => collect([id, { op: "delete" }, collection.#reading(id, read)]),
      settle: () => collection.#settle(),
    };
  }

  /**
   * Asks a node for the conflicts of one record, or of all, also of deleted ones.
   * @param {string} [id]
   * @returns {Promise<DocConflict[]>}
   */
  async conflicts(id) {
    const { client } = this.#session;
    /** @type {AsyncIterable<Conflict>} */
    const items =
      id === undefined
        ? client.pages("/v1/conflicts", { collection: "maps", prefix: this.#prefix })
        : client.pages(path("maps", this.#key(id), "conflicts"));
    const side = (/** @type {Partial<ConflictValue>} */ { value, at = null }) => ({
      value,
      at,
    });
    const conflicts = [];
    try {
      for await (const item of items)
        conflicts.push({
          id: item.key.slice(this.#prefix.length),
          conflictId: item.id,
          path: item.path ?? [item.field],
          shown: side(item.shown),
          other: side(item),
        });
    } catch (error) {
      if (/** @type {{ kind?: string }} */ (error).kind !== "not-found") throw error;
    }
    return conflicts;
  }

  /** Keeps one value of a conflict. @param {DocConflict} conflict @param {"shown" | "other"} keep */
  async resolve({ id, conflictId }, keep) {
    if (keep !== "shown" && keep !== "other")
      throw new TypeError('keep must be "shown" or "other"');
    const { maps } = this.#session.client;
    await maps[keep === "other" ? "choose" : "dismiss"](this.#key(id), conflictId);
    await this.#session.sync();
    await this.#settle();
    await this.get(id);
    this.#session.versions.advance("maps", this.#key(id));
  }

  /**
   * Returns nothing if no index serves the filter, or if all records are in memory anyway.
   * @param {Condition[]} conditions
   * @returns {Subset | undefined}
   */
  #subset(conditions) {
    if (this.#cache.isLoaded || this.#indexes.pathFor(conditions) === undefined) return undefined;
    return {
      conditions,
      readRows: (tables, waiting) => this.#indexes.candidates(tables, conditions, waiting),
    };
  }

  /** Waits until the live queries have all changes so far. */
  async #settle() {
    await Promise.all([this.#cache, ...this.#queryCaches].map((cache) => cache.settle()));
  }

  /** @param {string} id */
  #key(id) {
    if (typeof id !== "string") throw new TypeError("the id must be a string, such as record._id");
    return this.#prefix + id;
  }

  /** Hands a row to the application, as a deep copy. @param {Row} row */
  #doc({ key, value, lastEdit, database, view: { _id, _conflicts } }, isLive = false) {
    if (database === this.#session.database) this.#session.versions.note("maps", key, value);
    const _version = formatJson({
      key,
      database,
      lastEdit,
      isLive,
      read: { version: value.version, fields: value.fields },
    });
    return /** @type {Doc<T>} */ ({
      ...parseReading(_version).read.fields,
      _id,
      _version,
      _conflicts,
    });
  }

  /**
   * Returns nothing unless `record` was read under this id.
   * @param {string} id
   * @param {unknown} record
   * @param {(fields: Fields) => unknown} [patchOf] Returns the changes to the fields that were read.
   */
  #reading(id, record, patchOf) {
    if (!isObject(record) || typeof record._version !== "string") return undefined;
    const { key, isLive, ...reading } = parseReading(record._version);
    if (key !== this.#key(id)) return undefined;
    if (!isLive || isClick(patchOf?.(reading.read.fields))) return reading;
    // A live query may have replaced the record while the person typed.
    const seen = this.#session.versions.seenBy({ collection: "maps", key, op: "put" });
    return { ...reading, read: { ...reading.read, version: seen?.version } };
  }

  /** @param {string} id @param {Omit<Edit, "collection" | "key">} operation @param {Parameters<Session["write"]>[1]} [basis] */
  async #write(id, operation, basis = {}) {
    await this.#session.write({ collection: "maps", key: this.#key(id), ...operation }, basis);
    await this.#settle();
  }
}
