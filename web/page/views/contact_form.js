// The form for a new contact, and for an edit of one. An edit sends only what the person changed, so edits of others stay.
import { uuid } from "../../client/util.js";
import { edit } from "../data.js";
import { t } from "../texts.js";
import { Failure, go, html, IconButton, link, useAction } from "../ui.js";
import { useState } from "../vendor/hooks.js";

/** @typedef {import("../../client/client.js").Contact} Contact */

const TEXTS = /** @type {const} */ (["nickname", "organization", "title"]);
const PARTS = /** @type {const} */ (["prefix", "given", "additional", "family", "suffix"]);
const ADDRESS = /** @type {const} */ (["street", "postal_code", "locality", "region", "country"]);
const LISTS = /** @type {const} */ ([
  { list: "phones", value: "number", type: "tel", add: t.fields.addPhone },
  { list: "emails", value: "address", type: "email", add: t.fields.addEmail },
  { list: "urls", value: "url", type: "url", add: t.fields.addUrl },
]);

/** @param {{ contact?: Contact }} properties */
export function ContactForm({ contact: latest }) {
  // Somebody else may edit the contact meanwhile. What this person changed is derived from what the form began with.
  const [contact] = useState(latest);
  const [draft, setDraft] = useState(() => begin(contact));
  const { run, isRunning, error } = useAction();
  const set = (/** @type {Record<string, any>} */ changes) => setDraft((/** @type {any} */ old) => ({ ...old, ...changes }));
  const field = (/** @type {string} */ name, /** @type {any} */ options = {}) => {
    const label = t.fields[/** @type {keyof typeof t.fields} */ (name)];
    const change = (/** @type {any} */ event) => set({ [name]: event.target.value });
    return html`<label>${label}<input value=${draft[name]} onInput=${change} ...${options} /></label>`;
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(async () => {
      const key = contact?.id ?? uuid();
      if (contact) {
        const patch = difference(contact, draft);
        if (Object.keys(patch).length > 0) await edit({ collection: "contacts", key, op: "patch", patch }, contact);
      } else await edit({ collection: "contacts", key, op: "create", contact: whole(draft) });
      go("contacts", "id", key);
    });
  };
  const back = contact ? link("contacts", "id", contact.id) : link("contacts");
  return html`<form class="contact-form" onSubmit=${submit}>
    <h2>${contact?.name ?? t.contacts.add}</h2>
    ${field("name", { required: true, maxlength: 256, autofocus: true, autocomplete: "off" })}
    <div class="columns">${TEXTS.map((name) => field(name, { maxlength: 256 }))}</div>
    ${LISTS.map(({ list, value, type, add }) => html`<${Entries} ...${{ list, value, type, add, entries: draft[list], set }} />`)}
    <${Addresses} entries=${draft.addresses} set=${set} />
    <${Groups} groups=${draft.groups} set=${set} />
    <div class="columns">
      ${field("birthday", { placeholder: t.fields.birthdayHelp, title: t.fields.birthdayHelp, pattern: "([0-9]{4}|-)-[0-9]{2}-[0-9]{2}" })}
    </div>
    <label>
      ${t.fields.note}
      <textarea
        rows="4"
        maxlength="65536"
        value=${draft.note}
        onInput=${(/** @type {any} */ event) => set({ note: event.target.value })}
      ></textarea>
    </label>
    <details>
      <summary>${t.fields.name_parts}</summary>
      <div class="columns">${PARTS.map((name) => field(name, { maxlength: 256 }))}</div>
    </details>
    <${Failure} error=${error} />
    <div class="actions sticky">
      <button class="main" disabled=${isRunning}>${t.common.save}</button>
      <a class="button" href=${back}>${t.common.cancel}</a>
    </div>
  </form>`;
}

/** @param {any} properties */
function Entries({ list, value, type, add, entries, set }) {
  const name = t.fields[/** @type {keyof typeof t.fields} */ (list)];
  const change = (/** @type {number} */ index, /** @type {any} */ changes) =>
    set({
      [list]: entries.map((/** @type {any} */ entry, /** @type {number} */ at) =>
        at === index ? { ...entry, ...changes } : entry,
      ),
    });
  return html`<fieldset class="entries">
    <legend>${name}</legend>
    ${entries.map(
      (/** @type {any} */ entry, /** @type {number} */ index) =>
        html`<div class="entry" key=${entry.id}>
          <input
            class="entry-label"
            aria-label=${t.fields.label}
            placeholder=${t.fields.label}
            maxlength="64"
            value=${entry.label ?? ""}
            onInput=${(/** @type {any} */ event) => change(index, { label: event.target.value })}
          />
          <input
            aria-label=${name}
            inputmode=${type}
            value=${entry[value]}
            autofocus=${entry.isNew}
            onInput=${(/** @type {any} */ event) => change(index, { [value]: event.target.value })}
          />
          <${IconButton}
            icon="close"
            label=${t.common.remove}
            onClick=${() => set({ [list]: entries.filter((/** @type {any} */ other) => other !== entry) })}
          />
        </div>`,
    )}
    <button
      type="button"
      class="link"
      onClick=${() => set({ [list]: [...entries, { id: newId(), label: "", [value]: "", isNew: true }] })}
    >
      ${add}
    </button>
  </fieldset>`;
}

/** @param {any} properties */
function Addresses({ entries, set }) {
  const change = (/** @type {any} */ changed, /** @type {any} */ changes) =>
    set({ addresses: entries.map((/** @type {any} */ entry) => (entry === changed ? { ...entry, ...changes } : entry)) });
  return html`<fieldset class="entries">
    <legend>${t.fields.addresses}</legend>
    ${entries.map(
      (/** @type {any} */ entry) =>
        html`<div class="columns address" key=${entry.id}>
          ${ADDRESS.map(
            (part) =>
              html`<label>
                ${t.fields[part]}
                <input
                  maxlength="512"
                  value=${entry[part] ?? ""}
                  onInput=${(/** @type {any} */ event) => change(entry, { [part]: event.target.value })}
                />
              </label>`,
          )}
          <button
            type="button"
            class="link"
            onClick=${() => set({ addresses: entries.filter((/** @type {any} */ other) => other !== entry) })}
          >
            ${t.common.remove}
          </button>
        </div>`,
    )}
    <button type="button" class="link" onClick=${() => set({ addresses: [...entries, { id: newId() }] })}>
      ${t.fields.addAddress}
    </button>
  </fieldset>`;
}

/** @param {{ groups: string[], set: (changes: any) => void }} properties */
function Groups({ groups, set }) {
  const add = (/** @type {any} */ event) => {
    const name = event.target.value.trim();
    event.target.value = "";
    if (name) set({ groups: [...new Set([...groups, name])] });
  };
  const press = (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "Enter" && event.key !== ",") return;
    event.preventDefault();
    add(event);
  };
  return html`<fieldset class="entries">
    <legend>${t.fields.groups}</legend>
    <div class="chips">
      ${groups.map(
        (group) =>
          html`<span class="chip"
            >${group}<${IconButton}
              icon="close"
              label=${`${t.common.remove}: ${group}`}
              onClick=${() => set({ groups: groups.filter((other) => other !== group) })}
          /></span>`,
      )}
      <input aria-label=${t.fields.addGroup} placeholder=${t.fields.addGroup} maxlength="128" onKeyDown=${press} onBlur=${add} />
    </div>
  </fieldset>`;
}

const newId = () => uuid().slice(-8);

/** Returns what the form begins with. @param {Contact} [contact] @returns {Record<string, any>} */
function begin(contact) {
  const texts = ["name", "birthday", "note", ...TEXTS].map((name) => [name, contact?.[/** @type {"name"} */ (name)] ?? ""]);
  const parts = PARTS.map((name) => [name, contact?.name_parts?.[name] ?? ""]);
  const lists = Object.fromEntries(LISTS.map(({ list }) => [list, contact?.[list] ?? []]));
  const first = contact
    ? {}
    : { phones: [{ id: newId(), label: "", number: "" }], emails: [{ id: newId(), label: "", address: "" }] };
  return {
    ...Object.fromEntries([...texts, ...parts]),
    ...lists,
    addresses: contact?.addresses ?? [],
    groups: contact?.groups ?? [],
    ...first,
  };
}

/** Returns the parts of the name, or null if there are none. @param {Record<string, any>} draft */
function nameParts(draft) {
  const parts = PARTS.filter((name) => draft[name].trim()).map((name) => [name, draft[name].trim()]);
  return parts.length ? Object.fromEntries(parts) : null;
}

/** Returns the entries that are not empty, by id, as a node takes them. @param {Record<string, any>} draft */
function filled(draft) {
  const texts = LISTS.map(({ list, value }) => {
    const entries = draft[list].filter((/** @type {any} */ entry) => entry[value].trim());
    return [
      list,
      entries.map((/** @type {any} */ { id, label, ...entry }) => ({ id, label: label || null, [value]: entry[value].trim() })),
    ];
  });
  const isFilled = (/** @type {any} */ entry) =>
    Object.entries(entry).some(([name, value]) => value && !["id", "label"].includes(name));
  const addresses = draft.addresses.filter(isFilled).map((/** @type {any} */ entry) => {
    return Object.fromEntries(Object.entries(entry).map(([name, value]) => [name, value || null]));
  });
  return { ...Object.fromEntries(texts), addresses };
}

/** Returns the new contact. @param {Record<string, any>} draft @returns {Partial<Contact>} */
function whole(draft) {
  const texts = ["birthday", "note", ...TEXTS].map((name) => [name, draft[name].trim() || null]);
  return {
    name: draft.name.trim(),
    name_parts: nameParts(draft),
    ...Object.fromEntries(texts),
    groups: draft.groups,
    ...filled(draft),
  };
}

/** Returns what the person changed, as the patch of an edit. @param {Contact} contact @param {Record<string, any>} draft */
function difference(contact, draft) {
  /** @type {Record<string, any>} */
  const patch = {};
  const before = begin(contact);
  for (const name of ["name", "birthday", "note", ...TEXTS]) {
    if (draft[name] !== before[name]) patch[name] = draft[name].trim() || null;
  }
  if (PARTS.some((name) => draft[name] !== before[name])) patch.name_parts = nameParts(draft);
  // The old parts do not belong to a new name.
  else if (patch.name && contact.name_parts) patch.name_parts = null;
  const [old, now] = [filled(before), filled(draft)];
  for (const list of /** @type {const} */ (["phones", "emails", "urls", "addresses"])) {
    const changes = Object.fromEntries(old[list].map((/** @type {any} */ { id }) => [id, null]));
    for (const { id, ...entry } of now[list]) {
      const same = old[list].find((/** @type {any} */ other) => other.id === id);
      if (same && JSON.stringify(same) === JSON.stringify({ id, ...entry })) delete changes[id];
      else changes[id] = entry;
    }
    if (Object.keys(changes).length > 0) patch[list] = changes;
  }
  const groups = [...new Set([...contact.groups, ...draft.groups])].filter(
    (group) => contact.groups.includes(group) !== draft.groups.includes(group),
  );
  if (groups.length > 0) patch.groups = Object.fromEntries(groups.map((group) => [group, draft.groups.includes(group)]));
  return patch;
}
