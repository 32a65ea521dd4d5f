// The form for a new key, or for the text of one.
import { indentJson } from "../../../../../../clients/javascript/src/util.js";
import { mayWrite } from "../../data.js";
import { texts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { Failure, go, html, link, notify, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { saveValue, withLineFeeds } from "./key_value.js";

const PLAIN_TEXT = "text/plain; charset=utf-8";
const JSON_TYPE = /[/+]json\s*(;|$)/i;

/** @typedef {{ text: string, base?: string }} Draft The typed text, and the stored one from which the person began. */

/** Returns JSON with indentation. Throws if it is invalid. @param {string} text */
function formatted(text) {
  try {
    return indentJson(text.replace(/^\uFEFF/, ""));
  } catch {
    throw new Error(texts.notJson);
  }
}

/**
 * If somebody else changes the value, the text that this person has typed stays.
 * @param {{ name?: string, value?: import("./key_value.js").Value, isEdited?: { current: boolean } }} properties
 */
export function KeyEditor({ name, value, isEdited }) {
  const { run, isRunning, error } = useAction();
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const stored = value?.text === undefined ? undefined : withLineFeeds(value.text);
  const [draft, setDraft] = useState(/** @type {Draft | undefined} */ (undefined));
  const { text, base } = draft ?? { text: stored ?? "", base: stored };
  const hasChanges = text !== (base ?? "") && text !== stored;
  if (isEdited) isEdited.current = hasChanges;
  useLayoutEffect(() => void (hasChanges || setDraft(undefined)), [stored]);

  const field = (/** @type {string} */ id) => Object(form.current?.elements.namedItem(id)).value ?? "";
  const readForm = () => ({ key: name ?? field("key"), type: value?.type || field("type") || PLAIN_TEXT });
  useUnsaved(() => {
    const { key, type } = readForm();
    return hasChanges && { edit: { collection: "kv", key: key || t.keys.add, op: "put", text, content_type: type } };
  });
  const save = async () => {
    const { key, type } = readForm();
    if (JSON_TYPE.test(type)) formatted(text);
    const ttl = field("ttl") && String(Number(field("ttl")));
    if (!(await saveValue({ key, type, text, base: value && base, ttl }))) return;
    // The person may have typed more in the meantime.
    setDraft((old) => old && { text: old.text, base: text });
    notify(t.common.saved);
    // They may also have opened another view.
    if (name === undefined && form.current) go("keys", "id", key);
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(save);
  };
  const type = (/** @type {string} */ text) => setDraft({ text, base: hasChanges || draft?.text !== stored ? base : stored });
  return html`<form ref=${form} onSubmit=${submit}>
    ${name === undefined && html`<label>${t.keys.key}<input name="key" required maxlength="1024" class="mono" autofocus autocomplete="off" /></label>`}
    ${
      !value &&
      html`<div class="columns">
        <label>${t.keys.type}<input name="type" defaultValue=${PLAIN_TEXT} pattern="[ -~]*" list="types" /></label>
        <label>${t.keys.ttl}<input name="ttl" type="number" min="1" placeholder=${t.keys.ttlHelp} /></label>
        <datalist id="types">
          <option value=${PLAIN_TEXT}></option>
          <option value="application/json"></option>
        </datalist>
      </div>`
    }
    <label>
      ${t.keys.value}
      <textarea
        class="mono"
        rows="12"
        spellcheck=${false}
        readonly=${!mayWrite}
        value=${text}
        onInput=${(/** @type {any} */ event) => type(event.target.value)}
      ></textarea>
    </label>
    <${Failure} error=${error} />
    <div class="actions">
      ${mayWrite && html`<button class="main" aria-disabled=${isRunning}>${t.common.save}</button>`}
      ${mayWrite && JSON_TYPE.test(value?.type ?? "") && html`<button type="button" onClick=${() => run(async () => type(formatted(text)))}>${t.keys.format}</button>`}
      ${value && hasChanges && html`<button type="button" onClick=${() => setDraft(undefined)}>${t.common.cancel}</button>`}
      ${name === undefined && html`<a class="button" href=${link("keys")}>${t.common.cancel}</a>`}
    </div>
  </form>`;
}
