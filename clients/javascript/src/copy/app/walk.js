// Reads the rows of a collection in batches, in the order of their keys or of an index. The batches
// double in size, so a reader that stops early has read at most twice what it needed.

import { editsOf, prefixRange, rangeOf } from "../database.js";
import { indexKeyOf, isInside } from "../rows.js";
import { compareKeys } from "../storage/interface.js";

/** @import { Row, Tables } from "../database.js" */
/** @import { PendingEdit } from "../../types.js" */
/** @import { Index, Place } from "../rows.js" */
/** @import { Key } from "../storage/interface.js" */

/** @typedef {{ from: Key, to: Key, descending?: boolean }} Bounds */

export const MAX_BATCH_ROWS = 4_096;
/** Among subfolders, a request reads this many keys, and the next one skips the last subfolder. */
const SKIP_KEYS = 16;

/** @param {Bounds} bounds */
export const isEmpty = ({ from, to }) => compareKeys(from, to) >= 0;

/** Returns the keys that both have. @param {Bounds} bounds @param {Partial<Bounds>} other @returns {Bounds} */
export const within = (bounds, { from = bounds.from, to = bounds.to }) => ({
  ...bounds,
  from: compareKeys(from, bounds.from) > 0 ? from : bounds.from,
  to: compareKeys(to, bounds.to) < 0 ? to : bounds.to,
});

/** Returns the keys that a walk meets after those of `done`. @param {Bounds} bounds @param {Bounds} done */
export const beyond = (bounds, done) =>
  within(bounds, bounds.descending ? { to: done.from } : { from: done.to });

/**
 * @param {Tables["entities"]} entities
 * @param {Place} place
 * @param {Bounds} bounds
 * @param {number} size That of the first batch.
 * @returns {AsyncGenerator<Row[]>}
 */
export async function* walkKeys(entities, place, bounds, size) {
  if (place.isFlat) size = SKIP_KEYS;
  while (!isEmpty(bounds)) {
    const keys = place.isFlat ? await entities.keys(bounds, size) : [];
    const own = keys.filter(([, key]) => isInside(place, key));
    const hasSubfolder = own.length < keys.length;
    const rows = hasSubfolder
      ? (await Promise.all(own.map(entities.get))).flatMap((row) => row ?? [])
      : await entities.list(bounds, size);
    if (rows.length) yield rows;
    if (Math.max(keys.length, rows.length) < size) return;
    const last = keys.at(-1)?.[1] ?? rows[size - 1].key;
    const subfolder = place.isFlat && last.slice(0, last.indexOf("/", place.prefix.length) + 1);
    bounds = beyond(bounds, subfolder ? prefixRange("maps", subfolder) : rangeOf("maps", last));
    size = own.length < keys.length / 2 ? SKIP_KEYS : Math.min(size * 2, MAX_BATCH_ROWS);
  }
}

/**
 * Reads unsent edits in the order of their keys. A batch has all edits of its records, the oldest first.
 * @param {Tables["edits"]} queue
 * @param {Bounds} bounds
 * @param {number} size That of the first batch.
 * @returns {AsyncGenerator<PendingEdit[]>}
 */
export async function* walkEdits(queue, bounds, size) {
  while (!isEmpty(bounds)) {
    const edits = await queue.list({ ...bounds, index: "entity" }, size);
    // The limit may have cut the edits of the last record.
    const last = edits.at(size - 1);
    const batch = edits
      .filter(({ key }) => key !== last?.key)
      .concat(last ? await editsOf(queue, last) : []);
    yield batch.sort((one, other) => one.seq - other.seq);
    if (!last) return;
    bounds = beyond(bounds, rangeOf("maps", last.key));
    size = Math.min(size * 2, MAX_BATCH_ROWS);
  }
}

/**
 * @param {Tables["entities"]} entities
 * @param {Index} index
 * @param {Bounds[]} ranges
 * @param {number} size That of the first batch.
 * @returns {AsyncGenerator<Row[]>}
 */
export async function* walkIndex(entities, index, ranges, size) {
  for (let bounds of ranges)
    while (!isEmpty(bounds)) {
      const rows = await entities.list({ ...bounds, index: "terms" }, size);
      if (rows.length) yield rows;
      if (rows.length < size) break;
      bounds = beyond(bounds, rangeOf(...indexKeyOf(index, rows[size - 1])));
      size = Math.min(size * 2, MAX_BATCH_ROWS);
    }
}
