// What a person does with the changes that only this device has: discard them, or send them again.
// These functions return the entities that they have changed, so that no query reads all again.

import { GrapevineError } from "../../error.js";
import { uuid } from "../../util.js";
import { indexRange } from "../database.js";
import { editIds, isRemoval } from "../edits.js";
import { changeKey, entityEdits, isCount } from "../queue.js";
import { partsOf } from "./enqueue.js";

/** @import { EditQueue, Tables } from "../database.js" */
/** @import { CopyChange, Edit, PendingChange, PendingEdit, ReadValue } from "../../types.js" */

/** @param {Edit} edit @returns {CopyChange} */
const changeOf = ({ collection, key }) => ({ collection, key });
/** An input must not bring a discarded text back with its next key. @param {Edit} edit @returns {CopyChange} */
const changeOfAllPaths = (edit) => ({ ...changeOf(edit), paths: [[]] });

/**
 * Drops the edits of a change, and the whole batches in which they are.
 * @param {Tables} tables
 * @param {PendingChange} change
 * @param {readonly string[]} allowed The other records that may lose an edit of such a batch.
 */
export async function discard(tables, change, allowed = []) {
  const isSetAside = change.state === "set_aside";
  const edits = await (isSetAside ? setAsideEdits : editsWithBatches)(tables, change);
  const named = new Set([change.key, ...allowed]);
  const records = edits.filter((edit) => !isCount(edit)).map(({ key }) => key);
  const keys = [...new Set(records)].filter((key) => !named.has(key));
  if (keys.length) {
    const message =
      `${change.key} is in batches with ${keys.join(", ")}: to drop these whole batches, ` +
      "name those keys in the option `with`";
    throw Object.assign(new GrapevineError(message, { kind: "in-batch" }), { keys });
  }
  for (const { seq } of edits) (isSetAside ? tables.setAside : tables.edits).delete(seq);
  return edits.map(changeOfAllPaths);
}

/** Drops all changes. @param {Tables} tables */
export async function discardAll({ edits, setAside }) {
  const discarded = await edits.list();
  edits.clear();
  setAside.clear();
  return discarded.map(changeOfAllPaths);
}

/** @param {Tables} tables @param {PendingChange} change */
export async function retry(tables, change) {
  if (change.state === "set_aside") return enqueueSetAside(tables, change);
  // In a copy of 0.7.0, such edits are still in the queue.
  const edits = await editsWithBatches(tables, change);
  for (const edit of edits)
    if (edit.refusal?.kind === "too_old") tables.edits.put(asNewSending(edit));
  for (const edit of await currentEdits(tables.edits, change)) {
    // The next try needs to know what a node has said. But no node has seen an `incomplete` edit.
    const refusal = edit.refusal?.kind === "incomplete" ? undefined : edit.refusal;
    // Without the version of the deleted entity, a put creates a new one.
    const version = refusal?.kind === "gone" && edit.op === "put" ? undefined : edit.version;
    if (edit.state !== "sent") tables.edits.put({ ...edit, state: "waiting", refusal, version });
  }
  return edits.map(changeOf);
}

/**
 * The person wants an edit although it may have been applied. It keeps its time, so it hides no
 * later value. A count could count twice, so it goes alone, and stays too old if it is.
 * @template {Omit<PendingEdit, "seq">} E
 * @param {E} edit
 * @returns {E}
 */
function asNewSending(edit) {
  if (!edit.mayHaveArrived) return edit;
  return isCount(edit) ? { ...edit, batch: undefined } : { ...edit, first_sent: Date.now() };
}

/**
 * Keeps the content of a form without sending it.
 * @param {Tables} tables
 * @param {Edit} edit
 * @param {ReadValue} [read]
 */
export async function saveDraft({ setAside, meta }, edit, read) {
  const newId = await editIds(meta);
  for (const part of partsOf(edit, read, read, false))
    setAside.put({ edit: { ...part, id: newId(), at: new Date().toISOString() }, isDraft: true });
  // No query shows a draft.
  return [];
}

/** Returns the edits that a change has now. @param {EditQueue} queue @param {PendingChange} change */
async function currentEdits(queue, { edits: [first] }) {
  const edits = await entityEdits(queue, first);
  return edits.filter((edit) => changeKey(edit) === changeKey(first));
}

/** @param {Tables} tables @param {PendingChange} change @returns {Promise<PendingEdit[]>} */
async function editsWithBatches({ edits: queue }, change) {
  const edits = await currentEdits(queue, change);
  const ids = [...new Set(edits.flatMap(({ batch }) => batch ?? []))];
  const batches = await Promise.all(ids.map((batch) => queue.list(indexRange("batch", batch))));
  return [...edits, ...batches.flat()];
}

/**
 * Returns the edits with their batches, each with the `seq` of its row.
 * @param {Tables} tables
 * @param {PendingChange} change
 * @param {("batch" | "heldBy")[]} links Edits that agree in one of these go together.
 * @returns {Promise<PendingEdit[]>}
 */
async function setAsideEdits({ setAside }, { edits }, links = ["batch"]) {
  const seqs = new Set(edits.map(({ seq }) => seq));
  const linksOf = (/** @type {PendingEdit} */ edit) => links.flatMap((link) => edit[link] ?? []);
  const linked = new Set(edits.flatMap(linksOf));
  const rows = await (linked.size
    ? setAside.list()
    : Promise.all([...seqs].map((seq) => setAside.get(seq))));
  return rows
    .flatMap((row) => (row ? { ...row.edit, seq: row.seq } : []))
    .filter((edit) => seqs.has(edit.seq) || linksOf(edit).some((link) => linked.has(link)));
}

/**
 * The edit must not replace what the person has typed since it was set aside. So it keeps its time,
 * comes before those edits, and gets no id that would follow theirs.
 * @param {Tables} tables
 * @param {PendingChange} change
 */
async function enqueueSetAside(tables, change) {
  const { edits: queue, setAside } = tables;
  const edits = await setAsideEdits(tables, change, ["batch", "heldBy"]);
  for (const { seq, heldBy, ...edit } of edits) {
    setAside.delete(seq);
    const queued = await entityEdits(queue, edit);
    // Only the last value of a key counts. If that has lost, it must not be sent with this one.
    if (heldBy && edit.collection === "kv" && queued.some(({ id }) => id > edit.id)) continue;
    const isNew = heldBy ? edit.isNew : !edit.patch && !edit.version;
    // A later edit of this copy may have cancelled all that have a lower id, but never saw this one.
    const id = ((heldBy || isRemoval(edit)) && edit.id) || uuid();
    queue.put({ ...asNewSending(edit), id, state: "waiting", isNew });
    for (const { seq, ...later } of queued.filter(({ id }) => !edit.id || id > edit.id)) {
      queue.delete(seq);
      queue.put(later);
    }
  }
  return edits.map(changeOf);
}
