// The tables of a local copy, and their keys.

import { editedMember } from "./edits.js";
import { indexedDbStorage } from "./storage/indexed_db.js";
import { convertFrom05 } from "./v0_5.js";
import { convertFrom07 } from "./v0_7.js";
import { convertFrom08, deferOldGuards } from "./v0_8.js";

/** @import { Edit, Fields, PendingEdit, ReadValue, SetAside, SetMember } from "../types.js" */
/** @import { Progress } from "./progress.js" */
/** @import { Key, Range, Table } from "./storage/interface.js" */

/**
 * @typedef {object} Row An entity, or one member of a set.
 * @property {string} collection
 * @property {string} key
 * @property {ReadValue & { member?: SetMember, expires_at?: string | null }} value
 * @property {import("./clocks.js").Clock} [clock]
 * @property {number} [round] That of its last download. It has none if only this device has written it.
 * @property {Key[]} [terms] Its keys in the indexes.
 */
/**
 * @template {{ seq: number }} R
 * @typedef {Omit<Table<R>, "put"> & { put: (row: Omit<R, "seq"> & { seq?: number }) => void }} Queue
 *   A new row gets the next `seq`.
 */
/** @typedef {Queue<PendingEdit>} EditQueue */
/**
 * @typedef {object} NamedValues
 * @property {number} format See `FORMAT`.
 * @property {string} cleared The mark of the last sign-out.
 * @property {string} rights The id of the rights that a node has confirmed last.
 * @property {number} round That of the last full read.
 * @property {[string, import("./app/folder_states.js").Folder][]} folders
 * @property {import("./rows.js").Index[]} indexes
 * @property {string} lastEdit The id of the last edit.
 * @property {number} clockOffset By how many milliseconds the clocks of the nodes are ahead.
 * @property {import("../types.js").SentEdit[]} recent The last merged edits.
 * @property {string} downloaded The id of the last of those that a download has followed.
 * @property {string[]} oldGuards See `v0_8.js`.
 * @property {number} countCursor The `seq` of the next retained count that must be sent again.
 */
/** @typedef {NamedValues & Record<`followed ${string}`, string[]>} MetaValues See `app/follow_list.js`. */
/**
 * @typedef {{ get<K extends keyof MetaValues>(key: K): Promise<MetaValues[K] | undefined>,
 *   get(key: string[]): Promise<Progress | undefined>,
 *   put<K extends keyof MetaValues>(value: MetaValues[K], key: K): void,
 *   put(value: Progress, key: string[]): void, keys(range: Range): Promise<string[][]>,
 *   delete(key: keyof MetaValues | string[]): void, clear(): void }} Meta Single values have a name,
 *   and the progress of a scope has its `progressKey`.
 */
/**
 * @typedef {object} Tables A transaction has only those that it names.
 * @property {Omit<Table<Row>, "keys"> & { keys: (range?: Range, limit?: number) => Promise<[string, string][]> }} entities
 * @property {EditQueue} edits
 * @property {Queue<import("../types.js").RetainedEdit>} counts The merged counts and deletions.
 * @property {Omit<Table<SetAside>, "put"> & { put: (row: Omit<SetAside, "seq" | "edit"> &
 *   { edit: Edit & Partial<PendingEdit> }) => void }} setAside `retry` completes these edits.
 * @property {Meta} meta
 * @property {Table<import("./app/files/file_store.js").Entry>} files
 * @property {Table<Uint8Array<ArrayBuffer>>} parts
 * @property {Table<import("./app/files/file_store.js").Upload>} uploads
 */
/**
 * @typedef {Omit<import("./storage/interface.js").Database<unknown>, "read" | "write"> & {
 *   read: <T>(names: string[], run: (tables: Tables) => T | Promise<T>) => Promise<T>,
 *   write: <T>(names: string[], run: (tables: Tables) => T | Promise<T>,
 *     durability?: "strict" | "relaxed") => Promise<T> }} Database
 */

/** Stands between the key of a set and a member: a copy keeps each member by itself. */
export const MEMBER_SEPARATOR = "\u0000";

/** The version of the tables. `meta` has it too, once the rows of older releases are converted. */
export const FORMAT = 8;
const QUEUE = { keyPath: "seq", autoIncrement: true };
const SCHEMA = {
  version: FORMAT,
  minVersion: 2,
  tables: {
    entities: { keyPath: ["collection", "key"], indexes: { terms: "terms" }, multiEntry: true },
    edits: {
      ...QUEUE,
      indexes: {
        entity: ["collection", "key"],
        batch: "batch",
        state: "state",
        refusal: "refusal.kind",
        members: "members",
      },
    },
    counts: QUEUE,
    setAside: QUEUE,
    // Only `v0_5.js` reads it.
    outcomes: QUEUE,
    meta: {},
    files: { keyPath: "id" },
    parts: {},
    uploads: { keyPath: "id" },
  },
};

/** Opens or creates a database. @param {string} name @returns {Promise<Database>} */
export async function openDatabase(name, storage = indexedDbStorage) {
  const database = await storage.open(name, SCHEMA);
  await convert(database).catch((error) => {
    database.close();
    throw error;
  });
  return /** @type {Database} */ (/** @type {unknown} */ (database));
}

/** @param {import("./storage/interface.js").Database<unknown>} database */
async function convert(database) {
  const [stored, oldGuards] = await database.read(["meta"], ({ meta }) =>
    Promise.all([meta.get("format"), meta.get("oldGuards")]),
  );
  if (stored === FORMAT && !oldGuards) return;
  await database.write(["entities", "edits", "outcomes", "setAside", "meta"], async (tables) => {
    // Another tab may have been faster.
    const format = await tables.meta.get("format");
    if (!format) {
      await convertFrom05(tables);
      await convertFrom07(tables);
    }
    const current = /** @type {Tables} */ (/** @type {unknown} */ (tables));
    if (format !== FORMAT) await convertFrom08(current);
    await deferOldGuards(current);
    tables.meta.put(FORMAT, "format");
  });
}

/** The keys that begin with `prefix`. @param {string} collection @param {string} prefix */
export function prefixRange(collection, prefix) {
  const end = prefix
    .replace(/\uffff+$/, "")
    .replace(/.$/s, (last) => String.fromCharCode(last.charCodeAt(0) + 1));
  return { from: [collection, prefix], to: [collection, end || []] };
}

/** The array keys that begin with `parts`. @param {(string | number)[]} parts */
export const rangeOf = (...parts) => ({ from: parts, to: [...parts, []] });

/** Returns the edits in `queue` for one key. @param {EditQueue} queue @param {{ collection: string, key: string }} id */
export const editsOf = (queue, { collection, key }) =>
  queue.list({ ...rangeOf(collection, key), index: "entity" });

/** The rows whose key in an index is `word`. @param {string} index @param {string} word */
export const indexRange = (index, word) => ({ index, from: word, to: `${word} ` });

/**
 * Returns the key under which a copy keeps what a change or an edit is about.
 * @param {{ collection: string, key: string, patch?: Fields, value?: Fields }} change
 */
export function rowKey({ collection, key, patch, value }) {
  return collection === "sets"
    ? key + MEMBER_SEPARATOR + JSON.stringify(editedMember({ patch }) ?? value?.member)
    : key;
}

/** Returns the key of the set from that of a member. @param {string} row */
export const setKeyOf = (row) => row.split(MEMBER_SEPARATOR)[0];

/** @param {Edit} edit */
export const entityOf = (edit) => `${edit.collection} ${rowKey(edit)}`;

/** Puts the members of each set together. @param {Pick<Row, "key" | "value">[]} rows */
export function withMembers(rows) {
  /** @type {Map<string, SetMember[]>} */
  const sets = new Map();
  for (const { key: row, value } of rows) {
    const key = setKeyOf(row);
    if (!sets.has(key)) sets.set(key, []);
    sets.get(key)?.push(/** @type {SetMember} */ (value.member));
  }
  return [...sets].map(([key, members]) => ({ key, value: { key, members } }));
}
