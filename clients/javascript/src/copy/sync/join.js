// Joins a new edit with the unsent edits of its record, so that the queue has each field once.
//
// Then 400 saves of a text upload it once, and a value that a node has refused goes with its
// correction. This file decides which edits are *open* for that. `map_change.js` and
// `contact_change.js` join the patches. `docs/design/local-copy.md` explains the states of an edit.

import { checkEdit, isRemoval } from "../edits.js";
import { isSame } from "../merge_patch.js";
import { isCount, judgesResult } from "../queue.js";
import { joinContactPatch } from "./contact_change.js";
import { isCreation, joinMapPatch } from "./map_change.js";

/** @import { EditQueue } from "../database.js" */
/** @import { PendingEdit } from "../../types.js" */

/**
 * Returns edits with the effect of `earlier` and `edit`. An unchanged edit stays the same object.
 * @param {PendingEdit[]} earlier The edits of the same entity.
 * @param {PendingEdit} edit
 * @returns {PendingEdit[]}
 */
export function joinEdit(earlier, edit) {
  // Edits keep their order, so nothing before a closed edit is open.
  const start = earlier.findLastIndex((other) => !isOpen(other, edit)) + 1;
  const open = earlier.slice(start);
  if (open.length === 0) return [...earlier, edit];
  const joined = new Map(joinOpen(open, edit).map((other) => [other.id, other]));
  const remaining = [...open, edit].flatMap(
    (other) => joined.get(other.id) ?? (other.batch ? placeholder(other, edit) : []),
  );
  return [...earlier.slice(0, start), ...remaining];
}

/** True if the new `edit` may change an earlier one. @param {PendingEdit} earlier @param {PendingEdit} edit */
function isOpen({ state, refusal, batch }, edit) {
  // A node may have this edit, and would ignore other values under the same id.
  if (state === "sent") return false;
  // The edit of a set's member has no part that a placeholder could leave out.
  if (batch && edit.collection === "sets") return false;
  // A batch can be discarded. It must then take no other value with it, and leave no value behind.
  if (!refusal) return !batch && !edit.batch;
  // A correction removes the refused value, also from a batch.
  if (!edit.batch) return true;
  // The correction is a batch itself. A schema or a quota judges only the result of both, so the
  // old value can stay. But a firewall blocks each request that has it.
  return !judgesResult(refusal) && (edit.op === "patch" || edit.collection === "kv");
}

/** @param {PendingEdit[]} open @param {PendingEdit} edit @returns {PendingEdit[]} */
function joinOpen(open, edit) {
  if (isCount(edit)) return joinCount(open, edit);
  // Only the last value of a key counts, but it has seen no more than the first one had.
  if (edit.collection === "kv") return [withVersion(edit, open[0].version)];
  // A person deletes a record, and creates it again. The creation has no version, so it could not
  // remove the old fields. The deletion therefore stays, with all edits before it.
  const start = open.findLastIndex(isRemoval) + 1;
  const [closed, rest] = [open.slice(0, start), open.slice(start)];
  // A node may refuse the removal of a member for long. That must not hold up its new addition.
  if (edit.collection === "sets" && !isRemoval(edit) && closed.at(-1)?.refusal)
    return [withVersion(edit, edit.version ?? closed[start - 1].version)];
  if (edit.op !== "patch" || edit.collection === "sets")
    return [...closed, ...joinReplacement(rest, edit)];
  // A node has refused the deletion, so the record is visible again. Editing it withdraws that.
  if (rest.length === 0 && closed.at(-1)?.refusal && !isCreation(edit))
    return [...closed.slice(0, -1), edit];
  const join = edit.collection === "maps" ? joinMapPatch : joinContactPatch;
  return [...closed, ...join(rest, edit)];
}

/** @param {PendingEdit[]} open @param {PendingEdit} count */
function joinCount(open, count) {
  const last = open[open.length - 1];
  const by = (last.by ?? 1) + (count.by ?? 1);
  // A node recognizes a count by its id. So one that a request has carried keeps its amount.
  if (last.refusal || last.mayHaveArrived || !Number.isSafeInteger(by)) return [...open, count];
  return [...open.slice(0, -1), { ...last, by, at: count.at }];
}

/** Joins an edit that replaces or removes the whole entity. @param {PendingEdit[]} open @param {PendingEdit} edit */
function joinReplacement(open, edit) {
  const [first] = open;
  const replacement = withVersion(edit, edit.version ?? first?.version);
  if (!isRemoval(edit)) return [replacement];
  // The record was created and deleted offline, so no node needs to hear of it.
  if (!replacement.version && first?.isNew && !first.mayHaveArrived) return [];
  // A node refuses an earlier edit as such, for example as too large. It would block the deletion.
  // A quota judges only the result, and a node that has the edit needs it to recognize the repeat.
  const blocks = (/** @type {PendingEdit} */ { refusal, mayHaveArrived }) =>
    refusal?.errors.length === 0 && !(mayHaveArrived && judgesResult(refusal));
  if (open.some(blocks)) return [replacement];
  // A schema may refuse the deletion. The record must then return with its edits.
  return [...open, edit];
}

/** @param {PendingEdit} edit @param {string | undefined} version @returns {PendingEdit} */
const withVersion = (edit, version) => (edit.version === version ? edit : { ...edit, version });

/**
 * Returns what stays in a batch when `later` has replaced all values of `edit`. It changes nothing,
 * but it names the record. So the rest of the batch is stored only together with the correction.
 * @param {PendingEdit} edit
 * @param {PendingEdit} later
 * @returns {PendingEdit}
 */
function placeholder(edit, later) {
  const { fields, contact, text, base64, content_type, base, creates, isNew, ...rest } = edit;
  // A key-value has no empty edit, so it gets the later value twice.
  const empty =
    edit.collection === "kv"
      ? { ...rest, ...checkEdit(later) }
      : { ...rest, op: "patch", patch: {}, creates: edit.collection === "maps" ? [] : undefined };
  return isSame(empty, edit) ? edit : empty;
}

/**
 * Replaces the edits `before` in the queue by those `after` a join.
 * @param {EditQueue} queue
 * @param {PendingEdit[]} before
 * @param {PendingEdit[]} after
 * @param {() => string} newId
 */
export function storeJoined(queue, before, after, newId) {
  const stored = new Set(before);
  const remaining = new Set(after);
  const replaced = before.filter((edit) => !remaining.has(edit));
  for (const { seq } of replaced) queue.delete(seq);
  // One node has refused an edit, but another may have stored it from an earlier request. So its
  // correction needs a new id. Ids must rise, so all later edits get new ones too.
  let needsId = false;
  // No node gets that edit again, so the ones in its place must cancel it wherever it is.
  const supersedes = replaced.some(
    (edit) => edit.collection === "maps" && (edit.mayHaveArrived || edit.supersedes),
  );
  for (const joined of after) {
    const isChanged = !stored.has(joined) || (supersedes && joined === after.at(-1));
    /** @type {PendingEdit} */
    const edit = supersedes && (isChanged || needsId) ? { ...joined, supersedes } : joined;
    needsId ||= Boolean(edit.mayHaveArrived) && isChanged;
    if (needsId) queue.put(withNewId(edit, newId));
    else if (isChanged) queue.put(edit);
  }
}

/** A count keeps its id, or it could apply twice. @param {PendingEdit} edit @param {() => string} newId */
export function withNewId(edit, newId) {
  // A node refuses a second `create` of a contact.
  const op = edit.op === "create" ? "put" : edit.op;
  return isCount(edit) ? edit : { ...edit, id: newId(), op };
}
