// Chooses the version for an edit that does not say on which reading it is based.
//
// Applications read again after each change, also while a person types. So the last reading says
// nothing about a typed value, and the first one counts. At worst, that gives a needless conflict.
// A tick or a removal is one click on what the screen shows, so there the last reading counts.

import { isObject } from "../edits.js";

/** @import { Edit } from "../../types.js" */

/** @param {unknown} patch @returns {boolean} */
export function isClick(patch) {
  if (isObject(patch)) return Object.values(patch).every(isClick);
  return patch === undefined || patch === null || typeof patch === "boolean";
}

/** Has one entry for each map and contact that the application has read. */
export class ReadVersions {
  /** @type {Map<string, { first?: string, last?: string }>} */
  #versions = new Map();

  /** @param {string} collection @param {string} key @param {unknown} value */
  note(collection, key, value) {
    if (collection !== "maps" && collection !== "contacts") return;
    const last = /** @type {{ version?: string } | undefined} */ (value)?.version;
    const known = this.#versions.get(`${collection} ${key}`);
    if (known) known.last = last;
    else if (value) this.#versions.set(`${collection} ${key}`, { first: last, last });
  }

  /** Counts from the last reading again. @param {string} collection @param {string} key */
  advance(collection, key) {
    const known = this.#versions.get(`${collection} ${key}`);
    if (known) known.first = known.last;
  }

  /** Returns nothing if the stored version applies. @param {Edit} edit */
  seenBy({ collection, key, op, patch }) {
    if (collection !== "maps" && collection !== "contacts") return undefined;
    const known = this.#versions.get(`${collection} ${key}`);
    const isQuick = op === "delete" || (op === "patch" && isClick(patch));
    if (isQuick) return known && { version: known.last };
    return { version: known?.first };
  }
}
