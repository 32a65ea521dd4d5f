// Reads the value of a key, and saves one without replacing anything that the person has not seen.
import { path } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, now, onlyKey, read } from "../../data.js";
import { texts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { ask } from "../../ui.js";

/** A larger text is not shown, because it would make the page slow. */
export const MAX_PREVIEW_BYTES = 500_000;
/** The images that browsers show. An image cannot run scripts. */
export const IMAGE = /^image\/(png|jpeg|gif|webp|avif|svg\+xml)/;
/** A save waits for a node until its request times out, because the copy may be behind. */
const SAVE_WAIT_MS = 10_000;
/** Maximum length of the other value in a question, in characters. */
const MAX_QUOTED = 200;

/**
 * @typedef {object} Value
 * @property {string} type
 * @property {Blob} blob
 * @property {string} [text] Missing for an image, for bytes that are no text, and for a large value.
 * @property {string | null} [expires]
 * @property {string | null} [etag] Only a node gives it.
 * @property {number} [clockOffsetMs] How far the clock of the node is ahead of this device.
 */

/** A text area has no other line breaks. @param {string} text */
export const withLineFeeds = (text) => text.replace(/\r\n?/g, "\n");

/** @param {string} key @returns {Promise<Value | undefined>} */
async function fromNode(key) {
  const response = await grapevine.kv.get(key);
  if (!response) return undefined;
  const { headers } = response;
  // `Date` has whole seconds, so a clock within that second counts as right.
  const aheadMs = Date.parse(headers.get("Date") ?? "") - Date.now() || 0;
  return withText({
    type: headers.get("Content-Type") ?? "",
    blob: await response.blob(),
    expires: headers.get("Grapevine-Expires"),
    etag: headers.get("ETag"),
    clockOffsetMs: aheadMs > 0 ? aheadMs : Math.min(0, aheadMs + 1_000),
  });
}

/** @param {string} key @param {{ get: (collection: "kv", key: string) => Promise<any> }} copy */
async function fromCopy(key, copy) {
  const value = await copy.get("kv", key);
  if (!value) return undefined;
  const { content_type: type, text, base64 = "", expires_at: expires } = value;
  const content = text ?? Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));
  return withText({ type, blob: new Blob([content], { type }), expires });
}

/** @param {Value} value @returns {Promise<Value>} */
async function withText(value) {
  if (IMAGE.test(value.type) || value.blob.size > MAX_PREVIEW_BYTES) return value;
  const bytes = await value.blob.arrayBuffer();
  try {
    return { ...value, text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes) };
  } catch {
    return value;
  }
}

/** @param {string} key */
export function readValue(key) {
  return read(
    "kv",
    () => fromNode(key),
    (copy) => fromCopy(key, copy),
  );
}

/** Reads the value that a save would replace. @param {string} key */
function readCurrent(key) {
  // A `get` of a new key would fail. The shortest key with this prefix is the first of the list.
  const ifListed = async () => {
    if (onlyKey) return fromNode(key);
    const { items } = await grapevine.kv.list({ prefix: key, limit: 1 });
    return items[0]?.key === key ? fromNode(key) : undefined;
  };
  return read("kv", ifListed, (copy) => fromCopy(key, copy), SAVE_WAIT_MS);
}

/**
 * @typedef {object} KeyDraft
 * @property {string} key
 * @property {string} text
 * @property {string} type
 * @property {string} [base] The text that the person has edited. A new key has none.
 * @property {string} [ttl] The lifetime of a new key. An edited key keeps its own.
 */

/** Returns false if the person decides not to replace another value. @param {KeyDraft} draft @returns {Promise<boolean>} */
export async function saveValue(draft) {
  const { key, type, base } = draft;
  const current = await readCurrent(key);
  const currentText = current?.text === undefined ? undefined : withLineFeeds(current.text);
  const isNew = base === undefined;
  if (!isNew && currentText === draft.text) return true;
  // Only the copy has this value, and an edit that waits would remove the lifetime.
  if (!isNew && current?.expires && !current.etag) throw new Error(texts.lifetimeNeedsNode);
  const isExpected = isNew ? !current : currentText === base;
  if (!isExpected && !(await confirmReplace(draft, current))) return false;

  const hasCrLf = !isNew && current?.text?.includes("\r\n") && !/(?<!\r)\n/.test(current.text);
  const text = hasCrLf ? draft.text.replaceAll("\n", "\r\n") : draft.text;
  const ttl = isNew ? draft.ttl : remainingLifetime(current);
  /** @type {Record<string, string>} */
  const headers = { "Content-Type": type };
  if (!current) headers["If-None-Match"] = "*";
  else if (current.etag) headers["If-Match"] = current.etag;
  const put = () => grapevine.request("PUT", path("kv", key), { body: text, headers, query: { ttl } });
  try {
    // An edit that waits cannot have a lifetime.
    await (ttl ? put() : now(put, { collection: "kv", key, op: "put", text, content_type: type }));
    return true;
  } catch (error) {
    // The value has changed again, for example while the question was open.
    if (Object(error).kind === "precondition-failed" && !isExpected) return saveValue(draft);
    throw error;
  }
}

/** A put without a lifetime removes the one that the key has. @param {Value} [value] */
function remainingLifetime(value) {
  if (!value?.expires) return undefined;
  return `${Math.max(1, Date.parse(value.expires) - Date.now() - (value.clockOffsetMs ?? 0))}ms`;
}

/** @param {KeyDraft} draft @param {Value} [current] */
function confirmReplace({ key, base }, current) {
  const no = t.unsaved.stay;
  if (!current) return ask(texts.keyDeleted, { help: texts.keyDeletedHelp, yes: t.common.save, no });
  const { text } = current;
  const help = text && texts.currentValue(text.length > MAX_QUOTED ? `${text.slice(0, MAX_QUOTED)}…` : text);
  return ask(base === undefined ? texts.keyExists(key) : texts.keyChanged, { help, yes: texts.replace, no });
}
