// Typed records in a local copy. Each record is a map, so its fields merge one by one.

import { GrapevineError } from "../../error.js";
import { path, setBounded } from "../../util.js";
import { isObject, memberOf } from "../merge_patch.js";
import { isInside } from "../rows.js";
import { discard, retry } from "../sync/pending.js";
import { LiveField } from "./field.js";
import { attachmentsOf, memberName } from "./files/attachment.js";
import { deletion, Form, fieldsOf, formatReading, readingOf } from "./form.js";
import { liveQuery } from "./live_query.js";
import { RecordCache } from "./record_cache.js";
import { RecordReader } from "./record_reader.js";
import { parseQuery, Selection } from "./selection.js";

/** @import { Attachment, Conflict, Refusal } from "../../types.js" */
/** @import { LiveQuery } from "./live_query.js" */
/** @import { Row } from "./record_reader.js" */
/** @import { RecordEdit, Session } from "./session.js" */
/** @import { Comparison } from "./where.js" */

/**
 * @template T
 * @typedef {T & { _id: string, _conflicts: number, _updatedAt: string,
 *   _state: "saved" | "waiting" | "refused", _refusal?: Refusal }} Stored `_id` is the key without
 *   the prefix. `_updatedAt` is the time of the last write, in RFC 3339.
 */
/**
 * @template T
 * @typedef {Stored<T> & { _version: string }} Doc A record as it was read. `_version` is an opaque
 *   text that describes this reading, so it survives `{ ...doc }`, cloning and JSON.
 */
/**
 * @template T
 * @typedef {(keyof T & string) | `${keyof T & string}.${string}`} FieldPath A field, or a nested one
 *   such as `address.city`.
 */
/**
 * @template T
 * @template {string} P
 * @typedef {P extends keyof T ? T[P] : P extends `${infer Name extends keyof T & string}.${infer Rest}`
 *   ? FieldValue<NonNullable<T[Name]>, Rest> | (undefined extends T[Name] ? undefined : never)
 *   : unknown} FieldValue The type at a path.
 */
/**
 * @template T
 * @typedef {object} Query Its functions must depend only on the records, and not change them.
 * @property {Partial<Record<FieldPath<Stored<T>>, Comparison>>} [where] Comparisons that must all
 *   hold. Unlike `filter`, they can use an index. An unknown operator or `undefined` is a
 *   `TypeError`.
 * @property {(record: Stored<T>) => unknown} [filter] If it throws, the error is reported, and that
 *   record is left out.
 * @property {FieldPath<Stored<T>> | ((one: Stored<T>, other: Stored<T>) => number)} [order]
 *   A field, or a function as for `sort`. Strings that begin with a date come first, and the others are
 *   sorted with `Intl.Collator`. The id decides between equal records. Ids sort as with `<`.
 * @property {boolean} [descending]
 * @property {number} [limit]
 * @property {Stored<T> | null} [after] The result begins behind this record, even if it has changed since.
 */
/**
 * @template T
 * @typedef {object} CollectionOptions
 * @property {readonly (FieldPath<T> | "_updatedAt")[]} [indexes] A `where` on one of these fields
 *   reads only the records that can match, and an `order` with a `limit` only those of its page.
 *   Tabs may declare different indexes. One that no tab has declared for 30 days is not maintained.
 * @property {boolean} [subfolders] With `false`, queries leave out the ids that contain a `/`.
 */
/** @typedef {{ value: unknown, at: string | null }} ConflictValue */
/**
 * @typedef {{ id: string, conflictId: string, path: string[], shown: ConflictValue,
 *   other: ConflictValue }} DocConflict Two concurrent values of one field of the record `id`.
 */

/**
 * The records under one prefix. All but `conflicts` and `resolve` work without a network.
 * @template {object} T
 */
export class Collection {
  #session;
  #prefix;
  #cache;
  #reader;
  /** All inputs of one field share their typing, also one that replaces another. @type {Map<string, LiveField<any>>} */
  #fields = new Map();

  /** @param {Session} session @param {import("../rows.js").Place} place @internal */
  constructor(session, place) {
    this.#session = session;
    this.#prefix = place.prefix;
    this.#reader = new RecordReader(session, place);
    this.#cache = new RecordCache(session, this.#reader);
  }

  /**
   * If the copy lacks the record, this waits for the first download, unless a request fails.
   * @param {string} id
   * @returns {Promise<Doc<T> | undefined>}
   */
  async get(id) {
    return this.#session.find("maps", this.#key(id), () => this.#read(id));
  }

  /** @param {string} id */
  async #read(id) {
    const [row] = await this.#reader.readKeys([this.#key(id)]);
    return row && this.#doc(row);
  }

  /** @param {Query<T>} [query] @returns {Promise<Doc<T>[]>} */
  async list(query = {}) {
    return (await this.page(query)).records;
  }

  /**
   * Like `list`, but it also says whether the limit hides records.
   * @param {Query<T>} [query]
   * @returns {Promise<{ records: Doc<T>[], hasMore: boolean }>}
   */
  async page(query = {}) {
    const parsed = parseQuery(query);
    const { limit } = parsed;
    const isOnDisk = !this.#cache.serves(parsed);
    if (!isOnDisk) await this.#cache.load();
    const rows = isOnDisk
      ? await this.#reader.readFirst(parsed, limit + 1)
      : new Selection(parsed).update([], [...this.#cache.rows.values()]);
    return {
      records: rows.slice(0, limit).map((row) => this.#doc(row)),
      hasMore: rows.length > limit,
    };
  }

  /** Like the option `indexes` of `copy.collection`. @param {readonly (FieldPath<T> | "_updatedAt")[]} paths */
  addIndexes(paths) {
    this.#reader.indexes.declare(paths);
  }

  /** Resolves when the declared indexes are built. Until then, queries read all records. */
  indexesReady() {
    return this.#reader.indexes.build();
  }

  /**
   * Like `list`, but it stays current. A record that has not changed stays the same object.
   * @param {Query<T>} [query]
   * @returns {LiveQuery<readonly Doc<T>[]>}
   */
  query(query = {}) {
    /** @type {WeakMap<Row, Doc<T>>} */
    const docs = new WeakMap();
    const docOf = (/** @type {Row} */ row) => {
      const doc = docs.get(row) ?? this.#doc(row);
      docs.set(row, doc);
      return doc;
    };
    const source = { session: this.#session, reader: this.#reader, cache: this.#cache };
    return liveQuery(source, parseQuery(query), docOf);
  }

  /** Creates a record. Rejects with the kind `conflict` if the copy has it. @param {string} id @param {T} value */
  async create(id, value) {
    return this.#session.write([Collection.creation(this, id, value)]);
  }

  /**
   * @template {object} R
   * @param {Collection<R>} collection
   * @param {string} id
   * @param {R} value
   * @returns {RecordEdit}
   * @internal
   */
  static creation(collection, id, value) {
    const fields = fieldsOf(value);
    if (Object.values(fields).every((field) => field === undefined))
      throw new TypeError("a record needs at least one field");
    if (!isInside(collection.#reader.place, collection.#key(id)))
      throw new TypeError(`the id ${id} has a /, but the collection leaves out its subfolders`);
    // Unlike a put, this removes nothing if the nodes have the record already.
    const patch = Object.fromEntries(
      Object.entries(fields).map(([name, field]) => [
        name,
        typeof field === "object" ? { $replace: field } : field,
      ]),
    );
    return {
      edit: { collection: "maps", key: collection.#key(id), op: "patch", patch },
      mustBeNew: true,
    };
  }

  /**
   * Call it when a person begins to change a record, with the record that is on the screen.
   * @param {Doc<T>} record
   * @returns {Form<T>}
   */
  form(record) {
    return new Form(this.#session, record);
  }

  /**
   * Returns one field for an input, which saves each key press.
   * @template {FieldPath<T>} P
   * @param {Doc<T>} record Until the field has read the copy, it shows this record.
   * @param {P} path
   * @returns {LiveField<FieldValue<T, P>>}
   */
  field(record, path) {
    const { key, database } = readingOf(record);
    const id = JSON.stringify([database, key, path]);
    const fields = this.#fields;
    const query = /** @type {Query<T>} */ ({ where: { _id: record._id } });
    const setInUse = (/** @type {boolean} */ isInUse) => {
      if (isInUse && !fields.has(id)) setBounded(fields, id, field);
      else if (!isInUse && fields.get(id) === field) fields.delete(id);
    };
    /** @type {LiveField<FieldValue<T, P>>} */
    const field =
      fields.get(id) ?? new LiveField(this.#session, this.query(query), record, path, setInUse);
    setInUse(true);
    return field;
  }

  /** Deletes a record. Later values of other devices become conflicts. @param {Doc<T>} record */
  async delete(record) {
    return this.#session.write([deletion(record)]);
  }

  /**
   * Drops the change of a record that waits or was refused, as `copy.discard` does.
   * @param {string} id
   * @param {{ with?: readonly string[] }} [options] Whole keys, with their prefix.
   */
  async discard(id, options) {
    const store = await this.#session.ready;
    const changes = await store.queuedChanges({ collection: "maps", key: this.#key(id) });
    // A revocation that only waits must not go with a refused title.
    for (const change of changes.filter(({ edits, refusal }) => refusal || !edits[0].members))
      await this.#session.changeQueue((tables) => discard(tables, change, options?.with));
  }

  /**
   * Adds a file to a field of an existing record. Resolves when the file and the edit are on the disk
   * of this device.
   * @param {string} id
   * @param {keyof T & string} field An object with the attachments by their ids.
   * @param {Blob | Uint8Array} content
   * @param {{ name?: string, type?: string }} [options] The defaults are those of a `File`.
   * @returns {Promise<Attachment>}
   */
  async attach(id, field, content, options = {}) {
    const target = { collection: "maps", key: this.#key(id) };
    const store = await this.#session.writableStore();
    const { database } = this.#session;
    // A record that has left the filter still exists.
    const read =
      (await store.get("maps", target.key)) ??
      (store.filter?.appliesTo(target) && { fields: { [field]: null } });
    if (!read)
      throw new GrapevineError(`the record ${target.key} is deleted or not in the copy`, {
        kind: "not-found",
      });
    return this.#session.files.attach(target.key, content, options, (attachment, sideWrite) => {
      const patch = { [field]: { [memberName(attachment)]: attachment } };
      return this.#session.write([{ edit: { ...target, op: "patch", patch }, read, database }], {
        sideWrite,
      });
    });
  }

  /**
   * Removes a file from a record. An unsent file is still sent, because another record may get it.
   * @param {string} id
   * @param {keyof T & string} field
   * @param {Attachment} attachment
   */
  async detach(id, field, attachment) {
    const record = await this.#read(id);
    const members = Object.entries(memberOf(record, field) ?? {})
      .filter(([, value]) => memberOf(value, "file") === attachment.file)
      .map(([member]) => member);
    if (record && members.length === 0) return;
    const patch = {
      [field]: Object.fromEntries(
        [memberName(attachment), ...members].map((member) => [member, null]),
      ),
    };
    // Of a record that has left the filter, the copy can still remove its own files.
    const { database, read } = record ? readingOf(record) : { read: { fields: patch } };
    await this.#session.write([
      { edit: { collection: "maps", key: this.#key(id), op: "patch", patch }, read, database },
    ]);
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
        if (isInside(this.#reader.place, item.key))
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

  /**
   * Keeps one value of a conflict. A value cannot return alone if its record, or the object around
   * it, is deleted. If this device has set that record aside, all of it returns.
   * @param {DocConflict} conflict
   * @param {"shown" | "other"} keep
   */
  async resolve({ id, conflictId, path }, keep) {
    if (keep !== "shown" && keep !== "other")
      throw new TypeError('keep must be "shown" or "other"');
    const { maps } = this.#session.client;
    const key = this.#key(id);
    if (keep === "shown") await maps.dismiss(key, conflictId);
    else if (isObject(path.slice(0, -1).reduce(memberOf, await maps.get(key))))
      await maps.choose(key, conflictId);
    else await this.#retryDeleted(key);
    await this.#session.sync();
  }

  /** @param {string} key */
  async #retryDeleted(key) {
    const pending = await (await this.#session.ready).pending();
    const change = pending.find((other) => other.key === key && other.refusal?.kind === "deleted");
    const message = `${key} or the object with this value is deleted: save it again as a whole`;
    if (!change) throw new GrapevineError(message, { kind: "not-found" });
    await this.#session.changeQueue((tables) => retry(tables, change));
  }

  /** @param {string} id */
  #key(id) {
    if (typeof id !== "string") throw new TypeError("the id must be a string, such as record._id");
    return this.#prefix + id;
  }

  /** Hands a row to the application, as a deep copy. @param {Row} row */
  #doc({ key, value: { version, versions, fields }, database, view }) {
    const { _id, _conflicts, _updatedAt, _state, _refusal } = view;
    const _version = formatReading({ key, database, read: { version, versions, fields } });
    const record = {
      ...fieldsOf(readingOf({ _version }).read.fields),
      _id,
      _version,
      _conflicts,
      _updatedAt,
      _state,
    };
    return /** @type {Doc<T>} */ (_refusal ? { ...record, _refusal } : record);
  }
}
