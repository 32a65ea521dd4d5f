// Asks for the key of a new map, and opens its form.
import { uuid } from "../../../../../../clients/javascript/src/util.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { go, html, link } from "../../ui.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { readRecord } from "./read_record.js";

/** @param {{ prefix: string }} properties */
export function NewKey({ prefix }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const [key, setKey] = useState(() => prefix + uuid());
  const [usedKey, setUsedKey] = useState(/** @type {string | undefined} */ (undefined));
  useLayoutEffect(() => {
    input.current?.focus();
    input.current?.setSelectionRange(prefix.length, key.length);
  }, []);
  const submit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    // After an error, the form of the map shows it.
    const record = await readRecord(key).catch(() => undefined);
    if (record?.map) setUsedKey(key);
    else if (input.current?.value === key) go("maps", "id", key);
  };
  return html`<h2>${texts.add}</h2>
    <form onSubmit=${submit}>
      <label>${t.keys.key}<input ref=${input} required maxlength="1024" autocomplete="off" aria-invalid=${key === usedKey} value=${key} onInput=${(/** @type {any} */ event) => setKey(event.target.value)} /></label>
      ${key === usedKey && html`<p class="failure" role="alert">${texts.keyExists} <a href=${link("maps", "id", key)}>${texts.openExisting}</a></p>`}
      <div class="actions"><button class="main">${t.common.add}</button></div>
    </form>`;
}
