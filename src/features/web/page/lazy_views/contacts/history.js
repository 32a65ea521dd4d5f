// The history of a contact: what changed, when, and by whom.
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { Ago, Empty, Failure, html, notify, useAction, useData } from "../../ui.js";
import { Value } from "./conflicts.js";

/** @param {{ id: string }} properties */
export default function History({ id }) {
  const { data, error } = useData(() => grapevine.contacts.history(id), [id]);
  const { run, error: failure } = useAction();
  if (error) return html`<${Failure} error=${error} />`;
  if (!data) return null;
  if (data.items.length === 0) return html`<${Empty} title=${t.history.empty} help=${t.history.emptyHelp} />`;
  const undo = () => grapevine.contacts.undo(id).then(() => notify(t.history.undone));
  return html`<ol class="history">
      ${data.items.map(
        ({ at, node, author, change, fields }, index) =>
          html`<li>
            <p>
              <strong>${t.history[change]}</strong> <span class="muted"><${Ago} at=${at} /> ${t.history.by(author, node)}</span>
              ${index === 0 && mayWrite && html`<button type="button" class="link" onClick=${() => run(undo)}>${t.history.undo}</button>`}
            </p>
            ${change === "edited" && html`<${Changes} fields=${fields} />`}
          </li>`,
      )}
    </ol>
    <${Failure} error=${failure} />`;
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
