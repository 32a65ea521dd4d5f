// The fields in the form of a map.
import { mayWrite } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { html, IconButton } from "../../ui.js";
import { useId } from "../../vendor/hooks.js";
import { Files, filesOf } from "./files.js";
import { propertyOf } from "./schemas.js";
import { typeOf, typesOf, write } from "./values.js";

/** @typedef {import("./drafts.js").ParsedDraft} ParsedDraft */

/** @param {string[]} types */
const formatTypes = (types) => types.map((type) => Object(texts.types)[type] ?? type).join(", ");

/**
 * @param {{ name: string, field: string, value: unknown, draft?: ParsedDraft, schemas: import("./schemas.js").StoredSchema[],
 *   errors: string[], isRunning: boolean, autofocus: boolean, type: (text?: string) => void, discard: () => void,
 *   add: (by: number) => void }} properties
 */
export function Field({ name, field, value, draft, schemas, errors, isRunning, autofocus, type, discard, add }) {
  const id = useId();
  const property = propertyOf(schemas, [field]);
  // The control must not change while the person types in it, whatever a colleague stores.
  const before = draft ? draft.before : value;
  const types = typesOf(property, before);
  const stored = before === undefined ? "" : write(before, types);
  const text = draft?.text ?? stored;
  const isEditable = mayWrite && !property["x-stamp"];
  const isChanged = draft !== undefined && !draft.savedAt;
  const isRemoved = isChanged && before !== undefined && draft.value === undefined;
  const files = draft?.text === undefined ? filesOf(before) : [];
  const hints = [
    property.description ?? property.title,
    !files.length && formatTypes(types.length || draft?.value === undefined ? types : [typeOf(draft.value)]),
    schemas.some(({ schema }) => schema.required?.includes(field)) && texts.required,
    property["x-stamp"] ? texts.stamp : property.readOnly && texts.readOnly,
  ];
  /** @type {unknown[] | undefined} */
  const choices = property.enum ?? (types.join() === "boolean" ? [true, false] : undefined);
  const input = {
    id,
    autofocus,
    value: text,
    "aria-invalid": errors.length > 0,
    "aria-describedby": `${id}-errors ${id}-hints`,
    onInput: (/** @type {any} */ event) => type(event.target.value),
  };
  const control = () => {
    if (files.length) return html`<${Files} id=${id} record=${name} files=${files} />`;
    if (choices && isEditable) {
      const options = new Set([...choices.map((choice) => write(choice, types)), stored, text]);
      return html`<select ...${input}>${[...options].map((option) => html`<option key=${option} value=${option}>${option}</option>`)}</select>`;
    }
    const typed = { ...input, spellcheck: false, readonly: !isEditable };
    if (!/[\r\n]/.test(stored + text)) return html`<input ...${typed} />`;
    return html`<textarea class="mono" rows=${Math.min(16, text.split("\n").length)} ...${typed}></textarea>`;
  };
  const hasButtons = isEditable && before !== undefined && !isChanged;
  return html`<div class=${`record-field ${isRemoved ? "removed" : ""}`}>
    <div class="what"><label for=${id}>${field}</label><small id=${`${id}-hints`} class="muted">${hints.filter(Boolean).join(" · ")}</small></div>
    <div class="entry">
      ${control()}
      ${
        hasButtons &&
        !choices &&
        (Number.isSafeInteger(before) || typeof before === "bigint") &&
        html`<${IconButton} icon="minus" data-repeats label=${t.counters.decrement} aria-disabled=${isRunning} onClick=${() => add(-1)} />
          <${IconButton} icon="plus" data-repeats label=${t.counters.increment} aria-disabled=${isRunning} onClick=${() => add(1)} />`
      }
      ${hasButtons && html`<${IconButton} icon="trash" label=${`${t.common.remove}: ${field}`} onClick=${() => type(undefined)} />`}
    </div>
    <div id=${`${id}-errors`} class="danger" aria-live="polite">
      ${isRemoved && html`<p>${texts.removed} <button type="button" class="link" onClick=${discard}>${t.common.undo}</button></p>`}
      ${errors.map((error) => html`<p>${error}</p>`)}
    </div>
  </div>`;
}

/**
 * The name and the value of a field that the map does not have yet.
 * @param {{ draft: ParsedDraft, autofocus: boolean, type: (change: { field?: string, text?: string }) => void }} properties
 */
export function NewField({ draft, autofocus, type }) {
  const input = (/** @type {"field" | "text"} */ part, /** @type {string} */ label) => ({
    value: draft[part],
    placeholder: label,
    "aria-label": label,
    onInput: (/** @type {any} */ event) => type({ [part]: event.target.value }),
  });
  const hasType = draft.text && !draft.problem;
  return html`<div class="entry">
      <input required=${Boolean(draft.text)} maxlength="1024" autofocus=${autofocus} ...${input("field", texts.field)} />
      <input ...${input("text", t.keys.value)} />
    </div>
    <p class="muted">${texts.help} ${hasType && html`<strong>${texts.storedAs(formatTypes([typeOf(draft.value)]))}</strong>`}</p>`;
}
