// Adds one unit to the queue: an edit, or a group.

import { editsOf, entityOf, rowKey } from "./database.js";
import { checkEdit, isRefused, nextEditId } from "./edits.js";
import { joinedCount, needsValue, prepareEdit } from "./prepare.js";
import { jsonBytes, unitRange } from "./queue.js";

/** @import { Table } from "./database.js" */
/** @import { Basis } from "./prepare.js" */
/** @import { Edit, Outcome, PendingEdit } from "../types.js" */

/**
 * @typedef {object} NewEdit
 * @property {Edit} edit It has passed `checkEdit`.
 * @property {Basis} basis
 * @property {Partial<PendingEdit>} [original] The parts that a resent edit retains.
 */
/**
 * @typedef {object} EnqueueOptions
 * @property {(edit: Edit) => boolean} isCopied
 * @property {(edit: Edit) => boolean} isFiltered True if the copy may lack a record that exists.
 * @property {boolean} keepsRead
 * @property {number} [maxEditBytes]
 * @property {number} [replaces] The `seq` of an outcome to send again.
 * @property {boolean} [isDraft]
 */

/** The default of a node's `max_body_bytes`. */
const MAX_EDIT_BYTES = 8 * 1_024 * 1_024;
/** A request adds up to this many bytes to each edit: `group`, `follows`, and a newer version. */
const OVERHEAD_BYTES = 300;

/**
 * Returns the edits that it has stored, and whether the queue has simply grown by them.
 * @param {Record<string, Table>} tables
 * @param {NewEdit[]} given With `replaces`: the corrected edit, or none.
 * @param {EnqueueOptions} options
 */
export async function enqueue(tables, given, options) {
  const { edits: queue, outcomes } = tables;
  const { replaces, isDraft, maxEditBytes = MAX_EDIT_BYTES } = options;
  const old = replaces === undefined ? [] : await takeOutcomes(outcomes, replaces);
  const resent = old.map(({ seq, status, edit }) => {
    // The person has not seen what others wrote since, so that must not be replaced silently.
    const { version, base, creates } = edit;
    const original = status === "gone" ? {} : { version, base, creates };
    return (seq === replaces && given[0]) || { edit: checkEdit(edit), basis: {}, original };
  });
  const edits = await prepareAll(tables, old.length ? resent : given, options);
  const size = edits.length;
  const bytes = jsonBytes(edits) + size * OVERHEAD_BYTES;
  if (bytes > maxEditBytes && !isDraft)
    throw new RangeError(
      `this edit or batch has ${bytes} bytes, and a node accepts ${maxEditBytes}: use a file for large data`,
    );
  const joined = size === 1 ? await joinedCount(queue, edits[0]) : undefined;
  for (const [index, edit] of edits.entries()) {
    if (isDraft) outcomes.put({ edit, status: "draft" });
    else
      queue.put({ ...edit, ...(size > 1 ? { group: { id: edits[0].id, index, size } } : joined) });
  }
  return { edits, isAppended: !old.length && !isDraft && !joined };
}

/**
 * Deletes and returns an outcome, or all outcomes of its group if a node has refused that.
 * @param {Table} outcomes
 * @param {number} seq
 * @returns {Promise<Outcome[]>}
 */
export async function takeOutcomes(outcomes, seq) {
  const outcome = await outcomes.get(seq);
  const range = unitRange(seq, outcome && isRefused(outcome) ? outcome.edit : undefined);
  const unit = await outcomes.list(range);
  outcomes.clear(range);
  return unit;
}

/**
 * Each wait for the database takes time, so only the edits of one entity wait for each other.
 * @param {Record<string, Table>} tables
 * @param {NewEdit[]} given
 * @param {EnqueueOptions} options
 */
async function prepareAll({ entities, edits: queue, meta }, given, options) {
  const { isCopied, isFiltered, keepsRead } = options;
  const hasWaiting = given.length === 1 || (await queue.lastKey());
  const [lastId, rows, queued] = await Promise.all([
    meta.get("lastEdit"),
    Promise.all(given.map(({ edit }) => entities.get([edit.collection, rowKey(edit)]))),
    Promise.all(
      given.map(({ edit }) =>
        hasWaiting && needsValue(edit) ? editsOf(queue, [edit.collection, edit.key]) : [],
      ),
    ),
  ]);
  const reads = new Map();
  /** @type {Table["get"]} */
  const readOnce = (key) => reads.get(key) ?? reads.set(key, meta.get(key)).get(key);
  const tables = { entities, meta: { ...meta, get: readOnce } };
  /** @type {Map<string, Promise<PendingEdit[]>>} */
  const earlierEdits = new Map();
  let lastNewId = lastId;
  const results = given.map(({ edit, basis, original }, index) => {
    lastNewId = nextEditId(lastNewId);
    const context = {
      id: lastNewId,
      lastId,
      isCopied: isCopied(edit),
      isFiltered: isFiltered(edit),
      keepsRead,
      stored: rows[index],
    };
    const earlier = earlierEdits.get(entityOf(edit)) ?? Promise.resolve([]);
    const readWaiting = async () => [...queued[index], ...(await earlier)];
    const result = prepareEdit(tables, edit, basis, { ...context, readWaiting }).then((prepared) =>
      prepared ? [/** @type {PendingEdit} */ ({ ...prepared, ...original })] : [],
    );
    earlierEdits.set(
      entityOf(edit),
      Promise.all([earlier, result.catch(() => [])]).then((lists) => lists.flat()),
    );
    return result;
  });
  meta.put(lastNewId, "lastEdit");
  // No read may outlive the transaction.
  await Promise.allSettled(results);
  return (await Promise.all(results)).flat();
}
