// What a person does with the changes that only this device has: discard them, or send them again.

import { uuid } from "../../util.js";
import { indexRange } from "../database.js";
import { editIds } from "../edits.js";
import { entityEdits, isCount } from "../queue.js";
import { partsOf } from "./enqueue.js";

/** @import { Table } from "../database.js" */
/** @import { Edit, PendingChange, ReadValue } from "../../types.js" */

/** Returns the edits that a change has now. @param {Table} queue @param {PendingChange} change */
async function currentEdits(queue, { edits: [first] }) {
  const edits = await entityEdits(queue, first);
  return edits.filter(({ id }) => !isCount(first) || id === first.id);
}

/** Drops the edits of a change, with their groups. @param {Record<string, Table>} tables @param {PendingChange} change */
export async function discard({ edits: queue }, change) {
  const edits = await currentEdits(queue, change);
  for (const group of new Set(edits.flatMap(({ group }) => group ?? [])))
    for (const seq of await queue.keys(indexRange("group", group))) queue.delete(seq);
  for (const { seq } of edits) queue.delete(seq);
}

/** @param {Record<string, Table>} tables @param {PendingChange} change */
export async function retry({ edits: queue }, change) {
  for (const edit of await currentEdits(queue, change))
    if (edit.state !== "sent") queue.put({ ...edit, state: "waiting" });
}

/**
 * Keeps the content of a form without sending it.
 * @param {Record<string, Table>} tables
 * @param {Edit} edit
 * @param {ReadValue} [read]
 */
export async function saveDraft({ setAside, meta }, edit, read) {
  const newId = await editIds(meta);
  for (const part of partsOf(edit, read, read, false))
    setAside.put({ edit: { ...part, id: newId(), at: new Date().toISOString() }, isDraft: true });
}

/**
 * Moves an edit that was set aside into the queue. It must not replace what the person has typed
 * since. So it keeps its time, comes before those edits, and gets no id that would follow theirs.
 * @param {Record<string, Table>} tables
 * @param {number} seq
 */
export async function resend({ setAside, edits: queue }, seq) {
  for (const edit of await forget({ setAside }, seq)) {
    const later = (await entityEdits(queue, edit)).filter(({ id }) => !edit.id || id > edit.id);
    queue.put({
      ...edit,
      id: edit.id ?? uuid(),
      state: "waiting",
      isNew: !edit.patch && !edit.version,
    });
    for (const { seq, ...moved } of later) {
      queue.delete(seq);
      queue.put(moved);
    }
  }
}

/**
 * Drops an edit that was set aside, with its group, and returns them.
 * @param {Record<string, Table>} tables
 * @param {number} seq
 * @returns {Promise<import("../../types.js").PendingEdit[]>}
 */
export async function forget({ setAside }, seq) {
  const row = await setAside.get(seq);
  if (!row) return [];
  const { group } = row.edit;
  const rows = group ? (await setAside.list()).filter(({ edit }) => edit.group === group) : [row];
  for (const { seq } of rows) setAside.delete(seq);
  return rows.map(({ edit }) => edit);
}
