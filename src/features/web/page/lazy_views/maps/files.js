// The files in a field of a record: images are shown, and each file can be saved.
import { attachmentsOf, parseAttachment } from "../../../../../../clients/javascript/src/client.js";
import { path, safeUrl, sleep } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, saveFile } from "../../data.js";
import { texts } from "../../texts/maps.js";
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
  const distinct = [...new Map(files.map((file) => [file.file, file])).values()];
  return html`<div id=${id} class="files">${distinct.map((file) => html`<${File} key=${file.file} file=${{ ...file, record }} />`)}</div>`;
}

/** @param {{ file: Attachment }} properties */
function File({ file }) {
  const url = useImage(file);
  const { run, isRunning, error } = useAction();
  const save = async () => saveFile(await fetchFile(file), nameOf(file));
  return html`<figure>
    ${url && html`<img src=${url} alt=${nameOf(file)} />`}
    <figcaption>
      <button type="button" class="link" aria-disabled=${isRunning} onClick=${() => run(save)}>${nameOf(file)}</button>
      <small class="muted">${formatSize(file.size)}</small>
      <${Failure} error=${Object(error).status === 409 ? texts.fileIncomplete : error} />
    </figcaption>
  </figure>`;
}

/** The images on the screen, by record and file. A record can name one file many times. @type {Map<string, ReturnType<typeof loadImage>>} */
const images = new Map();

/** Downloads an image until it arrives, or until `closing` aborts. @param {Attachment} file */
function loadImage(file) {
  const closing = new AbortController();
  const { signal } = closing;
  /** @returns {Promise<string>} */
  const load = async () => {
    while (!signal.aborted) {
      try {
        return await safeUrl(await fetchFile(file, signal));
      } catch (error) {
        if (Object(error).kind === "forbidden") break;
        await sleep(RETRY_MS);
      }
    }
    return "";
  };
  const url = load();
  signal.addEventListener("abort", () => url.then(URL.revokeObjectURL));
  return { url, closing, users: 0 };
}

/** Returns the URL of an image once it has arrived. @param {Attachment} file */
function useImage(file) {
  const [url, setUrl] = useState("");
  useEffect(() => {
    if (!IMAGE_TYPE.test(file.type) || file.size > MAX_IMAGE_BYTES) return;
    const id = JSON.stringify([file.record, file.file]);
    const image = images.get(id) ?? loadImage(file);
    images.set(id, image);
    image.users++;
    image.url.then(setUrl);
    return () => {
      if (--image.users > 0) return;
      images.delete(id);
      image.closing.abort();
    };
  }, []);
  return url;
}
