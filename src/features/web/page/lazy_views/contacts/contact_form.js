// The form for a new contact, and for an edit of one.
import { applyEdits } from "../../../../../../clients/javascript/src/copy/edits.js";
import { uuid } from "../../../../../../clients/javascript/src/util.js";
import { describeRefusal, edit } from "../../data.js";
import { t } from "../../texts/views.js";
import { Failure, go, html, IconButton, link, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { contactOf, draftOf, ENTRY_PARTS, entryDraft, isBirthday, NAME_PARTS, patchOf } from "./contact_draft.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Contact} Contact */
/** @typedef {import("../../../../../../clients/javascript/src/client.js").Refusal} Refusal */
/** @typedef {import("./contact_draft.js").Draft} Draft */

const LINES = ["nickname", "organization", "department", "title"];
const LISTS = [
  { list: "phones", type: "tel", add: t.fields.addPhone },
  { list: "emails", type: "email", add: t.fields.addEmail },
  { list: "urls", type: "url", add: t.fields.addUrl },
  { list: "addresses", add: t.fields.addAddress },
];

/** @param {string} name */
const labelOf = (name) => t.fields[/** @type {"name"} */ (name)];

/** @param {{ contact?: Contact, refusal?: Refusal }} properties */
export default function ContactForm({ contact: latest, refusal }) {
  // Somebody else may edit the contact meanwhile. The edit is the difference from what this form has read, or last saved.
  const [contact, setContact] = useState(latest);
  const [initial] = useState(() => draftOf(contact ?? { phones: [{}], emails: [{}] }));
  const [draft, setDraft] = useState(/** @type {Draft} */ ({ ...initial, newGroup: "" }));
  const [key] = useState(() => contact?.id ?? uuid());
  const isSaved = useRef(false);
  const { run, isRunning, error } = useAction();
  const set = (/** @type {Draft} */ changes) => setDraft((/** @type {Draft} */ old) => ({ ...old, ...changes }));
  const change = () =>
    contact
      ? { collection: "contacts", key, op: "patch", patch: patchOf(contact, withNewGroup(draft)) }
      : { collection: "contacts", key, op: "create", contact: contactOf(withNewGroup(draft)) };
  const isChanged = () => Object.keys(patchOf(contact, withNewGroup(draft))).length > 0;
  useUnsaved(() => !isSaved.current && isChanged() && { edit: change(), read: contact });
  const save = async (/** @type {HTMLFormElement} */ form) => {
    if (!isBirthday(draft.birthday)) {
      const input = /** @type {HTMLInputElement} */ (form.elements.namedItem("birthday"));
      input.focus();
      input.scrollIntoView({ block: "center" });
      throw new Error(t.fields.birthdayWrong);
    }
    const saved = change();
    const refused = isChanged() && (await edit(saved, contact));
    if (refused) {
      setContact(applyEdits(contact, [/** @type {any} */ ({ ...saved, version: contact?.version })]));
      throw new Error(describeRefusal(refused));
    }
    isSaved.current = true;
    go("contacts", "id", key);
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(() => save(/** @type {HTMLFormElement} */ (event.target)));
  };
  const field = (/** @type {string} */ name, /** @type {any} */ options = { maxlength: 256 }) =>
    html`<${Field} name=${name} values=${draft} set=${set} ...${options} />`;
  // Phones show the parts, so a person who corrects the name needs to see them.
  const showsParts = Boolean(contact?.name_parts) && draft.name !== contact?.name;
  const back = contact ? link("contacts", "id", contact.id) : link("contacts");
  return html`<form class="contact-form" onSubmit=${submit}>
    <h2>${contact?.name ?? t.contacts.add}</h2>
    ${field("name", { required: true, pattern: ".*\\S.*", maxlength: 256, autofocus: true })}
    <details open=${showsParts}>
      <summary>${t.fields.name_parts}</summary>
      ${showsParts && html`<p class="muted">${t.fields.namePartsHelp}</p>`}
      <div class="columns">${NAME_PARTS.map((name) => field(name))}</div>
    </details>
    <div class="columns">${LINES.map((name) => field(name))}</div>
    ${LISTS.map((list) => html`<${Entries} ...${list} entries=${draft[list.list]} set=${set} />`)}
    ${initial.address && field("address", { rows: 3, maxlength: 1_024 })}
    <${Groups} draft=${draft} set=${set} />
    <div class="columns">${field("birthday", { placeholder: t.fields.birthdayHelp, title: t.fields.birthdayHelp })}</div>
    ${field("note", { rows: 4, maxlength: 65_536 })}
    <div class="sticky stack">
      <${Failure} error=${error ?? (refusal && describeRefusal(refusal))} />
      <div class="actions">
        <button class="main" disabled=${isRunning}>${t.common.save}</button>
        <a class="button" href=${back}>${t.common.cancel}</a>
      </div>
    </div>
  </form>`;
}

/** A text with its label. It has several lines if `rows` is given. @param {any} properties */
function Field({ name, values, set, ...options }) {
  // An `input` would remove the line breaks.
  const [rows] = useState(options.rows ?? (/[\r\n]/.test(values[name]) ? 2 : undefined));
  const type = (/** @type {any} */ event) => set({ [name]: event.target.value });
  return html`<label>
    ${labelOf(name)}
    <${rows ? "textarea" : "input"} ...${{ name, rows, value: values[name], onInput: type, autocomplete: "off", ...options }} />
  </label>`;
}

/** @param {any} properties */
function Entries({ list, type, add, entries, set }) {
  const parts = ENTRY_PARTS[list];
  const row = (/** @type {Draft} */ entry) => {
    const change = (/** @type {Draft} */ changes) =>
      set({ [list]: entries.map((/** @type {Draft} */ other) => (other === entry ? { ...entry, ...changes } : other)) });
    const remove = () => set({ [list]: entries.filter((/** @type {Draft} */ other) => other !== entry) });
    if (parts.length > 1)
      return html`<div class="columns address" key=${entry.id}>
        ${parts.map((part) => html`<${Field} name=${part} values=${entry} set=${change} maxlength="512" />`)}
        <${Field} name="label" values=${entry} set=${change} maxlength="64" />
        <button type="button" class="link" onClick=${remove}>${t.common.remove}</button>
      </div>`;
    const input = (/** @type {string} */ part) => ({
      value: entry[part],
      onInput: (/** @type {any} */ event) => change({ [part]: event.target.value }),
    });
    return html`<div class="entry" key=${entry.id}>
      <input class="entry-label" aria-label=${t.fields.label} placeholder=${t.fields.label} maxlength="64" ...${input("label")} />
      <input aria-label=${labelOf(list)} inputmode=${type} autofocus=${entry.isNew} ...${input(parts[0])} />
      <${IconButton} icon="close" label=${t.common.remove} onClick=${remove} />
    </div>`;
  };
  return html`<fieldset class="entries">
    <legend>${labelOf(list)}</legend>
    ${entries.map(row)}
    <button type="button" class="link" onClick=${() => set({ [list]: [...entries, { ...entryDraft(list), isNew: true }] })}>
      ${add}
    </button>
  </fieldset>`;
}

/** Adds the group that the person is typing. @param {Draft} draft @returns {Draft} */
function withNewGroup(draft) {
  const name = draft.newGroup.trim();
  return { ...draft, groups: name ? [...new Set([...draft.groups, name])] : draft.groups, newGroup: "" };
}

/** @param {{ draft: Draft, set: (changes: Draft) => void }} properties */
function Groups({ draft, set }) {
  const add = () => set({ groups: withNewGroup(draft).groups, newGroup: "" });
  const press = (/** @type {KeyboardEvent} */ event) => {
    if (event.isComposing || (event.key !== "Enter" && event.key !== ",")) return;
    event.preventDefault();
    add();
  };
  return html`<fieldset class="entries">
    <legend>${t.fields.groups}</legend>
    <div class="chips">
      ${draft.groups.map(
        (/** @type {string} */ group) =>
          html`<span class="chip"
            >${group}<${IconButton}
              icon="close"
              label=${`${t.common.remove}: ${group}`}
              onClick=${() => set({ groups: draft.groups.filter((/** @type {string} */ other) => other !== group) })}
          /></span>`,
      )}
      <input
        aria-label=${t.fields.addGroup}
        placeholder=${t.fields.addGroup}
        maxlength="128"
        value=${draft.newGroup}
        onInput=${(/** @type {any} */ event) => set({ newGroup: event.target.value })}
        onKeyDown=${press}
        onBlur=${add}
      />
    </div>
  </fieldset>`;
}
