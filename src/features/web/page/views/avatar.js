// The photo of a contact, or its initials.
import { safeUrl } from "../../../../../clients/javascript/src/util.js";
import { grapevine } from "../data.js";
import { html } from "../ui.js";
import { useEffect, useState } from "../vendor/hooks.js";

/** @typedef {Pick<import("../../../../../clients/javascript/src/client.js").Contact, "id" | "name"> & Partial<import("../../../../../clients/javascript/src/client.js").Contact>} Pictured */

/** Maximum number of photos in memory. */
const MAX_PHOTOS = 200;
/** Maximum number of photos that load at once. Browsers allow six connections, and the list needs some. */
const MAX_LOADING = 3;
/** The number of colours in `contacts.css`. */
const COLOURS = 8;

/** The photos by contact and version. They are blobs, because an image cannot send the access token. @type {Map<string, Blob>} */
const photos = new Map();
/** The loads that wait, of avatars that are still visible. @type {Set<() => Promise<void>>} */
const queue = new Set();
let loading = 0;

async function loadNext() {
  const [load] = queue;
  if (!load || loading === MAX_LOADING) return;
  queue.delete(load);
  loading++;
  // Without the photo, the initials stay.
  await load().catch(() => {});
  loading--;
  loadNext();
}

/** @param {{ contact: Pictured, alt?: string }} properties */
export function Avatar({ contact: { id, name, photo, updated_at }, alt = "" }) {
  const key = photo && "href" in photo ? `${id} ${updated_at}` : "";
  const [image, setImage] = useState({ id: "", url: "" });
  useEffect(() => {
    if (!key) return;
    let isCurrent = true;
    const load = async () => {
      const blob = photos.get(key) ?? (await grapevine.contacts.photo(id));
      photos.set(key, blob);
      if (photos.size > MAX_PHOTOS) photos.delete([...photos.keys()][0]);
      if (isCurrent) setImage({ id, url: await safeUrl(blob) });
    };
    if (photos.has(key)) load();
    else queue.add(load);
    loadNext();
    return () => {
      isCurrent = false;
      queue.delete(load);
    };
  }, [key]);
  useEffect(() => () => URL.revokeObjectURL(image.url), [image]);
  if (key && image.id === id)
    return html`<img class="avatar" src=${image.url} alt=${alt} onError=${() => setImage({ id: "", url: "" })} />`;
  const colour = [...name].reduce((sum, letter) => sum + (letter.codePointAt(0) ?? 0), 0) % COLOURS;
  return html`<span class=${`avatar colour-${colour}`} aria-hidden="true">${initials(name)}</span>`;
}

/** The first letters of the first and the last word. @param {string} name */
function initials(name) {
  const words = name.split(/[^\p{L}\p{M}\p{N}]+/u).filter(Boolean);
  const chosen = words.length > 1 ? [words[0], words[words.length - 1]] : words;
  return chosen
    .map((word) => [...word][0])
    .join("")
    .toUpperCase();
}
