// The tables of a local copy, and their keys.

import { editedMember } from "./edits.js";
import { indexedDbStorage } from "./storage/indexed_db.js";
import { convertEdits } from "./v0_5.js";

/** @import { Edit, SetMember } from "../types.js" */

/** @typedef {import("./storage/interface.js").Database<any>} Database */
/** @typedef {import("./storage/interface.js").Table<any>} Table */

/** Stands between the key of a set and a member: a copy keeps each member by itself. */
export const MEMBER_SEPARATOR = "\u0000";

const QUEUE = { keyPath: "seq", autoIncrement: true };
const SCHEMA = {
  version: 6,
  minVersion: 2,
  tables: {
    entities: { keyPath: ["collection", "key"], indexes: { terms: "terms" }, multiEntry: true },
    edits: {
      ...QUEUE,
      indexes: {
        entity: ["collection", "key"],
        group: "group",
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
  /** @type {Database} */
  const database = await storage.open(name, SCHEMA);
  await convertEdits(database).catch((error) => {
    database.close();
    throw error;
  });
  return database;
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

/** Returns the edits in `queue` for one key. @param {Table} queue @param {{ collection: string, key: string }} id */
export const editsOf = (queue, { collection, key }) =>
  queue.list({ ...rangeOf(collection, key), index: "entity" });

/** The rows whose key in an index is `word`. @param {string} index @param {string} word */
export const indexRange = (index, word) => ({ index, from: word, to: `${word} ` });

/**
 * Returns the key under which a copy keeps what a change or an edit is about.
 * @param {any} change
 */
export function rowKey({ collection, key, patch, value }) {
  return collection === "sets"
    ? key + MEMBER_SEPARATOR + JSON.stringify(editedMember({ patch }) ?? value.member)
    : key;
}

/** Returns the key of the set from that of a member. @param {string} row */
export const setKeyOf = (row) => row.split(MEMBER_SEPARATOR)[0];

/** @param {Edit} edit */
export const entityOf = (edit) => `${edit.collection} ${rowKey(edit)}`;

/** Puts the members of each set together. @param {{ key: string, value: any }[]} rows */
export function withMembers(rows) {
  /** @type {Map<string, SetMember[]>} */
  const sets = new Map();
  for (const { key: row, value } of rows) {
    const key = setKeyOf(row);
    sets
      .set(key, sets.get(key) ?? [])
      .get(key)
      ?.push(value.member);
  }
  return [...sets].map(([key, members]) => ({ key, value: { key, members } }));
}
