// Keeps a record that somebody has deleted while this device was editing it.
//
// A node stores such an edit, but only as a conflict of an absent record. So the device sets the
// whole record aside, as the person last saw it, and `retry` brings it back.

import { editsOf, entityOf, prefixRange } from "../database.js";
import { applyEdits } from "../edits.js";
import { withoutMembers } from "../members.js";
import { literalFields } from "../merge_patch.js";
import { overlappingProgress } from "../progress.js";
import { groupBy, readRecent } from "../queue.js";
import { hasValues } from "./map_change.js";

/** @import { EditQueue, Meta, Row, Tables } from "../database.js" */
/** @import { Change, Fields, MapEntry, PendingEdit } from "../../types.js" */

/** @typedef {{ change: Change, value: Row["value"] }} DeletedRow A deletion, with the value that the row had. */

/**
 * Sets aside the maps that a page has deleted under our edits. One that exists again shows these
 * edits, so it is no longer set aside.
 * @param {Tables} tables
 * @param {import("../../api.js").ChangesPage} page
 * @param {DeletedRow[]} deletedRows
 */
export async function keepDeleted({ entities, edits, meta, setAside }, page, deletedRows) {
  const recent = deletedRows.length ? await readRecent(meta) : [];
  const records = await editedAndDeleted(edits, deletedRows, recent);
  for (const { change, value } of await deletedBases(entities, edits, deletedRows, recent))
    if (!records.has(change.key)) records.set(change.key, value.fields);
  // A node that is behind may only lack the deletion.
  if (!page.awaited && (await setAside.lastKey()))
    for (const { key, value } of page.items) if (value) records.set(key, undefined);
  await setAsideDeleted(setAside, records);
}

/**
 * Replaces what is set aside of some deleted maps.
 * @param {Tables["setAside"]} setAside
 * @param {Map<string, Fields | undefined>} records By their keys. One without fields exists again.
 */
export async function setAsideDeleted(setAside, records) {
  if (records.size === 0) return;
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

/** Returns what is set aside of a deleted map. @param {Tables["setAside"]} setAside @param {string} key */
export async function deletedFields(setAside, key) {
  const rows = await setAside.list();
  const row = rows.find(({ edit, isDeleted }) => isDeleted && edit.key === key);
  return row && /** @type {MapEntry | undefined} */ (applyEdits(undefined, [row.edit]))?.fields;
}

/**
 * A node also reports a map as deleted that a restore has lost. The download then sets its row
 * aside too, and only that one stays.
 * @param {Tables["setAside"]} setAside
 */
export async function dropLostAsDeleted(setAside) {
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
 * @param {EditQueue} queue
 * @param {DeletedRow[]} deleted
 * @param {PendingEdit[]} recent The last merged edits.
 */
async function editedAndDeleted(queue, deleted, recent) {
  /** @type {Map<string, Fields | undefined>} */
  const records = new Map();
  for (const { change, value } of deleted) {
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
 * @param {Tables["entities"]} entities
 * @param {EditQueue} queue
 * @param {DeletedRow[]} deleted
 * @param {PendingEdit[]} recent
 */
async function deletedBases(entities, queue, deleted, recent) {
  const bases = [];
  const folderOf = (/** @type {string} */ key) => key.slice(0, key.lastIndexOf("/") + 1);
  for (const [prefix, rows] of groupBy(deleted, ({ change }) => folderOf(change.key))) {
    const range = prefixRange("maps", prefix);
    const edits = [...recent, ...(await queue.list({ ...range, index: "entity" }))];
    const ours = new Set(edits.flatMap(({ key, buildsOn }) => (buildsOn === prefix ? key : [])));
    // The deletion has seen our edits in these maps.
    for (const { change } of rows) ours.delete(change.key);
    if (ours.size === 0) continue;
    // A compaction deletes maps too, but it leaves a new one with their content.
    const remaining = await entities.keys(range);
    if (remaining.every(([, key]) => ours.has(key) || folderOf(key) !== prefix))
      bases.push(...rows);
  }
  return bases;
}

/** True if one of the last pages has deleted the map `key`. @param {Meta} meta @param {string} key */
export async function wasDeleted(meta, key) {
  const all = await overlappingProgress(meta, { collection: "maps", prefix: key });
  const deletions = all.flatMap(({ progress }) => progress.deletions ?? []);
  return deletions.some(([other, clock]) => other === key && !clock?.hasLeft);
}
