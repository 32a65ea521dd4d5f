// The files in a field of a record: images are shown, and each file can be saved.
import { attachmentsOf, parseAttachment } from "../../../../../../clients/javascript/src/copy/app/files/attachment.js";
import { path, safeUrl } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, saveFile } from "../../data.js";
import { formatSize } from "../../texts.js";
import { Failure, html, useAction } from "../../ui.js";
import { useEffect, useState } from "../../vendor/hooks.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Attachment & { record?: string }} Attachment */

const IMAGE_TYPE = /^image\/(png|jpeg|gif|webp|avif|svg\+xml)$/;
const MAX_IMAGE_BYTES = 20_000_000;
/** A record can arrive before its file. */
const RETRY_MS = 5_000;

/** Returns the files of a field that has nothing else. @param {unknown} value */
export function filesOf(value) {
  const single = parseAttachment(value);
  const files = attachmentsOf(value);
  if (single) return [single];
  return files.length && files.length === Object.keys(Object(value)).length ? files : [];
}

/** @param {Attachment} file */
export const nameOf = ({ name, type }) => name ?? type;

/** @param {Attachment} file @param {AbortSignal} [signal] */
async function fetchFile({ file, type, record }, signal) {
  /** @type {Response} */
  const response = await grapevine.request("GET", path("files", file), { query: { record }, isRaw: true, signal });
  return new Blob([await response.blob()], { type });
}

/** @param {{ id: string, record: string, files: Attachment[] }} properties */
export function Files({ id, record, files }) {
  return html`<div id=${id} class="files">${files.map((file) => html`<${File} key=${file.file} file=${{ ...file, record }} />`)}</div>`;
}

/** @param {{ file: Attachment }} properties */
function File({ file }) {
  const url = useImage(file);
  const { run, isRunning, error } = useAction();
  const save = async () => saveFile(await fetchFile(file), nameOf(file));
  return html`<figure>
    ${url && html`<img src=${url} alt=${nameOf(file)} />`}
    <figcaption>
      <button type="button" class="link" disabled=${isRunning} onClick=${() => run(save)}>${nameOf(file)}</button>
      <small class="muted">${formatSize(file.size)}</small>
      <${Failure} error=${error} />
    </figcaption>
  </figure>`;
}

/** Returns the URL of an image once it has arrived. @param {Attachment} file */
function useImage(file) {
  const [url, setUrl] = useState("");
  useEffect(() => () => URL.revokeObjectURL(url), [url]);
  useEffect(() => {
    const closing = new AbortController();
    const { signal } = closing;
    const load = () =>
      fetchFile(file, signal).then(
        async (blob) => signal.aborted || setUrl(await safeUrl(blob)),
        () => signal.aborted || setTimeout(load, RETRY_MS),
      );
    if (IMAGE_TYPE.test(file.type) && file.size <= MAX_IMAGE_BYTES) load();
    return () => closing.abort();
  }, []);
  return url;
}
