// Keeps a record that somebody has deleted while this device was editing it.
//
// A node stores such an edit, but only as a conflict of an absent record. So the device sets the
// whole record aside, as the person last saw it, and `retry` brings it back.

import { editsOf, entityOf, prefixRange } from "../database.js";
import { applyEdits } from "../edits.js";
import { withoutMembers } from "../members.js";
import { literalFields } from "../merge_patch.js";
import { overlappingKeys } from "../progress.js";
import { groupBy } from "../queue.js";
import { hasValues } from "./map_change.js";

/** @import { Table } from "../database.js" */
/** @import { Progress } from "../progress.js" */
/** @import { Change, Fields, MapEntry, PendingEdit, SetAside } from "../../types.js" */

/**
 * Replaces what is set aside of some deleted maps.
 * @param {Table} setAside
 * @param {Map<string, Fields | undefined>} records By their keys. One without fields exists again.
 */
export async function setAsideDeleted(setAside, records) {
  if (records.size === 0) return;
  /** @type {SetAside[]} */
  const rows = await setAside.list();
  for (const { seq, edit, isDeleted } of rows)
    if (isDeleted && records.has(edit.key)) setAside.delete(seq);
  const at = new Date().toISOString();
  for (const [key, record = {}] of records) {
    const fields = literalFields(withoutMembers(record));
    const edit = { collection: "maps", key, op: "put", fields, at };
    if (Object.keys(fields).length) setAside.put({ edit, isDeleted: true });
  }
}

/** Returns what is set aside of a deleted map. @param {Table} setAside @param {string} key */
export async function deletedFields(setAside, key) {
  /** @type {SetAside[]} */
  const rows = await setAside.list();
  const row = rows.find(({ edit, isDeleted }) => isDeleted && edit.key === key);
  return row && /** @type {MapEntry | undefined} */ (applyEdits(undefined, [row.edit]))?.fields;
}

/**
 * A node also reports a map as deleted that a restore has lost. The download then sets its row
 * aside too, and only that one stays.
 * @param {Table} setAside
 */
export async function dropLostAsDeleted(setAside) {
  /** @type {SetAside[]} */
  const rows = await setAside.list();
  const lost = rows.filter(
    ({ edit, isDeleted, isDraft }) => !isDeleted && !isDraft && !edit.heldBy,
  );
  const lostEntities = new Set(lost.map(({ edit }) => entityOf(edit)));
  for (const { seq, edit, isDeleted } of rows)
    if (isDeleted && lostEntities.has(entityOf(edit))) setAside.delete(seq);
}

/**
 * Returns the maps that a page has deleted, although their deletion has not seen our edits.
 * @param {Table} queue
 * @param {{ change: Change, value: MapEntry }[]} deleted Each with the row that it had.
 * @param {PendingEdit[]} recent The last merged edits.
 */
export async function editedAndDeleted(queue, deleted, recent) {
  /** @type {Map<string, Fields | undefined>} */
  const records = new Map();
  for (const { change, value } of deleted) {
    /** @type {PendingEdit[]} */
    const queued = await editsOf(queue, change);
    // A merged edit that the deletion has not seen is a conflict now.
    const merged = recent.filter(
      ({ collection, key }) => change.conflicts && collection === "maps" && key === change.key,
    );
    // The person may have created the record again.
    if (![...queued, ...merged].some(hasValues) || applyEdits(undefined, queued)) continue;
    const fields = applyEdits(value, queued)?.fields;
    if (fields) records.set(change.key, fields);
  }
  return records;
}

/**
 * Returns the deleted maps without which our edits of other maps have no effect, as in a Yjs document.
 * @param {Table} entities
 * @param {Table} queue
 * @param {{ change: Change, value: MapEntry }[]} deleted
 * @param {PendingEdit[]} recent
 */
export async function deletedBases(entities, queue, deleted, recent) {
  const bases = [];
  const folderOf = (/** @type {string} */ key) => key.slice(0, key.lastIndexOf("/") + 1);
  for (const [prefix, rows] of groupBy(deleted, ({ change }) => folderOf(change.key))) {
    const range = prefixRange("maps", prefix);
    /** @type {PendingEdit[]} */
    const edits = [...recent, ...(await queue.list({ ...range, index: "entity" }))];
    const ours = new Set(edits.flatMap(({ key, buildsOn }) => (buildsOn === prefix ? key : [])));
    // The deletion has seen our edits in these maps.
    for (const { change } of rows) ours.delete(change.key);
    if (ours.size === 0) continue;
    // A compaction deletes maps too, but it leaves a new one with their content.
    const remaining = /** @type {string[][]} */ (await entities.keys(range));
    if (remaining.every(([, key]) => ours.has(key) || folderOf(key) !== prefix))
      bases.push(...rows);
  }
  return bases;
}

/** True if one of the last pages has deleted the map `key`. @param {Table} meta @param {string} key */
export async function wasDeleted(meta, key) {
  const keys = await overlappingKeys(meta, { collection: "maps", prefix: key });
  /** @type {Progress[]} */
  const all = await Promise.all(keys.map((key) => meta.get(key)));
  const deletions = all.flatMap(({ deletions = [] }) => deletions);
  return deletions.some(([other, clock]) => other === key && !clock?.hasLeft);
}
