// The queue has the edits that no node has stored yet.
//
// A *change* is what a node gets and judges as a whole: all edits of a record, and of the records
// that share a group with it. Counts have the same sum in any order, so they link no edits.

import { formatJson } from "../util.js";
import { editsOf, entityOf, indexRange } from "./database.js";
import { requestForm } from "./edits.js";

/** @import { Table } from "./database.js" */
/** @import { Edit, PendingEdit, PendingStatus } from "../types.js" */

/** Maximum number of edits in a request, and so in a group. */
export const MAX_EDITS = 1_000;
/** The states `sent` and `waiting`, which sort after the others. */
const DUE = { index: "state", from: "sent" };
/** A request adds up to this many bytes to each edit: `group` and `follows`. */
const OVERHEAD_BYTES = 100;

const encoder = new TextEncoder();

/** Returns the size of some edits in a request. @param {PendingEdit[]} edits */
export const requestBytes = (edits) =>
  encoder.encode(formatJson(edits.map(requestForm))).length + edits.length * OVERHEAD_BYTES;

/** @param {Edit} edit */
export const isCount = ({ collection }) => collection === "counters";

/** @param {{ status: string }} result */
export const isMerged = ({ status }) => status === "applied" || status === "already_there";

/** True if a later edit in the same request can end the refusal. @param {import("../types.js").Refusal} refusal */
export const judgesResult = ({ kind, errors }) => kind === "over_quota" || errors.length > 0;

/** Is equal for the edits that must arrive in their order. @param {PendingEdit} edit */
export const orderKey = (edit) => (isCount(edit) ? edit.id : entityOf(edit));

/** @param {PendingEdit} one @param {PendingEdit} other */
export const bySeq = (one, other) => one.seq - other.seq;

/** @template T, K @param {T[]} items @param {(item: T) => K} keyOf @returns {Map<K, T[]>} */
export function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (groups.has(key)) groups.get(key).push(item);
    else groups.set(key, [item]);
  }
  return groups;
}

/** A new edit gives a refused change a new try. @param {PendingEdit[]} edits @returns {PendingStatus} */
export function statusOf(edits) {
  const { refusal } = edits[edits.length - 1];
  return refusal ? { state: "refused", refusal } : { state: "waiting" };
}

/** Returns the edits of the same entity, the oldest first. @param {Table} queue @param {Edit} edit @returns {Promise<PendingEdit[]>} */
export async function entityEdits(queue, edit) {
  // All members of a set have the same key.
  return (await editsOf(queue, edit)).filter((other) => entityOf(other) === entityOf(edit));
}

/** Splits the edits of a request into groups and single edits. @param {PendingEdit[]} edits */
export const unitsOf = (edits) => [...groupBy(edits, ({ group, id }) => group ?? id).values()];

/**
 * Returns the first unit, and as many more as fit.
 * @param {PendingEdit[][]} units
 * @param {number} maxBytes
 */
export function fitting(units, maxBytes, maxCount = MAX_EDITS) {
  const edits = [];
  let bytes = 0;
  for (const unit of units) {
    bytes += requestBytes(unit);
    if (edits.length && (bytes > maxBytes || edits.length + unit.length > maxCount)) break;
    edits.push(...unit);
  }
  return edits;
}

/** Splits a change wherever that splits no group. @param {PendingEdit[]} change */
export function stepsOf(change) {
  const ends = new Map(change.map(({ group, seq }) => [group, seq]));
  /** @type {PendingEdit[][]} */
  const steps = [];
  let end = 0;
  for (const edit of change) {
    if (edit.seq > end) steps.push([]);
    steps[steps.length - 1].push(edit);
    if (edit.group) end = Math.max(end, Number(ends.get(edit.group)));
  }
  return steps;
}

/**
 * Reads enough due edits for a request. The reads begin small, because edits can be large.
 * @param {Table} queue
 * @param {number} maxBytes
 * @returns {Promise<PendingEdit[]>}
 */
export async function readDue(queue, maxBytes) {
  for (let limit = 2; ; limit = Math.min(limit * 8, MAX_EDITS)) {
    const edits = await queue.list(DUE, limit);
    if (edits.length < limit || limit === MAX_EDITS || requestBytes(edits) > maxBytes) return edits;
  }
}

/**
 * Returns the whole changes to which `edits` belong.
 * @param {Table} queue
 * @param {PendingEdit[]} edits
 */
export async function readChanges(queue, edits) {
  const all = new Map(edits.map((edit) => [edit.seq, edit]));
  const isComplete = (await queue.keys({}, all.size + 1)).length === all.size;
  const visited = new Set();
  const isNew = (/** @type {string} */ link) => !visited.has(link) && visited.add(link);
  for (let found = isComplete ? [] : edits; found.length; ) {
    const reads = found.flatMap((edit) => [
      !isCount(edit) && isNew(`${edit.collection} ${edit.key}`) ? editsOf(queue, edit) : [],
      edit.group && isNew(edit.group) ? queue.list(indexRange("group", edit.group)) : [],
    ]);
    found = (await Promise.all(reads)).flat();
    for (const edit of found) all.set(edit.seq, edit);
  }
  const seqs = new Set(edits.map(({ seq }) => seq));
  return changesOf([...all.values()].sort(bySeq)).filter((change) =>
    change.some(({ seq }) => seqs.has(seq)),
  );
}

/** Splits edits into changes, with a union-find over records and groups. @param {PendingEdit[]} edits */
export function changesOf(edits) {
  /** @type {Map<string, string>} */
  const parents = new Map();
  const rootOf = (/** @type {string} */ link) => {
    let root = link;
    for (let parent = parents.get(root); parent; parent = parents.get(root)) root = parent;
    if (root !== link) parents.set(link, root);
    return root;
  };
  for (const edit of edits) {
    const [record, group] = [orderKey(edit), edit.group ?? orderKey(edit)].map(rootOf);
    if (record !== group) parents.set(group, record);
  }
  return [...groupBy(edits, (edit) => rootOf(orderKey(edit))).values()];
}
