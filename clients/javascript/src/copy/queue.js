// The queue has the *edits* that no node has stored yet. Those of one record are its *change*.
// The edits of one call of `copy.batch` have the same id in `batch`.

import { editsOf, entityOf } from "./database.js";

/** @import { EditQueue, Meta } from "./database.js" */
/** @import { Edit, PendingChange, PendingEdit, PendingStatus, Refusal, SetAside } from "../types.js" */

/** Maximum number of edits in a request, and so in a batch. */
export const MAX_EDITS = 1_000;
/** Merged edits are retained for this time. */
const MAX_RECENT_MS = 86_400_000;
const SET_ASIDE_REASONS = {
  deleted: "somebody has deleted the record",
  missing: "the nodes lack this record or its deletion, or have an older record",
  draft: "the form was not saved",
};

/** @param {Edit} edit */
export const isCount = ({ collection }) => collection === "counters";

/** @param {{ status: string }} result */
export const isMerged = ({ status }) => status === "applied" || status === "already_there";

/** An edit that is still `sent` has got no response. @param {PendingEdit} edit */
export const withDoubt = (edit) => ({
  ...edit,
  mayHaveArrived: edit.mayHaveArrived || edit.state === "sent",
});

/** True if a later edit in the same request can end the refusal. @param {Refusal} refusal */
export const judgesResult = ({ kind, errors }) => kind === "over_quota" || errors.length > 0;

/**
 * Is equal for the edits of one change. Counts add up in any order, so each is its own. So is the
 * role of a member of a folder, because a revocation must not wait for another edit of the guard.
 * @param {PendingEdit} edit
 */
export function changeKey(edit) {
  if (isCount(edit)) return edit.id;
  return edit.members ? `members ${JSON.stringify([edit.key, edit.members])}` : entityOf(edit);
}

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

/** Returns the edits of the same entity, the oldest first. @param {EditQueue} queue @param {Edit} edit @returns {Promise<PendingEdit[]>} */
export async function entityEdits(queue, edit) {
  // All members of a set have the same key.
  return (await editsOf(queue, edit)).filter((other) => entityOf(other) === entityOf(edit));
}

/** @param {PendingEdit[]} queued @returns {PendingChange[]} */
export function changesOf(queued) {
  return [...groupBy(queued, changeKey).values()].map((edits) => {
    const [{ collection, key }] = edits;
    return { collection, key, ...statusOf(edits), edits };
  });
}

/** Returns the changes in the table `setAside`. @param {SetAside[]} rows @returns {PendingChange[]} */
export function setAsideChanges(rows) {
  const changes = groupBy(rows, ({ seq, edit }) => (edit.heldBy ? changeKey(edit) : seq));
  return [...changes.values()].map((change) => {
    const [{ edit, isDraft, isDeleted }] = change;
    const { collection, key, mayHaveArrived = false } = edit;
    const kind = isDeleted ? "deleted" : isDraft ? "draft" : "missing";
    /** @type {Refusal} */
    const own = { kind, reason: SET_ASIDE_REASONS[kind], key, errors: [], mayHaveArrived };
    const edits = change.map(({ seq, edit }) => ({ ...edit, seq }));
    return { collection, key, state: "set_aside", refusal: edit.refusal ?? own, edits };
  });
}

/** Returns the last merged edits, the oldest first. @param {Meta} meta */
export async function readRecent(meta) {
  const oldestMs = Date.now() - MAX_RECENT_MS;
  return ((await meta.get("recent")) ?? []).filter(({ mergedMs = 0 }) => mergedMs > oldestMs);
}

/** Returns the last merged edits that no download has followed. @param {Meta} meta */
export async function readUnconfirmed(meta) {
  const [recent, downloaded] = await Promise.all([readRecent(meta), meta.get("downloaded")]);
  return recent.slice(recent.findIndex(({ id }) => id === downloaded) + 1);
}
