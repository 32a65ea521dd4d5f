// The queue of edits consists of units: groups, and edits without a group. Nothing splits a unit.

import { formatJson } from "../util.js";
import { entityOf } from "./database.js";

/** @import { Table } from "./database.js" */
/** @import { PendingEdit } from "../types.js" */

/** Maximum number of edits in a request, and so in a group. */
export const MAX_EDITS = 1_000;

const encoder = new TextEncoder();

/** Returns the size of a value as JSON. @param {unknown} value */
export const jsonBytes = (value) => encoder.encode(formatJson(value)).length;

/** True if an edit waits for a later try, while others are sent. @param {PendingEdit} [edit] */
export const isSuspended = (edit) => Boolean(edit?.overQuota ?? edit?.blocked);

/**
 * Returns the rows of the unit of the edit, or the failed outcome, with the key `seq`.
 * @param {number} seq
 * @param {PendingEdit} [edit]
 */
export function unitRange(seq, edit) {
  const { index = 0, size = 1 } = edit?.group ?? {};
  return { from: seq - index, to: seq - index + size };
}

/** @param {PendingEdit[]} edits */
export function unitsOf(edits) {
  /** @type {PendingEdit[][]} */
  const units = [];
  for (const edit of edits) {
    const last = units.at(-1);
    if (last && edit.group && edit.group.id === last[0].group?.id) last.push(edit);
    else units.push([edit]);
  }
  return units;
}

/** Leaves out counters: counts have the same sum in any order. @param {PendingEdit[]} edits */
export const orderedEntities = (edits) =>
  edits.filter(({ collection }) => collection !== "counters").map(entityOf);

/**
 * Returns the units of `earlier` that a node must get before `edits`.
 * @param {PendingEdit[]} earlier
 * @param {PendingEdit[]} edits
 */
export function predecessors(earlier, edits) {
  const entities = new Set(orderedEntities(edits));
  const units = [];
  for (const unit of unitsOf(earlier).reverse()) {
    if (!unit.some((edit) => entities.has(entityOf(edit)))) continue;
    for (const entity of orderedEntities(unit)) entities.add(entity);
    units.push(unit);
  }
  return units.reverse().flat();
}

/**
 * Returns the first unit, and as many more as fit.
 * @param {PendingEdit[]} edits
 * @param {number} maxBytes
 */
export function fitting(edits, maxBytes, maxCount = MAX_EDITS) {
  let bytes = 0;
  let count = 0;
  for (const unit of unitsOf(edits)) {
    bytes += jsonBytes(unit);
    if (count && (bytes > maxBytes || count + unit.length > maxCount)) break;
    count += unit.length;
  }
  return edits.slice(0, count);
}

/**
 * Reads enough whole units for a request. The reads begin small, because edits can be large.
 * @param {Table} queue
 * @param {number} afterSeq
 * @param {number} maxBytes
 */
export async function readUnits(queue, afterSeq, maxBytes) {
  /** @type {PendingEdit[]} */
  const edits = [];
  for (let limit = 2, bytes = 0; limit > 0; ) {
    const rows = await queue.list({ from: (edits.at(-1)?.seq ?? afterSeq) + 1 }, limit);
    edits.push(...rows);
    if (rows.length < limit) break;
    bytes += jsonBytes(rows);
    const last = rows[limit - 1];
    const growth = Math.min(maxBytes / bytes - 1, 4);
    const more = Math.min(Math.ceil(edits.length * growth), MAX_EDITS - edits.length);
    limit = Math.max(more, unitRange(last.seq, last).to - last.seq - 1);
  }
  return edits;
}
