// The inputs of the contact form. Each shows the error that is about it.
import { t } from "../../texts/views.js";
import { html, IconButton } from "../../ui.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { attributesOf, errorOf, Input } from "../form_fields.js";
import { ENTRY_PARTS, entryDraft } from "./contact_draft.js";
import { inputName, labelOf } from "./field_error.js";

/** @import { Draft } from "./contact_draft.js" */
/** @import { FieldError } from "../form_fields.js" */

/** A text of the draft. It has several lines if `rows` is given. @param {any} properties */
export function Field({ part, values, set, ...options }) {
  // An `input` would remove the line breaks.
  const [rows] = useState(options.rows ?? (/[\r\n]/.test(values[part]) ? 2 : undefined));
  const onInput = (/** @type {any} */ event) => set({ [part]: event.target.value });
  const tag = rows ? "textarea" : "input";
  return html`<${Input} ...${{ tag, label: labelOf(part), name: part, rows, value: values[part], onInput, ...options }} />`;
}

/** The phones, or another list of a contact. @param {any} properties */
export function Entries({ list, type, add, entries, set, invalid }) {
  const parts = ENTRY_PARTS[list];
  const addButton = useRef(/** @type {HTMLElement | null} */ (null));
  const row = (/** @type {Draft} */ entry) => {
    const nameOf = (/** @type {string} */ part) => inputName(list, entry.id, part);
    const change = (/** @type {Draft} */ changes) =>
      set({ [list]: entries.map((/** @type {Draft} */ other) => (other === entry ? { ...entry, ...changes } : other)) });
    const remove = () => {
      set({ [list]: entries.filter((/** @type {Draft} */ other) => other !== entry) });
      addButton.current?.focus();
    };
    const field = (/** @type {string} */ part, /** @type {object} */ options) =>
      html`<${Field} part=${part} name=${nameOf(part)} values=${entry} set=${change} invalid=${invalid} ...${options} />`;
    if (parts.length > 1)
      return html`<div class="columns address" key=${entry.id}>
        ${parts.map((part, index) => field(part, { maxlength: 512, autofocus: entry.isNew && index === 0 }))}
        ${field("label", { maxlength: 64 })}
        <button type="button" class="link" onClick=${remove}>${t.common.remove}</button>
      </div>`;
    const input = (/** @type {string} */ part) => ({
      ...attributesOf(nameOf(part), invalid),
      value: entry[part],
      autocomplete: "off",
      onInput: (/** @type {any} */ event) => change({ [part]: event.target.value }),
    });
    return html`<div key=${entry.id}>
      <div class="entry">
        <input class="entry-label" aria-label=${t.fields.label} placeholder=${t.fields.label} maxlength="64" ...${input("label")} />
        <input aria-label=${labelOf(list)} inputmode=${type} autofocus=${entry.isNew} ...${input(parts[0])} />
        <${IconButton} icon="close" label=${t.common.remove} onClick=${remove} />
      </div>
      ${errorOf(["label", ...parts].map(nameOf), invalid)}
    </div>`;
  };
  const addEntry = () => set({ [list]: [...entries, { ...entryDraft(list), isNew: true }] });
  return html`<fieldset class="entries">
    <legend>${labelOf(list)}</legend>
    ${entries.map(row)} ${errorOf([list], invalid)}
    <button ref=${addButton} type="button" class="link" onClick=${addEntry}>${add}</button>
  </fieldset>`;
}

/** Adds the group that the person is typing. @param {Draft} draft @returns {Draft} */
export function withNewGroup(draft) {
  const name = draft.newGroup.trim();
  return { ...draft, groups: name ? [...new Set([...draft.groups, name])] : draft.groups, newGroup: "" };
}

/** @param {{ draft: Draft, set: (changes: Draft) => void, invalid?: FieldError }} properties */
export function Groups({ draft, set, invalid }) {
  const input = useRef(/** @type {HTMLElement | null} */ (null));
  const add = () => set({ groups: withNewGroup(draft).groups, newGroup: "" });
  const press = (/** @type {KeyboardEvent} */ event) => {
    if (event.isComposing || (event.key !== "Enter" && event.key !== ",")) return;
    event.preventDefault();
    add();
  };
  const chip = (/** @type {string} */ group) => {
    const remove = () => {
      set({ groups: draft.groups.filter((/** @type {string} */ other) => other !== group) });
      input.current?.focus();
    };
    return html`<span class="chip" key=${group}
      >${group}<${IconButton} icon="close" label=${`${t.common.remove}: ${group}`} onClick=${remove}
    /></span>`;
  };
  return html`<fieldset class="entries">
    <legend>${t.fields.groups}</legend>
    <div class="chips">
      ${draft.groups.map(chip)}
      <input
        ref=${input}
        ...${attributesOf("groups", invalid)}
        aria-label=${t.fields.addGroup}
        placeholder=${t.fields.addGroup}
        maxlength="128"
        autocomplete="off"
        value=${draft.newGroup}
        onInput=${(/** @type {any} */ event) => set({ newGroup: event.target.value })}
        onKeyDown=${press}
        onBlur=${add}
      />
    </div>
    ${errorOf(["groups"], invalid)}
  </fieldset>`;
}
