// Sends an edit straight to a node, for an application that must store nothing on the device.

import { checkEdit, nextEditId, requestForm } from "../edits.js";
import { isMerged } from "../queue.js";
import { partsOf } from "../sync/enqueue.js";

/** @import { MergeResults } from "../../api.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { Edit, PendingEdit, ReadValue, Refusal } from "../../types.js" */

/**
 * The ids of a client are one series, so a second try of a save does not conflict with a first one
 * whose response was lost.
 * @type {WeakMap<Grapevine, string>}
 */
const lastIds = new WeakMap();

/**
 * Lets a node merge an edit as it merges those of a copy. Returns the refusal if there is one, and
 * rejects if no node responds.
 * @param {Grapevine} client
 * @param {Edit} edit
 * @param {ReadValue} [read] The entity as the person saw it.
 * @returns {Promise<Refusal | undefined>}
 */
export async function sendEdit(client, edit, read) {
  const now = new Date().toISOString();
  const parts = partsOf(checkEdit(edit), read).map((part) => {
    const id = nextEditId(lastIds.get(client));
    lastIds.set(client, id);
    return /** @type {PendingEdit} */ ({ ...part, id, at: now });
  });
  const group = parts.length > 1 ? parts[0].id : undefined;
  const json = { now, edits: parts.map((part) => requestForm({ ...part, group })) };
  /** @type {MergeResults} */
  const { results } = await client.request("POST", "/v1/merge", { json, repeatable: true });
  const refused = results.find((result) => !isMerged(result));
  if (!refused) return undefined;
  const { status, why = status, errors } = refused;
  return /** @type {Refusal} */ ({ kind: status, reason: why, errors });
}
