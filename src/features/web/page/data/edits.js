// Writes through the copy, so that an edit outlasts a lost network. Without a copy, an edit is saved only when a node has it.
import { sleep } from "../../../../../clients/javascript/src/util.js";
import { t } from "../texts.js";
import { copy, keepsCopy, loadClient, openedCopy } from "./copy.js";
import { emitChange, grapevine, isUnreachable } from "./node.js";
import { pendingChange } from "./reads.js";
import { isOffline } from "./status.js";

/** @import { Edit, GrapevineError, LocalCopy, ReadValue, Refusal } from "../../../../../clients/javascript/src/client.js" */

/** The maximum wait of a form for the result of its edit. A later result is shown as a message. */
export const EDIT_WAIT_MS = 3_000;

/**
 * Edits a contact or a map. The edit is kept in this browser until a node has it. Waits a moment for that, and returns the
 * refusal if there is one. The change then stays on its record. Without a copy, it rejects unless a node has stored the edit.
 * @param {Edit} change
 * @param {ReadValue} [seen] The entity as the person saw it.
 */
export async function edit(change, seen) {
  if (!keepsCopy) return editWithoutCopy(change, seen);
  const opened = await openedCopy();
  if (!opened) throw new Error(t.errors.storage);
  await store(opened, change, seen);
  if (isOffline()) return undefined;
  await Promise.race([opened.sync().catch(() => {}), sleep(EDIT_WAIT_MS)]);
  return (await pendingChange(change.collection, change.key))?.refusal;
}

/** @param {LocalCopy} opened @param {Edit} change @param {ReadValue} [seen] */
function store(opened, change, seen) {
  return opened.edit(change, seen).catch((error) => {
    // The copy names the limit that an edit exceeds. The page hides the text of other exceptions.
    throw error instanceof RangeError ? new Error(error.message) : error;
  });
}

/** @param {Edit} change @param {ReadValue} [seen] @returns {Promise<undefined>} */
async function editWithoutCopy(change, seen) {
  const [{ sendEdit }, { t }] = await Promise.all([loadClient(), import("../texts/views.js")]);
  const refusal = await sendEdit(grapevine, change, seen).catch((error) => {
    throw isUnreachable(error) ? new Error(t.offline.unconfirmed) : error;
  });
  if (!refusal) return void emitChange();
  // The form of a map shows the errors of a schema at their fields.
  const { errors } = refusal;
  throw Object.assign(new Error(describeRefusal(refusal)), errors?.length && { problem: { errors } });
}

/** @param {Refusal} refusal */
export function describeRefusal({ kind, reason }) {
  if (kind === "deleted" || kind === "missing") return t.offline.set_aside;
  const hasText = kind === "lost" || kind === "gone" || kind === "too_old" || kind === "draft";
  return hasText ? t.offline[kind] : `${t.offline.rejected} ${reason}`;
}

/**
 * Does something on a node, or, if none can be reached, keeps the edit until then.
 * @param {() => Promise<unknown>} act
 * @param {Edit} edit
 */
export async function now(act, edit) {
  if (copy && isOffline()) return void (await store(copy, edit));
  try {
    await act();
  } catch (error) {
    // Only a count must not be repeated if the node may have it.
    const isCount = edit.collection === "counters" && /** @type {GrapevineError} */ (error).mayHaveHappened;
    const opened = isUnreachable(error) && !isCount && (await openedCopy());
    if (!opened) throw error;
    await store(opened, edit);
  }
}
