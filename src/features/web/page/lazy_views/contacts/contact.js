// One contact: its data, its conflicts and its history.
import { copy, edit, grapevine, mayWrite, pendingChange, readContact } from "../../data.js";
import { lazy } from "../../lazy.js";
import { t } from "../../texts/views.js";
import { Ago, ask, deleteOpenItem, describe, Empty, Failure, go, html, link, notify, useAction, useData } from "../../ui.js";
import { Pending } from "../pending.js";
import { ContactConflicts } from "./conflicts.js";
import { Details, occupation } from "./contact_details.js";
import { draftOf } from "./contact_draft.js";
import { Photo } from "./contact_photo.js";
import { readFieldError } from "./field_error.js";

const ContactForm = lazy("contacts/contact_form");
const History = lazy("contacts/history");

/** @param {{ id: string, part: string, back: string }} properties `back` is the link to the list. */
export default function ContactView({ id, part, back }) {
  // The form must stay if somebody deletes the contact meanwhile.
  const isLive = part !== "edit";
  const { data, error, isLoaded, reload } = useData(() => readContact(id), [id, isLive], { isLive });
  const { run, isRunning, error: failure } = useAction();
  if (!isLoaded) return null;
  if (error && !data) return html`<${Failure} error=${error} />`;
  if (!data) {
    const restore = () => grapevine.contacts.restore(id).then(reload);
    return html`<${Empty} title=${t.contacts.gone} help=${t.contacts.goneHelp}>
      ${mayWrite && html`<button type="button" onClick=${() => run(restore)}>${t.contacts.restore}</button>`}
      <${Failure} error=${failure} />
    </${Empty}>`;
  }
  const { contact, change } = data;
  if (part === "edit") return html`<${ContactForm} contact=${contact} refusal=${change?.refusal} />`;
  const remove = async () => {
    if (!(await ask(t.contacts.confirmDelete(contact.name), { help: t.contacts.confirmDeleteHelp, yes: t.common.delete })))
      return;
    location.hash = back;
    try {
      await deleteOpenItem(() => edit({ collection: "contacts", key: id, op: "delete" }, contact));
    } catch (error) {
      // This view has closed, so it cannot show the error.
      return notify(describe(error));
    }
    if ((await pendingChange("contacts", id))?.refusal) return go("contacts", "id", id);
    const undo = () => grapevine.contacts.restore(id).then(() => go("contacts", "id", id));
    notify(t.contacts.deleted(contact.name), copy?.state.isOnline !== false ? { label: t.common.undo, act: undo } : undefined);
  };
  const wrongField = change?.refusal && readFieldError(change.refusal.reason, draftOf(contact));
  const tab = (/** @type {string} */ name, /** @type {string} */ text) =>
    html`<a href=${link("contacts", "id", id, ...(name ? [name] : []))} aria-current=${part === name ? "page" : undefined}
      >${text}</a
    >`;
  return html`<article class="contact">
    <header class="contact-head">
      <${Photo} contact=${contact} run=${run} isRunning=${isRunning} changed=${reload} />
      <div class="grow">
        <h2>${contact.name}</h2>
        <p>${occupation(contact)}</p>
      </div>
      ${
        mayWrite &&
        html`<div class="actions">
          <a class="button" href=${link("contacts", "id", id, "edit")}>${t.common.edit}</a>
          <button type="button" class="danger" aria-disabled=${isRunning} onClick=${() => run(remove)}>${t.common.delete}</button>
        </div>`
      }
    </header>
    <${Failure} error=${failure} />
    <${Pending} change=${change}>${wrongField && `${t.offline.rejected} ${wrongField.message}`}</${Pending}>
    ${contact.revived && html`<p class="note">${t.contacts.revived}</p>`}
    ${contact.conflicts > 0 && html`<${ContactConflicts} id=${id} changed=${reload} />`}
    <nav class="tabs" aria-label=${contact.name}>${tab("", t.contacts.details)} ${tab("history", t.contacts.history)}</nav>
    ${part === "history" ? html`<${History} id=${id} />` : html`<${Details} contact=${contact} /><p class="updated">${t.contacts.updated} <${Ago} at=${contact.updated_at} /></p>`}
  </article>`;
}
