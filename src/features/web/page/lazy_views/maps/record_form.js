// The form of one map. It saves all changed fields as one edit, because a schema can require several at once.
import { applyEdits } from "../../../../../../clients/javascript/src/copy/edits.js";
import { isSame, memberOf } from "../../../../../../clients/javascript/src/copy/merge_patch.js";
import { edit, grapevine, LIST_WAIT_MS, mayWrite, pendingChange, read } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { ask, deleteOpenItem, Failure, go, html, IconButton, useAction, useData } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useId, useLayoutEffect, useState } from "../../vendor/hooks.js";
import { Pending } from "../pending.js";
import { MapConflicts } from "./conflicts.js";
import { Files, filesOf } from "./files.js";
import { fieldsOf, formatViolation, pathOf, propertyOf } from "./schemas.js";
import { difference, parse, write } from "./values.js";

/** @typedef {import("./columns.js").MapEntry} MapEntry */
/** @typedef {import("./schemas.js").StoredSchema} StoredSchema */
/** @typedef {import("./schemas.js").Violation} Violation */
/**
 * @typedef {object} Draft The typed text of a field. It stays until it is saved, also if somebody else changes the field.
 * @property {string} field
 * @property {string} [text] Without it, the field is removed.
 * @property {MapEntry} [base] The map when the person began to type.
 * @property {boolean} [isSaved] A saved draft stays until the new value arrives.
 */

const NO_FIELD = { field: "", text: "" };

/** Reads a map with its pending change. Rejects if it is unknown whether the map exists. @param {string} key */
async function readRecord(key) {
  const change = await pendingChange("maps", key);
  const fromNode = async () => {
    // The list has more about a map than its fields, and the shortest key with this prefix is the first.
    const { items } = await grapevine.maps.list({ prefix: key, limit: 1 });
    return applyEdits(
      items.find((item) => item.key === key),
      change?.edits ?? [],
    );
  };
  /** @type {MapEntry | undefined} */
  const map = await read("maps", fromNode, (copy) => copy.get("maps", key), LIST_WAIT_MS);
  return { map, change };
}

/** Returns the edit for some drafts, the oldest first. @param {string} key @param {Draft[]} drafts @param {StoredSchema[]} schemas */
function editOf(key, drafts, schemas) {
  const before = drafts.map(({ field, base }) => [field, memberOf(base?.fields, field)]);
  const after = drafts.map(({ field, text }) => [field, text && parse(text, propertyOf(schemas, [field]))]);
  const patch = difference(Object.fromEntries(before), Object.fromEntries(after));
  return Object.keys(patch).length > 0 && { edit: { collection: "maps", key, op: "patch", patch }, read: drafts[0].base };
}

/** @param {{ name: string, schemas: StoredSchema[] }} properties */
export function RecordForm({ name, schemas }) {
  const { data, error, reload } = useData(() => readRecord(name), [name]);
  const { map, change } = data ?? {};
  const { run, isRunning, error: failure } = useAction();
  const [drafts, setDrafts] = useState(/** @type {Draft[]} */ ([]));
  const [added, setAdded] = useState(NO_FIELD);
  const changes = drafts.filter(({ isSaved }) => !isSaved);
  if (added.field || added.text) changes.push({ field: added.field || texts.field, text: added.text, base: map });
  useUnsaved(() => editOf(name, changes, schemas));
  useLayoutEffect(() => {
    const needed = drafts.filter(
      ({ field, base, isSaved }) => !isSaved || isSame(memberOf(base?.fields, field), memberOf(map?.fields, field)),
    );
    if (needed.length < drafts.length) setDrafts(needed);
  }, [map, drafts]);
  // An empty form would look like that of a new record.
  if (!data) return html`<h2 class="mono">${name}</h2><${Failure} error=${error} />`;

  const type = (/** @type {string} */ field, /** @type {string} */ text) =>
    setDrafts((old) => {
      const open = old.find((draft) => draft.field === field && !draft.isSaved);
      const others = old.filter((draft) => draft.field !== field);
      if (!text && memberOf((open ? open.base : map)?.fields, field) === undefined) return others;
      return open ? old.map((draft) => (draft === open ? { ...open, text } : draft)) : [...others, { field, text, base: map }];
    });
  const save = async (/** @type {Draft[]} */ saved) => {
    const unsaved = editOf(name, saved, schemas);
    if (unsaved) await edit(unsaved.edit, unsaved.read);
    setDrafts((old) => old.map((draft) => (saved.includes(draft) ? { ...draft, isSaved: true } : draft)));
    reload();
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(async () => {
      await save(changes);
      setAdded((old) => (old === added ? NO_FIELD : old));
    });
  };
  const discard = async () => {
    setDrafts([]);
    setAdded(NO_FIELD);
  };
  const remove = async () => {
    if (!(await ask(texts.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => edit({ collection: "maps", key: name, op: "delete" }, map).then(discard), "maps");
    if ((await pendingChange("maps", name))?.refusal) go("maps", "id", name);
  };

  const others = [...Object.keys(map?.fields ?? {}), ...drafts.map(({ field }) => field)].sort();
  const fields = [...new Set([...fieldsOf(schemas), ...others])];
  /** @type {Violation[] | undefined} */
  const refusal =
    /** @type {any} */ (failure)?.problem?.errors ?? (change?.refusal?.errors.length ? change.refusal.errors : undefined);
  const errors = refusal ?? map?.errors ?? [];
  // The field of the first error may be out of view.
  const summary = errors.filter((error, index) => (refusal && index === 0) || !fields.includes(pathOf(error)[0]));
  const violations =
    errors.length > 0 &&
    html`${refusal ? texts.refused : texts.invalidHelp} ${summary.map((error) => html`<p>${formatViolation(error)}</p>`)}`;
  const newInput = (/** @type {"field" | "text"} */ part, /** @type {string} */ label) => ({
    value: added[part],
    placeholder: label,
    "aria-label": label,
    onInput: (/** @type {any} */ { target: { value } }) => setAdded((old) => ({ ...old, [part]: value })),
  });
  return html`<h2 class="mono">${name}</h2>
    <${Failure} error=${error} />
    ${(!map || map.conflicts > 0) && html`<${MapConflicts} name=${name} isAbsent=${!map} changed=${reload} />`}
    <form class="record" autocomplete="off" autocapitalize="off" onSubmit=${submit}>
      ${fields.map(
        (field) => html`<${Field}
          key=${field}
          ...${{ name, field, schemas, isRunning }}
          value=${memberOf(map?.fields, field)}
          draft=${drafts.find((draft) => draft.field === field)}
          errors=${errors.filter((error) => pathOf(error)[0] === field)}
          type=${(/** @type {string} */ text) => type(field, text)}
          add=${(/** @type {number} */ by) => run(() => grapevine.maps.add(name, field, by))}
          remove=${() => run(() => save([{ field, base: map }]))}
        />`,
      )}
      ${
        mayWrite &&
        html`<div class="entry">
            <input required=${Boolean(added.text)} maxlength="1024" ...${newInput("field", texts.field)} />
            <input ...${newInput("text", t.keys.value)} />
          </div>
          <p class="muted">${texts.help}</p>`
      }
      <div class="sticky">
        <${Failure} error=${!Object(failure).problem?.errors && failure} />
        <${Pending} change=${change} children=${refusal && violations} />
        ${!change?.refusal && violations && html`<div class="failure" role="alert">${violations}</div>`}
        ${
          mayWrite &&
          html`<div class="actions">
            <button class="main" disabled=${isRunning}>${t.common.save}</button>
            ${changes.length > 0 && html`<button type="button" onClick=${() => run(discard)}>${t.common.cancel}</button>`}
            ${map && html`<button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>`}
          </div>`
        }
      </div>
    </form>`;
}

/**
 * @param {{ name: string, field: string, value: unknown, draft?: Draft, schemas: StoredSchema[], errors: Violation[], isRunning: boolean,
 *   type: (text: string) => void, add: (by: number) => void, remove: () => void }} properties
 */
function Field({ name, field, value, draft, schemas, errors, isRunning, type, add, remove }) {
  const id = useId();
  const property = propertyOf(schemas, [field]);
  const stored = value === undefined ? "" : write(value, property);
  const text = draft?.text ?? stored;
  const isEditable = mayWrite && !property["x-stamp"];
  const hints = [
    property.description ?? property.title,
    [property.type].flat().join(", "),
    schemas.some(({ schema }) => schema.required?.includes(field)) && texts.required,
    property["x-stamp"] ? texts.stamp : property.readOnly && texts.readOnly,
  ];
  /** @type {unknown[] | undefined} */
  const choices = property.enum ?? (property.type === "boolean" ? [true, false] : undefined);
  const input = {
    id,
    value: text,
    "aria-invalid": errors.length > 0,
    "aria-describedby": `${id}-errors ${id}-hints`,
    onInput: (/** @type {any} */ event) => type(event.target.value),
  };
  const control = () => {
    if (!draft && filesOf(value).length) return html`<${Files} id=${id} record=${name} files=${filesOf(value)} />`;
    if (choices && isEditable) {
      const options = new Set([...choices.map((choice) => write(choice, property)), stored, text]);
      return html`<select ...${input}>${[...options].map((option) => html`<option key=${option} value=${option}>${option}</option>`)}</select>`;
    }
    const typed = { ...input, spellcheck: false, readonly: !isEditable };
    if (!`${stored}${text}`.includes("\n")) return html`<input ...${typed} />`;
    return html`<textarea class="mono" rows=${Math.min(16, text.split("\n").length)} ...${typed}></textarea>`;
  };
  const hasButtons = isEditable && value !== undefined && (!draft || draft.isSaved);
  return html`<div class="record-field">
    <div class="what"><label for=${id}>${field}</label><small id=${`${id}-hints`} class="muted">${hints.filter(Boolean).join(" · ")}</small></div>
    <div class="entry">
      ${control()}
      ${
        hasButtons &&
        !choices &&
        (Number.isSafeInteger(value) || typeof value === "bigint") &&
        html`<${IconButton} icon="minus" label=${t.counters.decrement} disabled=${isRunning} onClick=${() => add(-1)} />
          <${IconButton} icon="plus" label=${t.counters.increment} disabled=${isRunning} onClick=${() => add(1)} />`
      }
      ${hasButtons && html`<${IconButton} icon="trash" label=${`${t.common.remove}: ${field}`} onClick=${remove} />`}
    </div>
    <div id=${`${id}-errors`} class="danger">${errors.map((error) => html`<p>${pathOf(error).length > 1 ? formatViolation(error) : error.reason}</p>`)}</div>
  </div>`;
}
