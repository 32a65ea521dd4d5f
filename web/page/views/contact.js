// One contact: its data, its conflicts and its history.
import { copy, edit, grapevine, mayWrite, readContact } from "../data.js";
import { t } from "../texts.js";
import { Ago, ask, Empty, Failure, go, html, link, notify, useAction, useData } from "../ui.js";
import { useEffect, useState } from "../vendor/hooks.js";
import { ContactConflicts, Value } from "./conflicts.js";
import { ContactForm } from "./contact_form.js";
import { initials } from "./contacts.js";

/** @typedef {import("../../client/client.js").Contact} Contact */

/** @param {{ id: string, part: string }} properties */
export function ContactView({ id, part }) {
  // The form must stay if somebody deletes the contact meanwhile.
  const isLive = part !== "edit";
  const { data, error, isLoaded, reload } = useData(() => readContact(id), [id, isLive], { isLive });
  const { run, error: failure } = useAction();
  if (!isLoaded) return null;
  if (error && !data) return html`<${Failure} error=${error} />`;
  if (!data) {
    const restore = () => grapevine.contacts.restore(id).then(reload);
    return html`<${Empty} title=${t.contacts.gone} help=${t.contacts.goneHelp}>
      ${mayWrite && html`<button type="button" onClick=${() => run(restore)}>${t.contacts.restore}</button>`}
      <${Failure} error=${failure} />
    </${Empty}>`;
  }
  const { contact, isWaiting } = data;
  if (part === "edit") return html`<${ContactForm} contact=${contact} />`;
  const remove = async () => {
    if (!(await ask(t.contacts.confirmDelete(contact.name), { help: t.contacts.confirmDeleteHelp, yes: t.common.delete })))
      return;
    go("contacts");
    await edit({ collection: "contacts", key: id, op: "remove" }, contact);
    const undo = () => grapevine.contacts.restore(id).then(() => go("contacts", "id", id));
    notify(t.contacts.deleted(contact.name), copy?.state.isOnline ? { label: t.common.undo, act: undo } : undefined);
  };
  const tab = (/** @type {string} */ name, /** @type {string} */ text) =>
    html`<a href=${link("contacts", "id", id, ...(name ? [name] : []))} aria-current=${part === name ? "page" : undefined}
      >${text}</a
    >`;
  return html`<article class="contact">
    <header class="contact-head">
      <${Photo} contact=${contact} changed=${reload} />
      <div class="grow">
        <h2>${contact.name}</h2>
        <p>${[contact.title, contact.organization].filter(Boolean).join(" · ")}</p>
      </div>
      ${
        mayWrite &&
        html`<div class="actions">
          <a class="button" href=${link("contacts", "id", id, "edit")}>${t.common.edit}</a>
          <button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>
        </div>`
      }
    </header>
    <${Failure} error=${failure} />
    ${isWaiting && html`<p class="note">${t.contacts.waits}</p>`}
    ${contact.revived && html`<p class="note">${t.contacts.revived}</p>`}
    ${contact.conflicts > 0 && html`<${ContactConflicts} id=${id} changed=${reload} />`}
    <nav class="tabs" aria-label=${contact.name}>${tab("", t.contacts.details)} ${tab("history", t.contacts.history)}</nav>
    ${part === "history" ? html`<${History} id=${id} />` : html`<${Details} contact=${contact} />`}
  </article>`;
}

/** @param {{ contact: Contact }} properties */
function Details({ contact }) {
  const names = contact.name_parts ?? {};
  const parts = /** @type {const} */ (["prefix", "given", "additional", "family", "suffix"]).filter((part) => names[part]);
  const line = (/** @type {string} */ label, /** @type {any} */ value) =>
    value &&
    html`<div class="field">
      <dt>${label}</dt>
      <dd>${value}</dd>
    </div>`;
  return html`<dl class="fields">
    ${contact.phones.map(({ label, number, e164 }) => line(label || t.fields.phones, html`<a href=${`tel:${e164 ?? number}`}>${number}</a>`))}
    ${contact.emails.map(({ label, address }) => line(label || t.fields.emails, html`<a href=${`mailto:${address}`}>${address}</a>`))}
    ${contact.urls.map(({ label, url }) => line(label || t.fields.urls, html`<${WebLink} url=${url} />`))}
    ${contact.addresses.map((address) => line(address.label || t.fields.addresses, lines(address)))}
    ${line(t.fields.address, contact.address)} ${line(t.fields.nickname, contact.nickname)}
    ${line(t.fields.birthday, contact.birthday)}
    ${line(
      t.fields.groups,
      contact.groups.length > 0 &&
        contact.groups.map((group) => html`<a class="chip" href=${link("contacts", "group", group)}>${group}</a> `),
    )}
    ${line(t.fields.note, contact.note && html`<span class="note-text">${contact.note}</span>`)}
    ${line(t.fields.name_parts, parts.length > 0 && parts.map((part) => `${t.fields[part]}: ${names[part]}`).join(", "))}
    ${line(t.contacts.kept, contact.vcard.length > 0 && html`<span class="muted">${[...new Set(contact.vcard)].join(", ")}</span>`)}
    ${line(t.contacts.updated, html`<span class="muted"><${Ago} at=${contact.updated_at} /></span>`)}
  </dl>`;
}

/** The postal address in lines. @param {import("../../client/client.js").Address} address */
function lines({ extended, street, po_box, postal_code, locality, region, country }) {
  const town = [postal_code, locality].filter(Boolean).join(" ");
  return html`<span class="note-text">${[extended, street, po_box, town, region, country].filter(Boolean).join("\n")}</span>`;
}

/** Links only to what is a web address: another one could run a script. @param {{ url: string }} properties */
export function WebLink({ url }) {
  const isWeb = /^https?:\/\//i.test(url);
  return isWeb ? html`<a href=${url} target="_blank" rel="noopener noreferrer">${url}</a>` : html`<span>${url}</span>`;
}

/** The longest side of a photo that is sent, in pixels. */
const PHOTO_PX = 480;

/** @param {{ contact: Contact, changed: () => void }} properties */
function Photo({ contact, changed }) {
  const { id, name, photo } = contact;
  const [source, setSource] = useState("");
  const { run, isRunning, error } = useAction();
  useEffect(() => {
    let isCurrent = true;
    let address = "";
    const show = (/** @type {Blob} */ image) => {
      if (!isCurrent) return;
      address = URL.createObjectURL(image);
      setSource(address);
    };
    if (photo?.href) grapevine.contacts.photo(id).then(show, () => {});
    return () => {
      isCurrent = false;
      setSource("");
      URL.revokeObjectURL(address);
    };
  }, [id, photo?.href, photo?.bytes]);
  const choose = (/** @type {any} */ event) => {
    const [file] = event.target.files;
    if (file) run(async () => grapevine.contacts.setPhoto(id, await smaller(file)).then(changed));
  };
  return html`<div class="photo">
    <label class=${isRunning ? "busy" : ""} title=${mayWrite ? t.contacts.setPhoto : undefined}>
      ${source ? html`<img src=${source} alt=${t.contacts.photo} />` : html`<span class="avatar large" aria-hidden="true">${initials(name)}</span>`}
      ${mayWrite && html`<input type="file" accept="image/*" class="visually-hidden" aria-label=${t.contacts.setPhoto} onChange=${choose} />`}
    </label>
    ${
      photo &&
      mayWrite &&
      html`<button type="button" class="link" onClick=${() => run(() => grapevine.contacts.deletePhoto(id).then(changed))}>
        ${t.common.remove}
      </button>`
    }
    <${Failure} error=${error} />
  </div>`;
}

/** Scales a photo down, because a contact takes no large one. @param {File} file @returns {Promise<Blob>} */
async function smaller(file) {
  const image = await createImageBitmap(file);
  const scale = Math.min(1, PHOTO_PX / Math.max(image.width, image.height));
  const canvas = document.createElement("canvas");
  [canvas.width, canvas.height] = [Math.round(image.width * scale), Math.round(image.height * scale)];
  canvas.getContext("2d")?.drawImage(image, 0, 0, canvas.width, canvas.height);
  return new Promise((resolve, reject) =>
    canvas.toBlob((blob) => (blob ? resolve(blob) : reject(new Error(t.errors["too-large"]))), "image/jpeg", 0.85),
  );
}

/** @param {{ id: string }} properties */
function History({ id }) {
  const { data, error } = useData(() => grapevine.contacts.history(id), [id]);
  const { run, error: failure } = useAction();
  if (error) return html`<${Failure} error=${error} />`;
  if (!data) return null;
  if (data.items.length === 0) return html`<${Empty} title=${t.history.empty} help=${t.history.emptyHelp} />`;
  const undo = () => grapevine.contacts.undo(id).then(() => notify(t.history.undone));
  return html`<ol class="history">
      ${data.items.map(
        ({ at, node, change, fields }, index) =>
          html`<li>
            <p>
              <strong>${t.history[change]}</strong> <span class="muted"><${Ago} at=${at} /> ${node && t.history.on(node)}</span>
              ${index === 0 && mayWrite && html`<button type="button" class="link" onClick=${() => run(undo)}>${t.history.undo}</button>`}
            </p>
            ${fields.map(
              ({ field, before, after }) =>
                html`<p class="change">
                  <span class="muted">${t.fields[/** @type {keyof typeof t.fields} */ (field)] ?? field}</span>
                  <del><${Value} value=${before} /></del> <ins><${Value} value=${after} /></ins>
                </p>`,
            )}
          </li>`,
      )}
    </ol>
    <${Failure} error=${failure} />`;
}
