// Stores the results of sent edits: the new rows, the outcomes, and the last merged edits.

import { entityOf, rowKey, waitingEdits } from "./database.js";
import { applyEdit, isMerged } from "./edits.js";
import { fitting } from "./queue.js";
import { rowWriter } from "./rows.js";

/** @import { Table } from "./database.js" */
/** @import { Edit, PendingEdit } from "../types.js" */

/** Merged edits are retained for this time, up to this number and about this many bytes. */
const MAX_RECENT_MS = 86_400_000;
const MAX_RECENT = 500;
const MAX_RECENT_BYTES = 250_000;
/** Maximum number of outcomes of merged edits that are retained until somebody has read them. */
const MAX_MERGED_OUTCOMES = 200;

/** In `meta`, the version after the last own edit of an entity. @param {Edit} edit */
export const ownVersionKey = (edit) => ["own", entityOf(edit)];

/** @param {{ status: string }} result */
export const isOverQuota = ({ status }) => status === "over_quota";

/**
 * Takes edits from the queue.
 * @param {Record<string, Table>} tables
 * @param {PendingEdit[]} batch
 * @param {any[]} results
 */
export async function storeResults({ entities, edits: pending, outcomes, meta }, batch, results) {
  const recent = await readRecent(meta);
  /** @type {Map<string, { edit: PendingEdit, version: string }>} */
  const versions = new Map();
  /** @type {Map<string, PendingEdit>} */
  const lastEdits = new Map();
  const range = { from: batch[0].seq, to: batch[batch.length - 1].seq + 1 };
  const [queued, rows] = await Promise.all([
    pending.keys(range).then((keys) => new Set(keys)),
    Promise.all(batch.map((edit) => entities.get([edit.collection, rowKey(edit)]))),
  ]);
  const finished = [];
  const mergedMs = Date.now();
  const current = new Map(batch.map((edit, index) => [entityOf(edit), rows[index]]));
  for (const [index, result] of results.entries()) {
    const edit = batch[index];
    const { collection } = edit;
    if (isOverQuota(result)) continue;
    // Another tab may have sent it too.
    if (!queued.has(edit.seq)) continue;
    finished.push(edit.seq);
    const { status, later, why, errors, version, deleted, mayHaveHappened } = result;
    if (later || deleted || !isMerged(result))
      outcomes.put({
        edit,
        status,
        later,
        why,
        ...(errors && { errors }),
        ...(deleted && { deleted }),
        ...(mayHaveHappened && { mayHaveHappened }),
      });
    if (!isMerged(result)) continue;
    if (collection !== "counters" || edit.group) recent.push({ ...edit, mergedMs });
    if (version) versions.set(entityOf(edit), { edit, version });
    const key = rowKey(edit);
    const stored = current.get(entityOf(edit));
    // The node may only lack the record. The next download compares the clocks.
    const edited =
      deleted && !stored?.clock ? undefined : (result.counter ?? applyEdit(stored?.value, edit));
    const value = edited && { ...edited, ...(version && { version }) };
    const row = value && { ...stored, collection, key, value };
    current.set(entityOf(edit), row);
    lastEdits.set(entityOf(edit), edit);
  }
  if (finished.length === queued.size) pending.clear(range);
  else for (const seq of finished) pending.delete(seq);
  // Chromium leaves deleted rows in an index, where each read must skip them, until a full clear.
  if (!(await pending.lastKey())) pending.clear();
  const putRow = await rowWriter({ entities, meta });
  for (const [entity, edit] of lastEdits) {
    if (current.get(entity)) {
      putRow(current.get(entity));
      meta.put(versions.get(entity)?.version, ownVersionKey(edit));
    } else {
      entities.delete([edit.collection, rowKey(edit)]);
      meta.delete(ownVersionKey(edit));
    }
  }
  // Later edits of the same entity were made with these in view.
  const waiting = await waitingEdits(
    pending,
    [...versions.values()].map(({ edit }) => edit),
  );
  for (const [entity, { edit, version }] of versions)
    for (const next of waiting.get(entity) ?? [])
      if (next.version === edit.version) pending.put({ ...next, version });
  meta.put(fitting(recent.reverse(), MAX_RECENT_BYTES, MAX_RECENT).reverse(), "recent");
  if (results.some(({ later }) => later)) {
    const merged = (await outcomes.list()).filter(isMerged);
    for (const { seq } of merged.slice(0, -MAX_MERGED_OUTCOMES)) outcomes.delete(seq);
  }
}

/**
 * Returns by how many milliseconds the clocks of the nodes were ahead of ours.
 * @param {Table} meta
 * @returns {Promise<number>}
 */
export async function readClockOffset(meta) {
  return (await meta.get("clockOffset")) ?? 0;
}

/**
 * Returns the last merged edits of the entity of `edit`.
 * @param {Table} meta
 * @param {Edit} edit
 */
export async function mergedEdits(meta, edit) {
  return (await readRecent(meta)).filter(
    (other) => other.key === edit.key && entityOf(other) === entityOf(edit),
  );
}

/** Returns the last merged edits, the oldest first. @param {Table} meta */
export async function readRecent(meta) {
  /** @type {PendingEdit[]} */
  const recent = (await meta.get("recent")) ?? [];
  const oldestMs = Date.now() - MAX_RECENT_MS;
  return recent.filter(({ mergedMs = 0 }) => mergedMs > oldestMs);
}
