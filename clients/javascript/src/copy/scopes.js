// The scopes of a copy: the parts of the data that it downloads, each with its own position.

/** @import { ChangesPage } from "../api.js" */
/** @import { CopyFilter } from "./app/copy_filter.js" */
/** @import { Tables } from "./database.js" */
/** @import { State } from "./progress.js" */

/**
 * @typedef {object} Access The rights of the access token.
 * @property {string} id Differs if the readable keys differ. Empty if all are readable.
 * @property {(collection: string, key: string) => boolean} allows
 * @property {(collection: string) => { prefixes: string[], keys: string[] }} rangesIn What it reads.
 * @property {() => Promise<void>} verify Runs before each synchronization.
 */
/**
 * @typedef {object} Scope
 * @property {string} collection
 * @property {string} prefix
 * @property {number} maxEntities
 * @property {Access} access
 * @property {CopyFilter} [filter]
 * @property {(tables: Tables, page: ChangesPage, asked: State) => Promise<boolean>} [admits] Only the
 *   scope of a shared folder has it. If it returns false, the download ends.
 */

export const COLLECTIONS = ["contacts", "counters", "kv", "maps", "sets"];
/** @type {Access} */
export const FULL_ACCESS = {
  id: "",
  allows: () => true,
  rangesIn: () => ({ prefixes: [""], keys: [] }),
  verify: async () => {},
};

/**
 * @param {import("../types.js").CopyOptions & { filter?: CopyFilter }} options
 * @param {Access} access
 * @returns {Scope[]}
 */
export function scopesOf(options, access) {
  const { collections = COLLECTIONS, prefix = "", maxEntities = Infinity, filter } = options;
  const prefixes = [...new Set([prefix].flat())].filter(
    (one, _, all) => !all.some((other) => one !== other && one.startsWith(other)),
  );
  return collections.flatMap((collection) =>
    prefixes.map((prefix) => ({
      collection,
      prefix,
      maxEntities,
      access,
      filter: filter?.forScope(collection, prefix),
    })),
  );
}

/** Returns the prefixes of the keys that are under both lists. @param {string[]} ones @param {string[]} others */
export function intersect(ones, others) {
  const within = (/** @type {string[]} */ inner, /** @type {string[]} */ outer) =>
    inner.filter((prefix) => outer.some((other) => prefix.startsWith(other)));
  return [...new Set([...within(ones, others), ...within(others, ones)])];
}
