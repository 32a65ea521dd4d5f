// The form of one map. It saves all changed fields as one edit, because a schema can require several at once.
import { edit, grapevine, mayWrite, pendingChange } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { Ago, ask, deleteOpenItem, Failure, go, html, useAction, useData } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { Pending } from "../pending.js";
import { cellText } from "./columns.js";
import { MapConflicts } from "./conflicts.js";
import { editOf, parseDraft, useDrafts } from "./drafts.js";
import { Field, NewField } from "./field.js";
import { useIsOpen } from "./panel.js";
import { readRecord } from "./read_record.js";
import { fieldsOf, propertyOf } from "./schemas.js";
import { formatPath, memberOf, typesOf, withValue, write } from "./values.js";
import { formatViolation, pathOf } from "./violations.js";

/** @typedef {import("./columns.js").MapEntry} MapEntry */
/** @typedef {import("./violations.js").Violation} Violation */

const NO_FIELD = { field: "", text: "" };
/** A question lists at most this many values. */
const MAX_LISTED = 5;

/**
 * Asks before an edit revives an expired map, replaces unseen values, or deletes its map.
 * @param {NonNullable<ReturnType<typeof editOf>>} unsaved @param {MapEntry | undefined} current
 */
async function confirmEdit({ edit: { key, patch }, read, replaced }, current) {
  const stay = t.unsaved.stay;
  const hasExpired = !current && Date.parse(read?.expires_at ?? "") <= Date.now();
  if (hasExpired) return ask(texts.confirmExpired, { help: texts.expiredHelp, yes: t.common.save, no: stay });

  const values = replaced
    .slice(0, MAX_LISTED)
    .map(({ path, value }) => `${formatPath(path)}: ${value === undefined ? t.conflicts.deleted : cellText(value)}`);
  const help = texts.replaceHelp(values.join("; ") + (replaced.length > MAX_LISTED ? "; …" : ""));
  if (replaced.length > 0 && !(await ask(texts.confirmReplace, { help, yes: texts.replace, no: stay }))) return false;

  const isEmptied = Object.keys({ ...read?.fields, ...patch }).every((field) => memberOf(patch, field) === null);
  return !isEmptied || ask(texts.confirmDelete(key), { help: texts.lastFieldHelp, yes: t.common.delete, no: stay });
}

/**
 * @param {{ name: string, schemas: import("./schemas.js").StoredSchema[], chosen?: string }} properties `chosen` is the id of
 *   a conflict that the person wants to keep.
 */
export function RecordForm({ name, schemas, chosen }) {
  const { data, error, reload } = useData(() => readRecord(name), [name]);
  const { map, change, startedAt = 0 } = data ?? {};
  const { run, isRunning, error: failure } = useAction();
  const isOpen = useIsOpen();
  const { drafts: typed, type, discard, markSaved } = useDrafts(map, startedAt);
  const [added, setAdded] = useState(NO_FIELD);
  /** The map before its deletion, if this device has seen it. */
  const lastMap = useRef(map);
  lastMap.current = map ?? lastMap.current ?? data?.deleted;

  const drafts = typed.map((draft) => parseDraft(draft, schemas));
  const newField = parseDraft({ field: added.field || texts.field, text: added.text, base: map }, schemas);
  const changes = drafts.filter(({ savedAt }) => !savedAt);
  if (added.field || added.text) changes.push(added.text ? newField : { ...newField, value: "" });
  useUnsaved(() => editOf(name, changes));
  // An empty form would look like that of a new record.
  if (!data) return html`<h2 class="mono">${name}</h2><${Failure} error=${error} />`;

  const save = async () => {
    const invalid = changes.find(({ problem }) => problem);
    if (invalid) throw new Error(texts.notSaved(`${invalid.field} ${invalid.problem}`));
    if (new Set(changes.map(({ field }) => field)).size < changes.length) throw new Error(texts.fieldTwice(added.field));
    // The form can be behind. If even this read is, the colleague's value becomes a conflict.
    const current = await readRecord(name).then(
      (record) => record.map,
      () => map,
    );
    const unsaved = editOf(name, changes, current);
    if (unsaved && !(await confirmEdit(unsaved, current))) return;
    if (unsaved) await edit(unsaved.edit, unsaved.read);
    markSaved(changes);
    setAdded((old) => (old === added ? NO_FIELD : old));
    reload();
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(save);
  };
  const cancel = async () => {
    discard();
    setAdded(NO_FIELD);
  };
  const add = async (/** @type {string} */ field, /** @type {number} */ by) => {
    await grapevine.maps.add(name, field, by);
    reload();
  };
  const remove = async () => {
    if (!(await ask(texts.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(async () => {
      await edit({ collection: "maps", key: name, op: "delete" }, map);
      await cancel();
      // The person may be typing in another map by now.
      if (!(await pendingChange("maps", name))?.refusal && isOpen()) go("maps");
    });
  };
  /** Fills the form of a deleted map with its last known values, and the value of a conflict. */
  const restore = (/** @type {import("./conflicts.js").Conflict} */ kept, /** @type {Violation[]} */ violations) => {
    const missing = violations.flatMap((error) => pathOf(error).slice(0, 1)).map((field) => [field, undefined]);
    const known = [...Object.entries(lastMap.current?.fields ?? {}), ...drafts.map(({ field, value }) => [field, value])];
    // The old drafts would be edits of the deleted map.
    discard();
    for (const [field, value] of Object.entries(withValue(Object.fromEntries([...missing, ...known]), kept.path, kept.value))) {
      const property = propertyOf(schemas, [field]);
      if (!property["x-stamp"]) type(field, value === undefined ? "" : write(value, typesOf(property)));
    }
  };

  const others = [...Object.keys(map?.fields ?? {}), ...drafts.map(({ field }) => field)].sort();
  const fields = [...new Set([...fieldsOf(schemas), ...others])];
  /** @type {Violation[] | undefined} */
  const refusal =
    /** @type {any} */ (failure)?.problem?.errors ?? (change?.refusal?.errors.length ? change.refusal.errors : undefined);
  const errors = refusal ?? map?.errors ?? [];
  const format = (/** @type {Violation} */ error) => formatViolation(error, schemas, map?.fields);
  // The field of the first error may be out of view.
  const summary = errors.filter((error, index) => (refusal && index === 0) || !fields.includes(pathOf(error)[0]));
  const violations =
    errors.length > 0 &&
    html`${refusal ? texts.refused : texts.invalidHelp} ${summary.map((error) => html`<p>${format(error)}</p>`)}`;
  const isNew = mayWrite && !lastMap.current;
  const firstInput = fields.find((field) => !propertyOf(schemas, [field])["x-stamp"]);
  const renderField = (/** @type {string} */ field) => {
    const draft = drafts.find((draft) => draft.field === field);
    // A half-typed number is no error before the person saves.
    const problems = failure && draft?.problem ? [`${field} ${draft.problem}`] : undefined;
    return html`<${Field}
      key=${field}
      ...${{ name, field, draft, schemas, isRunning }}
      value=${memberOf(map?.fields, field)}
      autofocus=${isNew && field === firstInput}
      errors=${problems ?? errors.filter((error) => pathOf(error)[0] === field).map(format)}
      type=${(/** @type {string | undefined} */ text) => type(field, text)}
      discard=${() => discard(field)}
      add=${(/** @type {number} */ by) => run(() => add(field, by))}
    />`;
  };
  return html`<h2 class="mono">${name}</h2>
    ${!map && html`<p class="muted">${texts.absent}</p>`}
    ${map?.expires_at && html`<p class="muted">${texts.expires} <${Ago} at=${map.expires_at} /></p>`}
    <${Failure} error=${error} />
    ${(!map || map.conflicts > 0) && html`<${MapConflicts} ...${{ name, schemas, chosen, restore }} isAbsent=${!map} changed=${reload} />`}
    <form class="record" autocomplete="off" autocapitalize="off" onSubmit=${submit}>
      ${fields.map(renderField)}
      ${
        mayWrite &&
        html`<${NewField}
          draft=${{ ...newField, ...added }}
          autofocus=${isNew && !firstInput}
          type=${(/** @type {object} */ part) => setAdded((old) => ({ ...old, ...part }))}
        />`
      }
      <div class="sticky">
        <${Failure} error=${!Object(failure).problem?.errors && failure} />
        <${Pending} change=${change} children=${refusal && violations} />
        ${!change?.refusal && violations && html`<div class="failure" role="alert">${violations}</div>`}
        ${
          mayWrite &&
          html`<div class="actions">
            <button class="main" aria-disabled=${isRunning}>${t.common.save}</button>
            ${changes.length > 0 && html`<button type="button" onClick=${() => run(cancel)}>${t.common.cancel}</button>`}
            ${map && html`<button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>`}
          </div>`
        }
      </div>
    </form>`;
}
