// Key-values: browse by prefix, look at a value, and change it.
import { indentJson, safeUrl } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, list, mayWrite, now, read, saveFile } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatNumber, formatSize } from "../../texts.js";
import { Ago, ask, deleteOpenItem, Failure, go, html, link, notify, useAction, useData } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";
import { CountButtons } from "./count_buttons.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").KeyEntry} KeyEntry */

/** A larger text is not shown, because it would make the page slow. */
const MAX_PREVIEW_BYTES = 500_000;
/** The images that browsers show. An image cannot run scripts. */
const IMAGE = /^image\/(png|jpeg|gif|webp|avif|svg\+xml)/;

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
    ...${{ name: "keys", route, read: readPage, Item: KeyView, New: Editor }}
    idOf=${(/** @type {KeyEntry} */ entry) => entry.key}
    detail=${(/** @type {KeyEntry} */ entry) => formatSize(entry.size)}
  />`;
}

/** @typedef {{ type: string, blob: Blob, text?: string, expires?: string | null }} Value */

/** @param {string} key @returns {Promise<Value | undefined>} */
function readValue(key) {
  const fromNode = async () => {
    const response = await grapevine.kv.get(key);
    if (!response) return undefined;
    const blob = await response.blob();
    return show(response.headers.get("Content-Type") ?? "", blob, response.headers.get("Grapevine-Expires"));
  };
  return read("kv", fromNode, async (copy) => {
    const value = await copy.get("kv", key);
    return value && show(value.content_type, new Blob([value.text ?? ""]));
  });
}

/** @param {string} type @param {Blob} blob @param {string | null} [expires] @returns {Promise<Value>} */
async function show(type, blob, expires) {
  if (IMAGE.test(type) || blob.size > MAX_PREVIEW_BYTES) return { type, blob, expires };
  const text = await blob
    .arrayBuffer()
    .then(
      (bytes) => new TextDecoder("utf-8", { fatal: true }).decode(bytes),
      () => undefined,
    )
    .catch(() => undefined);
  return { type, blob, expires, text };
}

/** @param {{ name: string }} properties */
function KeyView({ name }) {
  const { data: stored, error, isLoaded } = useData(() => readValue(name), [name]);
  // A text that is being edited must stay if somebody deletes the key.
  const isEdited = useRef(() => false);
  const last = useRef(stored);
  if (stored || !isEdited.current()) last.current = stored;
  const data = last.current;
  const { run, error: failure } = useAction();
  if (!isLoaded) return null;
  const remove = async () => {
    if (!(await ask(t.keys.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => now(() => grapevine.kv.delete(name), { collection: "kv", key: name, op: "delete" }), "keys");
  };
  return html`<h2 class="mono">${name}</h2>
    <${Failure} error=${error ?? failure} />
    ${!stored && !error && html`<p class="muted">${t.errors["not-found"]}</p>`}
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
              : html`${NUMBER.test(data.text) && html`<${Counted} name=${name} text=${data.text} />`}<${Editor} name=${name} type=${data.type} text=${data.text} isEdited=${isEdited} />`
        }
        <div class="actions">
          <button type="button" onClick=${() => saveFile(data.blob, name.split("/").pop() || name)}>${t.common.download}</button>
          ${mayWrite && html`<button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>`}
        </div>`
    }`;
}

/** A number that all nodes can count at the same time. @param {{ name: string, text: string }} properties */
function Counted({ name, text }) {
  const { run, isRunning, error } = useAction();
  return html`<p class="big-value" aria-live="polite">${formatNumber(BigInt(text))}</p>
    <${CountButtons} count=${(/** @type {number} */ change) => run(() => grapevine.kv.add(name, change))} isRunning=${isRunning} />
    <${Failure} error=${error} />`;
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

/**
 * The form for a new key, or for the text of one. If somebody else changes the text, what this person has typed stays.
 * @param {{ name?: string, type?: string, text?: string, isEdited?: { current: () => boolean } }} properties
 */
function Editor({ name, type = "text/plain; charset=utf-8", text = "", isEdited }) {
  const { run, isRunning, error } = useAction();
  const [begun, begin] = useState(text);
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  useEffect(() => {
    if ([begun, text].includes(area.current?.value ?? begun)) begin(text);
  }, [text]);
  const saved = useRef(/** @type {string | undefined} */ (undefined));
  const field = (/** @type {string} */ id) => /** @type {any} */ (area.current?.form?.elements.namedItem(id))?.value ?? "";
  const editOf = () => ({
    collection: "kv",
    key: name ?? field("key"),
    op: "put",
    text: field("value"),
    content_type: field("type") || type,
  });
  // A text area has no other line breaks.
  const hasChanges = () =>
    Boolean(area.current) &&
    ![begun, text, saved.current ?? begun].some((version) => version.replace(/\r\n?/g, "\n") === field("value"));
  if (isEdited) isEdited.current = hasChanges;
  useUnsaved(() => hasChanges() && { edit: { ...editOf(), key: editOf().key || t.keys.add } });
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const edit = editOf();
    const { key, text: value, content_type: kind } = edit;
    run(async () => {
      if (kind.includes("json")) JSON.parse(value);
      const ttl = Number(field("ttl")) || undefined;
      const put = () => grapevine.kv.put(key, value, { type: kind, ttl });
      // An edit that waits has no lifetime.
      await (ttl ? put() : now(put, edit));
      saved.current = value;
      notify(t.common.saved);
      go("keys", "id", key);
    });
  };
  const format = (/** @type {any} */ event) => {
    const area = event.target.form.elements.value;
    run(async () => (area.value = indentJson(area.value)));
  };
  return html`<form onSubmit=${submit}>
    ${
      name === undefined &&
      html`        <label>${t.keys.key}<input name="key" required maxlength="1024" class="mono" autofocus autocomplete="off" /></label>
        <div class="columns">
          <label>${t.keys.type}<input name="type" value=${type} list="types" /></label>
          <label>${t.keys.ttl}<input name="ttl" type="number" min="1" placeholder=${t.keys.ttlHelp} /></label>
          <datalist id="types">
            <option value="text/plain; charset=utf-8"></option>
            <option value="application/json"></option>
          </datalist>
        </div>`
    }
    <label
      >${t.keys.value}<textarea name="value" class="mono" rows="12" spellcheck=${false} readonly=${!mayWrite} ref=${area} key=${begun} defaultValue=${begun}></textarea>
    </label>
    <${Failure} error=${error} />
    <div class="actions">
      ${mayWrite && html`<button class="main" disabled=${isRunning}>${t.common.save}</button>`}
      ${type.includes("json") && html`<button type="button" onClick=${format}>${t.keys.format}</button>`}
      ${name === undefined && html`<a class="button" href=${link("keys")}>${t.common.cancel}</a>`}
    </div>
  </form>`;
}
