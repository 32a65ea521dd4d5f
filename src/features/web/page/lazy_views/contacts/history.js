// The history of a contact: what changed, when, and by whom.
import { path } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { Ago, Empty, Failure, html, notify, useAction, useData } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";
import { Value } from "./conflicts.js";

/** @import { ContactChange } from "../../../../../../clients/javascript/src/api.js" */

/** A change has no id. @param {ContactChange} [change] */
const keyOf = (change) => JSON.stringify([change?.at, change?.replica, change?.fields]);

/**
 * A node undoes its newest change, which may be a colleague's, or an undo. So this rejects unless that is the one on the screen.
 * @param {string} id
 * @param {ContactChange} change
 */
async function undoChange(id, change) {
  /** @type {Response} */
  const { headers } = await grapevine.request("GET", path("contacts", id), { isRaw: true });
  const { items } = await grapevine.contacts.history(id);
  if (keyOf(items[0]) !== keyOf(change)) throw new Error(t.history.outdated);
  // A proxy that compresses makes the tag weak.
  const condition = { "If-Match": String(headers.get("ETag")).replace(/^W\//, "") };
  await grapevine.request("POST", path("contacts", id, "undo"), { headers: condition }).catch((error) => {
    throw error.status === 412 ? new Error(t.history.outdated) : error;
  });
}

/** @param {{ id: string }} properties */
export default function History({ id }) {
  const { data, error, reload } = useData(() => grapevine.contacts.history(id), [id]);
  const { run, isRunning, error: failure } = useAction();
  const [undoneKey, setUndoneKey] = useState("");
  if (error) return html`<${Failure} error=${error} />`;
  if (!data) return null;
  if (data.items.length === 0) return html`<${Empty} title=${t.history.empty} help=${t.history.emptyHelp} />`;
  const [newest, previous] = data.items;
  const isRedo = keyOf(previous) === undoneKey;
  const undo = async () => {
    await undoChange(id, newest).finally(reload);
    setUndoneKey(isRedo ? "" : keyOf(newest));
    notify(isRedo ? t.history.redone : t.history.undone);
  };
  // With the key, the next button is another element, so a second Enter does not press it.
  const button = html`<button key=${keyOf(newest)} type="button" class="link" disabled=${isRunning || keyOf(newest) === undoneKey} onClick=${() => run(undo)}>
    ${isRedo ? t.history.redo : t.history.undo}
  </button>`;
  return html`<${Failure} error=${failure} />
    <ol class="history">
      ${data.items.map(
        ({ at, node, author, change, fields }, index) =>
          html`<li>
            <p>
              <strong>${t.history[change]}</strong> <span class="muted"><${Ago} at=${at} /> ${t.history.by(author, node)}</span>
              ${index === 0 && mayWrite && button}
            </p>
            ${change === "edited" && html`<${Changes} fields=${fields} />`}
          </li>`,
      )}
    </ol>`;
}

/** The lines of a vCard mean nothing to most people, so they are one entry. @param {{ fields: import("../../../../../../clients/javascript/src/client.js").FieldChange[] }} properties */
function Changes({ fields }) {
  const named = fields.filter(({ field }) => field !== "vcard");
  return html`${named.map(
    ({ field, before, after }) =>
      html`<p class="change">
        <span class="muted">${t.fields[/** @type {keyof typeof t.fields} */ (field)] ?? field}</span>
        ${before !== null && html`<del><${Value} field=${field} value=${before} /></del>`}
        ${after !== null && html`<ins><${Value} field=${field} value=${after} /></ins>`}
      </p>`,
  )}
  ${named.length === 0 && html`<p class="muted">${t.fields.vcard}</p>`}`;
}
