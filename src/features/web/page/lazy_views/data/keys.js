// Key-values: browse by prefix, look at a value, and change it.
import { safeUrl } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, list, mayWrite, now, onlyKey, saveFile } from "../../data.js";
import { texts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { formatNumber, formatSize } from "../../texts.js";
import { Ago, ask, deleteOpenItem, Failure, html, useAction, useData } from "../../ui.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";
import { CountButtons } from "./count_buttons.js";
import { KeyEditor } from "./key_editor.js";
import { IMAGE, MAX_PREVIEW_BYTES, readValue } from "./key_value.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").KeyEntry} KeyEntry */

/** What the nodes can add to. */
const NUMBER = /^-?\d{1,19}$/;

/** @param {{ route: string[] }} properties */
export default function Keys({ route }) {
  const readPage = (/** @type {string} */ prefix, /** @type {string | null} */ cursor) =>
    list(
      () => grapevine.kv.list({ prefix, cursor, limit: 500 }),
      "kv",
      prefix,
      (key, value) => ({ key, ...value }),
      cursor,
    );
  return html`<${Browser}
    ...${{ name: "keys", route, read: readPage, Item: KeyView, New: KeyEditor }}
    idOf=${(/** @type {KeyEntry} */ entry) => entry.key}
    detail=${(/** @type {KeyEntry} */ entry) => formatSize(entry.size)}
  />`;
}

/** @param {{ name: string }} properties */
function KeyView({ name }) {
  const { data: stored, error, isLoaded } = useData(() => readValue(name), [name]);
  // A text that is being edited must stay if somebody deletes the key, or stores a picture in it.
  const isEdited = useRef(false);
  const last = useRef(stored);
  if (stored?.text !== undefined || !isEdited.current) last.current = stored;
  const data = last.current;
  const { run, error: failure } = useAction();
  if (!isLoaded) return null;
  const remove = async () => {
    if (!(await ask(t.keys.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => now(() => grapevine.kv.delete(name), { collection: "kv", key: name, op: "delete" }), "keys");
  };
  return html`<h2 class="mono">${name}</h2>
    <${Failure} error=${failure ?? error} />
    ${!stored && !error && html`<p class="muted">${onlyKey ? texts.noValue : t.errors["not-found"]}</p>`}
    ${!data && !error && onlyKey && mayWrite && html`<${KeyEditor} name=${name} />`}
    ${
      data &&
      html`<p class="muted">
          ${data.type} · ${formatSize(data.blob.size)} ${data.expires && html`· ${t.keys.expires} <${Ago} at=${data.expires} />`}
        </p>
        ${
          IMAGE.test(data.type)
            ? html`<${Picture} blob=${data.blob} name=${name} />`
            : data.text === undefined
              ? html`<p>${data.blob.size > MAX_PREVIEW_BYTES ? t.keys.large : t.keys.binary}</p>`
              : html`${NUMBER.test(data.text) && html`<${Counted} name=${name} text=${data.text} />`}<${KeyEditor} name=${name} value=${data} isEdited=${isEdited} />`
        }
        <div class="actions">
          <button type="button" onClick=${() => saveFile(data.blob, name.split("/").pop() || name)}>${t.common.download}</button>
          ${mayWrite && html`<button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>`}
        </div>`
    }`;
}

/** A number that all nodes can count at the same time. @param {{ name: string, text: string }} properties */
function Counted({ name, text }) {
  return html`<p class="big-value" aria-live="polite">${formatNumber(BigInt(text))}</p>
    <${CountButtons} count=${(/** @type {number} */ by) => grapevine.kv.add(name, by)} />`;
}

/** @param {{ blob: Blob, name: string }} properties */
function Picture({ blob, name }) {
  const [source, setSource] = useState("");
  useEffect(() => {
    const address = safeUrl(blob);
    address.then(setSource);
    return () => address.then(URL.revokeObjectURL);
  }, [blob]);
  return source && html`<img class="picture" src=${source} alt=${name} />`;
}
