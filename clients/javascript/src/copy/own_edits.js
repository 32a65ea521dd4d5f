// Tells a node which of its own edits a copy no longer shows.
//
// A node lets an edit replace all earlier values of the same copy. But a row can be replaced by that
// of a node which lacks some of them. Later edits then have `own_since`, and those values stay.

import { writersAhead } from "./clocks.js";
import { editsOf } from "./database.js";
import { editIds } from "./edits.js";

/** @import { Tables } from "./database.js" */
/** @import { Change, PendingEdit } from "../types.js" */

/** Only these collections keep a value that loses. @param {{ collection: string }} id */
const hasConflicts = ({ collection }) => collection === "maps" || collection === "contacts";

/**
 * Notes that the node has refused the repeat of merged edits, so it may lack them.
 * @param {Tables["entities"]} entities
 * @param {PendingEdit[]} edits
 */
export async function noteMissing(entities, edits) {
  for (const { collection, key } of edits.filter(hasConflicts)) {
    const row = await entities.get([collection, key]);
    // No node has a writer of this name, so each later clock lacks a write of the row.
    const writes = { ...row?.clock?.writes, own: 1 };
    if (row) entities.put({ ...row, clock: { ...row.clock, writes } });
  }
}

/**
 * Notes that the rows of merged edits may not show them.
 * @param {Tables} tables
 * @param {PendingEdit[]} edits
 */
export async function noteUnshown(tables, edits) {
  for (const edit of edits.filter(hasConflicts)) {
    const row = await tables.entities.get([edit.collection, edit.key]);
    if (!row) continue;
    const versions = { ...row.value.versions, ownSince: await firstShown(tables, edit) };
    tables.entities.put({ ...row, value: { ...row.value, versions } });
  }
}

/**
 * Returns the id from which on the screen shows all own edits of a record: those in the queue.
 * @param {Tables} tables
 * @param {{ collection: string, key: string }} id
 * @returns {Promise<string>}
 */
async function firstShown({ edits, meta }, id) {
  const [first] = await editsOf(edits, id);
  return first?.id ?? (await editIds(meta))();
}

/**
 * Adds `ownSince` to the values that may hide an own edit, or whose rows have hidden one before.
 * @param {Tables} tables
 * @param {Change[]} changes
 * @param {any[]} rows The stored row of each change.
 */
export async function markOwnEdits(tables, changes, rows) {
  for (const [index, row] of rows.entries()) {
    const change = changes[index];
    if (!change.value || !hasConflicts(change)) continue;
    const losesWrite = row?.clock && change.clock && writersAhead(row.clock, change.clock).length;
    // A conflict may be an own edit. A node that gets it only as a repeat cannot know that it lost.
    const ownSince =
      losesWrite || change.value.conflicts
        ? await firstShown(tables, change)
        : row?.value.versions?.ownSince;
    if (ownSince) change.value = { ...change.value, versions: { ownSince } };
  }
}
