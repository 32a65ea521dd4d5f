// Writes the rows of `entities`, with their terms for the indexes of `app/indexes.js`.
//
// The list of indexes is in the database, so each tab maintains all, whichever it has declared.

import { memberOf } from "./merge_patch.js";

/** @import { Meta, Row, Tables } from "./database.js" */

/**
 * @typedef {object} Index
 * @property {string} prefix
 * @property {string} path
 * @property {number} declaredMs
 * @property {string} [cursor] The rows from this key on may still lack their term.
 */

/** A term contains this much of a string. */
const MAX_TERM_CHARS = 100;
/** Tabs may declare different indexes, so an index ends only when none has declared it for long. */
const DROP_AFTER_MS = 30 * 86_400_000;

/** @param {unknown} record @param {string} path Names with dots between them. */
export const valueAt = (record, path) => path.split(".").reduce(memberOf, record);

/** Returns the rank of a value's type in the order of values. @param {unknown} value */
export function typeRank(value) {
  if (value === undefined || value === null) return 0;
  if (typeof value === "boolean") return 1;
  if (typeof value === "number" || typeof value === "bigint") return 2;
  return typeof value === "string" ? 3 : 4;
}

/**
 * Returns the key of a value in an index. A greater value never has a smaller term, but values can
 * share one: a term ends where UTF-16 would sort differently from code points.
 * @param {Index} index
 * @param {unknown} value
 */
export function termOf({ prefix, path }, value) {
  const start = [prefix, path, typeRank(value)];
  if (typeof value === "string")
    return [...start, value.slice(0, MAX_TERM_CHARS).replace(/[\ud7ff-\uffff].*/s, "\ud7ff")];
  return [...start, typeof value === "object" ? 0 : Number(value) || 0];
}

/** @param {Meta} meta */
export async function readIndexes(meta) {
  return (await meta.get("indexes")) ?? [];
}

/**
 * Returns the function that puts a row in this transaction. No row may be put without it.
 * @param {Pick<Tables, "entities" | "meta">} tables
 * @returns {Promise<(row: Row) => void>}
 */
export async function rowWriter({ entities, meta }) {
  const stored = await readIndexes(meta);
  const indexes = stored.filter(({ declaredMs }) => Date.now() - declaredMs < DROP_AFTER_MS);
  if (indexes.length < stored.length) meta.put(indexes, "indexes");
  return ({ terms: _, ...row }) => {
    const terms = indexes
      .filter(({ prefix }) => row.collection === "maps" && row.key.startsWith(prefix))
      .map((index) => termOf(index, valueAt(row.value, `fields.${index.path}`)));
    entities.put(terms.length ? { ...row, terms } : row);
  };
}
