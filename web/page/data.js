// The data of the page: from a node if one responds, otherwise from the copy in this browser.
import { applyEdit } from "../client/edits.js";
import { GrapevineError } from "../client/error.js";
import { Grapevine } from "../client/grapevine.js";
import { LocalCopy } from "../client/local_copy.js";
import { language } from "./texts.js";

/** @typedef {import("../client/client.js").Contact} Contact */
/** @typedef {import("../client/client.js").Edit} Edit */
/** @template T @typedef {import("../client/client.js").Page<T>} Page */

/** The fields that a row of the list shows. */
const LISTED = "name,organization,title,conflicts";
const FIRST_ROWS = 100;
const MORE_ROWS = 1_000;
const sorter = new Intl.Collator(language);

/** Other members of the cluster take over if the node of this page fails, also when the page opens without it. */
const members = /** @type {string[]} */ (JSON.parse(localStorage.getItem("members") ?? "[]"));

export const grapevine = new Grapevine({
  nodes: [location.origin, ...members],
  token: localStorage.getItem("token") ?? "",
  rounds: 1,
  timeoutMs: 5_000,
});

/** The copy for work without a network. Undefined if the browser keeps no data. @type {LocalCopy | undefined} */
export let copy;

/** Sends `change` when data has changed, here or on a node, and when the connection to the nodes ends or is back. */
export const changes = new EventTarget();

/** Opens the copy, and finds the other members. */
export async function open() {
  copy = await LocalCopy.open(grapevine).catch(() => undefined);
  let wasOnline = copy?.state.isOnline;
  const emitChange = () => {
    everyone = undefined;
    changes.dispatchEvent(new Event("change"));
  };
  copy?.addEventListener("change", emitChange);
  copy?.addEventListener("state", () => {
    if (wasOnline === copy?.state.isOnline) return;
    wasOnline = copy?.state.isOnline;
    emitChange();
  });
  const remember = () =>
    localStorage.setItem("members", JSON.stringify(grapevine.nodes.filter((node) => node !== location.origin)));
  grapevine.discover().then(remember, () => {});
}

/** What the access token allows. It never changes. @type {Partial<import("../client/client.js").AccessToken>} */
const rights = JSON.parse(localStorage.getItem("rights") ?? "{}");

/** Whether this person may change data, and the cluster. Others see no buttons for that. */
export const mayWrite = rights.role !== "read";
export const mayManage = [undefined, "admin"].includes(rights.role);

/** The view that shows a collection. @param {string} collection */
export function viewOf(collection) {
  return collection === "kv" ? "keys" : collection;
}

/** Whether the access token allows a view. @param {string} view */
export function mayOpen(view) {
  const { collection, key } = rights;
  const hasData = !collection || (viewOf(collection) === view && !key);
  return view === "cluster" || (hasData && (view !== "access" || mayManage));
}

/** The response to a wrong access token. The page asks nothing after it, because nodes lock out who tries too often. */
let refusal = /** @type {unknown} */ (undefined);

/** The request for the first access token. The node can refuse other requests before the token arrives here. */
let closing = /** @type {Promise<unknown> | undefined} */ (undefined);

/** Creates the first access token, and uses it from now on. */
export function createFirstToken() {
  const created = grapevine.tokens.createFirst().then(({ token }) => {
    localStorage.setItem("token", token);
    grapevine.token = token;
    return token;
  });
  closing = created.catch(() => {});
  return created;
}

/** Returns the state of the cluster. @returns {ReturnType<typeof grapevine.cluster.status>} */
export async function readStatus() {
  if (refusal) throw refusal;
  const { token } = grapevine;
  try {
    return await grapevine.cluster.status();
  } catch (error) {
    if (/** @type {GrapevineError} */ (error).status === 401) {
      await closing;
      if (token !== grapevine.token) return readStatus();
      refusal = error;
      copy?.close();
    }
    throw error;
  }
}

/** Whether no node responded. @param {unknown} error */
export function isUnreachable(error) {
  return error instanceof GrapevineError && error.status === 0;
}

/** @param {string} token */
export async function signIn(token) {
  const given = new Grapevine({ nodes: grapevine.nodes, token, rounds: 1 });
  await given.cluster.status();
  localStorage.setItem("rights", JSON.stringify(await given.tokens.own()));
  localStorage.setItem("token", token);
  location.reload();
}

export async function signOut() {
  await copy?.delete();
  localStorage.removeItem("token");
  localStorage.removeItem("rights");
  location.reload();
}

/**
 * Reads a page of contacts.
 * @param {{ q: string, group: string }} query
 * @param {string | null} cursor
 * @returns {Promise<Page<Contact>>}
 */
export async function listContacts({ q, group }, cursor) {
  if (copy?.state.isOnline !== false || cursor) {
    try {
      return await grapevine.contacts.list({
        q,
        group,
        cursor,
        fields: LISTED,
        limit: cursor ? MORE_ROWS : FIRST_ROWS,
        ...(!q && { locale: language }),
      });
    } catch (error) {
      if (!isUnreachable(error) || !copy) throw error;
    }
  }
  const words = plain(q).split(" ").filter(Boolean);
  const digits = /^[+\d\s()./-]+$/.test(q) && q.replace(/\D/g, "").replace(/^0+/, "");
  const items = (await contactsInCopy()).filter(({ contact, text }) => {
    const hasWords = words.every((word) => text.includes(WITHOUT_SPACES.test(word) ? word : ` ${word}`));
    const isFound = hasWords || (digits && contact.phones.some(({ number }) => number.replace(/\D/g, "").includes(digits)));
    return isFound && (!group || contact.groups.includes(group));
  });
  return { items: items.map(({ contact }) => contact), next: null };
}

/** @type {Promise<{ contact: Contact, text: string }[]> | undefined} */
let everyone;

/** The contacts of the copy by name, each with the words by which it is found. */
function contactsInCopy() {
  everyone ??= /** @type {LocalCopy} */ (copy).list("contacts").then((all) => {
    const found = all.map(({ value }) => ({ contact: /** @type {Contact} */ (value), text: searched(value) }));
    return found.sort((one, other) => sorter.compare(one.contact.name, other.contact.name));
  });
  return everyone;
}

/** @param {Contact} contact */
function searched(contact) {
  const { name, nickname, organization, groups, emails, phones } = contact;
  const digits = phones.map(({ number }) => number.replace(/\D/g, ""));
  return ` ${plain([name, nickname, organization, ...groups, ...emails.map(({ address }) => address), ...digits].join(" "))}`;
}

/** Scripts without spaces between words: a match can begin at any character. */
const WITHOUT_SPACES = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]/u;
/** @type {Record<string, string>} */
const LETTERS = { đ: "d", ð: "d", ø: "o", ł: "l", ß: "ss", æ: "ae", œ: "oe", þ: "th", ı: "i" };

/** Removes accents, case and punctuation, as the nodes do for a search. @param {string} text */
function plain(text) {
  const letters = text.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();
  return letters
    .replace(/[đðøłßæœþı]/g, (letter) => LETTERS[letter])
    .replace(/[^\p{L}\p{N}]+/gu, " ")
    .trim();
}

/**
 * Reads a contact, with the edits that wait. Returns undefined if it does not exist.
 * @param {string} id
 * @returns {Promise<{ contact: Contact, isWaiting: boolean } | undefined>}
 */
export async function readContact(id) {
  const edits = ((await copy?.edits()) ?? []).filter(({ collection, key }) => collection === "contacts" && key === id);
  let contact;
  try {
    contact = await grapevine.contacts.get(id);
    await copy?.keep("contacts", id, contact);
    contact = edits.reduce(applyEdit, contact);
  } catch (error) {
    const isGone = error instanceof GrapevineError && error.status === 404;
    if (!copy || !(isGone || isUnreachable(error))) throw error;
    contact = isGone && !edits.length ? undefined : await copy.get("contacts", id);
  }
  return contact && { contact, isWaiting: edits.length > 0 };
}

/**
 * Edits a contact or a map. The edit is kept in this browser until a node has it. Waits a moment for that.
 * @param {Edit} change
 * @param {Contact | import("../client/client.js").MapEntry} [read] What the person saw.
 */
export async function edit(change, read) {
  const localCopy = /** @type {LocalCopy} */ (copy);
  await localCopy.edit(change, read);
  if (localCopy.state.isOnline) await localCopy.sync().catch(() => {});
  else navigator.storage?.persist?.().catch(() => {});
}

/**
 * Does something on a node, or, if none can be reached, keeps the edit until then.
 * @param {() => Promise<unknown>} act
 * @param {Edit} edit
 */
export async function now(act, edit) {
  try {
    await act();
  } catch (error) {
    // Only a count must not be repeated if the node may have it.
    const isCount = edit.collection === "counters" && /** @type {GrapevineError} */ (error).mayHaveHappened;
    if (!copy || !isUnreachable(error) || isCount) throw error;
    await copy.edit(edit);
  }
}

/**
 * Lists the entities of a collection: from a node, or from the copy.
 * @template T
 * @param {() => Promise<Page<T>>} fetchPage
 * @param {string} collection
 * @param {string} prefix
 * @param {(key: string, value: any) => T} show
 * @returns {Promise<Page<T>>}
 */
export async function list(fetchPage, collection, prefix, show) {
  try {
    return await fetchPage();
  } catch (error) {
    if (!copy || !isUnreachable(error)) throw error;
    const items = await copy.list(collection, prefix);
    return { items: items.map(({ key, value }) => show(key, value)), next: null };
  }
}

/** Saves what comes from a node as a file. @param {Blob} blob @param {string} name */
export function saveFile(blob, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
