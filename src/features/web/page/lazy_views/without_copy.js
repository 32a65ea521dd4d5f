// The page without a copy: it writes nothing to the device, and an edit is saved only when a node has it.
//
// The device may still have unsent edits of this user. They stay in their database, the *outbox*, until a node has them.
import { findDatabase } from "../../../../../clients/javascript/src/copy/app/accounts.js";
import { openDatabase } from "../../../../../clients/javascript/src/copy/database.js";
import { checkEdit, editIds, requestForm } from "../../../../../clients/javascript/src/copy/edits.js";
import { isMerged } from "../../../../../clients/javascript/src/copy/queue.js";
import { partsOf } from "../../../../../clients/javascript/src/copy/sync/enqueue.js";
import { SyncedStore } from "../../../../../clients/javascript/src/copy/synced_store.js";
import { describeRefusal, grapevine, isCopyChosen, isUnreachable, scoped, storedToken } from "../data.js";
import { loadSync } from "../lazy.js";
import { t } from "../texts/views.js";

/** @import { Edit, PendingEdit, ReadValue, Refusal } from "../../../../../clients/javascript/src/client.js" */
/** @import { MergeResults } from "../../../../../clients/javascript/src/api.js" */

/** The ids are one series, so a second try of a save does not conflict with a first one whose response was lost. */
const newId = await editIds(/** @type {any} */ ({ get() {}, put() {} }));

/** Sends an edit to a node. Rejects unless the node has stored it. @param {Edit} edit @param {ReadValue} [seen] */
export async function sendEdit(edit, seen) {
  const now = new Date().toISOString();
  const parts = partsOf(checkEdit(edit), seen).map((part) => /** @type {PendingEdit} */ ({ ...part, id: newId(), at: now }));
  const edits = parts.map((part) => requestForm({ ...part, group: parts.length > 1 ? parts[0].id : undefined }));
  /** @type {Promise<MergeResults>} */
  const response = grapevine.request("POST", "/v1/merge", { json: { now, edits }, repeatable: true });
  const { results } = await response.catch((error) => {
    throw isUnreachable(error) ? new Error(t.offline.unconfirmed) : error;
  });
  const refused = results.find((result) => !isMerged(result));
  if (!refused) return;
  const { status, why = status, errors } = refused;
  const message = describeRefusal(/** @type {Refusal} */ ({ kind: status, reason: why }));
  // The form of a map shows the errors of a schema at their fields.
  throw Object.assign(new Error(message), errors?.length && { problem: { errors } });
}

/**
 * Deletes the copy of the user, and returns the outbox. It sends the unsent edits, and then stops.
 * @param {import("../../../../../clients/javascript/src/copy/app/accounts.js").Identity} identity
 */
export async function openOutbox(identity) {
  const { token } = grapevine;
  // A browser that allows no databases may still have stored the token.
  const name = await findDatabase(scoped("grapevine"), token, identity).catch(() => undefined);
  if (isCopyInUse(token)) return undefined;
  if (!name) return void removeToken();
  // Without collections, a store downloads nothing.
  const open = async () => new SyncedStore(grapevine, await openDatabase(name), { collections: [], loadSync });
  // A store stops for good when it is cleared, so the outbox is a second one.
  const old = await open();
  await old.clear();
  old.close();
  // After a reload, the sign-in form counts the edits in this database.
  localStorage.setItem(scoped("database"), name);
  const outbox = await open();
  outbox.addEventListener("state", () => removeSent(outbox, token).catch(() => {}));
  await outbox.start();
  return outbox;
}

/** True if another tab has stored a token meanwhile. Its copy may be in the same database. @param {string} token */
function isCopyInUse(token) {
  return Boolean(storedToken()) && (storedToken() !== token || isCopyChosen(token));
}

/** Removes from the device what no unsent edit needs any more. @param {SyncedStore} outbox @param {string} token */
async function removeSent(outbox, token) {
  if (outbox.state.waiting || outbox.signal.aborted || isCopyInUse(token)) return;
  // A stored token stays while edits wait, so that a reload does not hold them up. A refused edit can stay for weeks.
  removeToken();
  // The sent edits have left rows. Unlike deleting the database, this cannot lose an edit that another tab has just stored.
  if (!outbox.state.refused && !outbox.state.setAside) await outbox.clear();
}

function removeToken() {
  if (storedToken()) localStorage.setItem(scoped("signedOut"), "missing");
  for (const key of ["token", "rights", "failover"]) localStorage.removeItem(scoped(key));
}
