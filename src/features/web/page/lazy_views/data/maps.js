// Maps: JSON objects whose fields merge one by one.
import { edit, grapevine, list, mayWrite } from "../../data.js";
import { t } from "../../texts.js";
import { ask, deleteOpenItem, Failure, html, IconButton, useAction, useData } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useEffect, useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";
import { AllMapConflicts, MapConflicts } from "./map_conflicts.js";
import { difference, parse, write } from "./map_values.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").MapEntry} MapEntry */

/** @param {string} prefix @param {string | null} [cursor] @param {number} [limit] */
function read(prefix, cursor, limit = 500) {
  return list(
    () => grapevine.maps.list({ prefix, cursor, limit }),
    "maps",
    prefix,
    (_, map) => /** @type {MapEntry} */ (map),
    cursor,
  );
}

/** @param {{ route: string[] }} properties */
export default function Maps({ route }) {
  return html`<${Browser}
    ...${{ name: "maps", route, read, Item: MapView, Conflicts: AllMapConflicts }}
    idOf=${(/** @type {MapEntry} */ map) => map.key}
    detail=${(/** @type {MapEntry} */ { conflicts, fields }) =>
      conflicts > 0 ? html`<span class="badge">${t.contacts.conflicts}</span>` : t.maps.fields(Object.keys(fields).length)}
  />`;
}

/** @param {{ name: string }} properties */
function MapView({ name }) {
  // The list has more about a map than its fields, and the shortest key with this prefix is the first.
  const find = async () => (await read(name, null, 1)).items.find(({ key }) => key === name);
  const { data: map, error, isLoaded, reload } = useData(find, [name]);
  const { run, error: failure } = useAction();
  // The fields with unsaved text, and their values. They must stay if somebody deletes them.
  const [edited] = useState(() => new Map());
  if (!isLoaded) return null;
  const fields = Object.entries({ ...Object.fromEntries(edited), ...map?.fields }).sort(([one], [other]) =>
    one < other ? -1 : 1,
  );
  const remove = async () => {
    if (!(await ask(t.maps.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => edit({ collection: "maps", key: name, op: "remove" }, map), "maps");
  };
  return html`<h2 class="mono">${name}</h2>
    <${Failure} error=${error ?? failure} />
    ${(!map || map.conflicts > 0) && html`<${MapConflicts} name=${name} isAbsent=${!map} changed=${reload} />`}
    <div class="entries">
      ${fields.map(([field, value]) => html`<${Field} key=${field} map=${map ?? { key: name }} ...${{ field, value, edited, saved: reload }} />`)}
    </div>
    ${mayWrite && html`<${NewField} name=${name} map=${map} />`}
    <p class="muted">${t.maps.help}</p>
    ${
      map &&
      mayWrite &&
      html`<div class="actions">
        <button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>
      </div>`
    }`;
}

/**
 * One field. The typed text stays until it is saved, also if somebody else changes the field.
 * @param {{ map: MapEntry, field: string, value: any, edited: Map<string, any>, saved: () => void }} properties
 */
function Field({ map, field, value, edited, saved }) {
  const text = write(value);
  const [draft, setDraft] = useState(/** @type {{ text: string, seen: MapEntry, isSaved?: boolean } | undefined} */ (undefined));
  const { run, isRunning, error } = useAction();
  useEffect(() => setDraft((old) => (old?.isSaved ? undefined : old)), [text]);
  const isChanged = draft && !draft.isSaved && draft.text !== text;
  useUnsaved(() => isChanged && editOf(draft.seen, field, parse(draft.text)));
  useLayoutEffect(() => {
    if (!isChanged) return;
    edited.set(field, value);
    return () => void edited.delete(field);
  }, [isChanged]);
  const inputText = draft?.text ?? text;
  const type = (/** @type {any} */ event) =>
    setDraft({ text: event.target.value, seen: draft && !draft.isSaved ? draft.seen : map });
  const save = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    if (!draft) return;
    run(async () => {
      await change(draft.seen, field, parse(draft.text));
      setDraft({ ...draft, isSaved: true });
      saved();
    });
  };
  const add = (/** @type {number} */ by) => run(() => grapevine.maps.add(map.key, field, by));
  const input = { value: inputText, class: "mono", "aria-label": field, spellcheck: false, readonly: !mayWrite, onInput: type };
  return html`<form class="entry" onSubmit=${save}>
      <span class="entry-name mono">${field}</span>
      ${inputText.includes("\n") ? html`<textarea rows=${Math.min(16, inputText.split("\n").length)} ...${input}></textarea>` : html`<input ...${input} />`}
      ${
        (Number.isSafeInteger(value) || typeof value === "bigint") &&
        !draft &&
        mayWrite &&
        html`<${IconButton} icon="minus" label=${t.counters.decrement} disabled=${isRunning} onClick=${() => add(-1)} />
          <${IconButton} icon="plus" label=${t.counters.increment} disabled=${isRunning} onClick=${() => add(1)} />`
      }
      ${
        isChanged
          ? html`<button class="main" disabled=${isRunning}>${t.common.save}</button>`
          : mayWrite &&
            html`<${IconButton} icon="close" label=${t.common.remove} onClick=${() => run(() => change(map, field, undefined))} />`
      }
    </form>
    <${Failure} error=${error} />`;
}

/** @param {{ name: string, map?: MapEntry }} properties */
function NewField({ name, map }) {
  const element = useRef(/** @type {HTMLFormElement | null} */ (null));
  useUnsaved(() => {
    const [field, value] = [...new FormData(element.current ?? undefined).values()].map(String);
    return Boolean(field || value) && editOf(map ?? { key: name }, field || t.maps.field, parse(value));
  });
  const { run, isRunning, error } = useAction();
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const target = /** @type {HTMLFormElement} */ (event.target);
    const form = new FormData(target);
    run(async () => {
      await change(map ?? { key: name }, String(form.get("field")), parse(String(form.get("value"))));
      target.reset();
      /** @type {HTMLInputElement} */ (target.elements.namedItem("field")).focus();
    });
  };
  return html`<form class="entry" ref=${element} onSubmit=${submit}>
      <input name="field" class="entry-name mono" required maxlength="1024" placeholder=${t.maps.field} aria-label=${t.maps.field} autocomplete="off" />
      <input name="value" class="mono" placeholder=${t.keys.value} aria-label=${t.keys.value} autocomplete="off" />
      <button disabled=${isRunning}>${t.common.add}</button>
    </form>
    <${Failure} error=${error} />`;
}

/**
 * Changes a field of the map that the person saw. `undefined` removes it.
 * @param {MapEntry | { key: string }} seen @param {string} field @param {any} value
 */
async function change(seen, field, value) {
  const unsaved = editOf(seen, field, value);
  if (unsaved) await edit(unsaved.edit, unsaved.read);
}

/** @param {MapEntry | { key: string }} seen @param {string} field @param {any} value */
function editOf(seen, field, value) {
  const isMap = "fields" in seen;
  const before = isMap && Object.hasOwn(seen.fields, field) ? { [field]: seen.fields[field] } : {};
  const patch = difference(before, { [field]: value });
  if (Object.keys(patch).length === 0) return false;
  return { edit: { collection: "maps", key: seen.key, op: "patch", patch }, read: isMap ? seen : undefined };
}
