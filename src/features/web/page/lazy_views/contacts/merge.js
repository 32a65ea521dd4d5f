// Merges contacts into one, after a preview of the result.
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { Failure, go, html, link, notify, useAction, useData } from "../../ui.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { Avatar } from "../../views/avatar.js";
import { useCurrent } from "../use_current.js";
import { Value } from "./conflicts.js";
import { Details, occupation } from "./contact_details.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Contact} Contact */

/** The fields of which a contact has one value. A merge keeps all notes. */
const SINGLE = /** @type {const} */ (["name", "nickname", "organization", "department", "title", "birthday", "address"]);

/** @param {{ route: string[] }} properties The route has the ids of the contacts. */
export default function Merge({ route: [, ...ids] }) {
  const [chosen, choose] = useState("");
  const id = ids.includes(chosen) ? chosen : ids[0];
  const others = ids.filter((other) => other !== id);
  const { run, isRunning, error: failure } = useAction();
  const isOpen = useCurrent(true);
  const read = () => Promise.all([grapevine.contacts.previewMerge(id, others), ...ids.map((id) => grapevine.contacts.get(id))]);
  // A merge deletes the others. So they are not read again, also if this view stays for a moment after it.
  const hasMergeBegun = useRef(false);
  const { data, error } = useData(async () => (hasMergeBegun.current ? undefined : read()), [id, ids.join(), isRunning]);
  if (!data) return html`<h2>${t.merge.title}</h2><${Failure} error=${failure ?? error} />`;
  const [preview, ...contacts] = data;
  const undo = async () => {
    for (const other of others.toReversed()) await grapevine.contacts.unmerge(id, other);
    notify(t.merge.undone);
  };
  const merge = async () => {
    hasMergeBegun.current = true;
    try {
      for (const other of others) await grapevine.contacts.merge(id, other);
    } catch (error) {
      await undo().catch(() => {});
      hasMergeBegun.current = false;
      throw error;
    }
    notify(t.merge.merged(preview.name), { label: t.common.undo, act: undo });
    if (isOpen.current) go("contacts", "id", id);
  };
  const dropped = contacts.flatMap((contact) => droppedValues(contact, preview));
  const owner = contacts.find((contact) => contact.id === preview.id && contact.photo) ?? contacts.find(({ photo }) => photo);
  return html`<h2>${t.merge.title}</h2>
    <fieldset class="candidates">
      <legend>${t.merge.help}</legend>
      ${contacts.map(
        (contact) => html`<label class="person">
          <input type="radio" name="kept" checked=${contact.id === id} onChange=${() => choose(contact.id)} />
          <${Avatar} contact=${contact} />
          <span class="row-text">
            <span class="row-name">${contact.name}</span>
            <span class="row-more">${[occupation(contact), contact.emails[0]?.address, contact.phones[0]?.number].filter(Boolean).join(" · ")}</span>
          </span>
        </label>`,
      )}
    </fieldset>
    ${
      dropped.length + contacts.filter(({ photo }) => photo).slice(1).length > 0 &&
      html`<section class="note" aria-label=${t.merge.dropped}>
        <h3>${t.merge.dropped}</h3>
        ${dropped.map(({ field, value }) => html`<p class="change"><span class="muted">${t.fields[field]}</span> <${Value} field=${field} value=${value} /></p>`)}
        ${contacts.map((contact) => contact.photo && contact !== owner && html`<p class="change"><span class="muted">${t.fields.photo}</span> ${contact.name}</p>`)}
      </section>`
    }
    <h3>${t.merge.preview}</h3>
    <section class="card preview" aria-label=${t.merge.preview}>
      <p class="person">
        <${Avatar} contact=${{ ...(owner ?? preview), name: preview.name }} />
        <span class="row-text"><span class="row-name">${preview.name}</span><span class="row-more">${occupation(preview)}</span></span>
      </p>
      <${Details} contact=${preview} />
    </section>
    <${Failure} error=${failure ?? error} />
    <div class="actions sticky">
      ${mayWrite && html`<button type="button" class="main" disabled=${isRunning || preview.id !== id} onClick=${() => run(merge)}>${t.merge.merge}</button>`}
      <a class="button" href=${link("contacts", "duplicates")}>${t.common.cancel}</a>
    </div>`;
}

/** Returns the values of `contact` that the merged contact does not have. @param {Contact} contact @param {Contact} merged */
function droppedValues(contact, merged) {
  return SINGLE.filter((field) => contact[field] && contact[field] !== merged[field]).map((field) => ({
    field,
    value: contact[field],
  }));
}
