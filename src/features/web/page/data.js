// The data of the page: from a node if one responds, otherwise from the copy in this browser.
//
// An admin's token opens all data. So the page stores neither that token nor a copy, unless the person chooses a copy.
import { ALL_RIGHTS, assignDatabase } from "../../../../clients/javascript/src/copy/app/accounts.js";
import { openDatabase } from "../../../../clients/javascript/src/copy/database.js";
import { applyEdits } from "../../../../clients/javascript/src/copy/edits.js";
import { persistUnsentWork } from "../../../../clients/javascript/src/copy/persistence.js";
import { SyncedStore } from "../../../../clients/javascript/src/copy/synced_store.js";
import { GrapevineError } from "../../../../clients/javascript/src/error.js";
import { Grapevine } from "../../../../clients/javascript/src/grapevine.js";
import { safeUrl, sleep } from "../../../../clients/javascript/src/util.js";
import { searchContacts } from "./contact_search.js";
import { language, t } from "./texts.js";

/** @typedef {import("../../../../clients/javascript/src/client.js").Contact} Contact */
/** @typedef {import("../../../../clients/javascript/src/client.js").Edit} Edit */
/** @typedef {import("../../../../clients/javascript/src/client.js").PendingChange} PendingChange */
/** @typedef {import("../../../../clients/javascript/src/copy/synchronizer.js").LoadSync} LoadSync */
/** @template T @typedef {import("../../../../clients/javascript/src/client.js").Page<T>} Page */

/** The fields that a row of the list shows. */
const LISTED = "name,organization,title,phones,conflicts,groups,photo,updated_at,version";
const FIRST_ROWS = 100;
const MORE_ROWS = 1_000;
/** The wait for a node before the page shows the copy: for one entity, and for a list. */
const ENTITY_WAIT_MS = 300;
export const LIST_WAIT_MS = 1_500;
/** The maximum wait of a form for the result of its edit. A later result is shown as a message. */
export const EDIT_WAIT_MS = 3_000;

/** The path under which a proxy serves the node, such as `/gv`; usually empty. */
export const PATH = location.pathname.replace(/\/+$/, "");
export const NODE_URL = location.origin + PATH;
/** Clusters under different paths of one origin must not share a token or a copy. @param {string} name */
export const scoped = (name) => name + PATH;

export const storedToken = () => localStorage.getItem(scoped("token")) ?? "";

/** The public part of an access token; empty without one. @param {string | null} token */
const tokenId = (token) => token?.split(".")[1] ?? "";

/** True if the person has ticked "Keep a copy on this device" for this token. @param {string} token */
export const isCopyChosen = (token) => localStorage.getItem(scoped("keepCopy")) === tokenId(token);

/**
 * Other nodes take over if the node of this page fails, also when the page opens without it.
 * @type {{ tokenId?: string, urls?: string[] }}
 */
const failover = JSON.parse(localStorage.getItem(scoped("failover")) ?? "{}");

export const grapevine = new Grapevine({
  nodes: NODE_URL,
  failoverUrls: failover.tokenId === tokenId(storedToken()) ? failover.urls : [],
  token: storedToken(),
  rounds: 1,
  timeoutMs: 5_000,
  onUnauthorized,
});

/** The copy for work without a network. Undefined without `keepsCopy`, or if the browser keeps no data. @type {SyncedStore | undefined} */
export let copy;

/** The store with the unsent edits: the copy, or what is left of it. @type {SyncedStore | undefined} */
export let outbox;

/** False while this tab works with an admin's token, and must write nothing to the device. */
export let keepsCopy = true;

const loadWithoutCopy = () => import("./lazy_views/without_copy.js");

/**
 * Sends `change` when data has changed, here or on a node, and when the connection to the nodes ends or is back. Sends `access`
 * when `signedOut` changes, `state` when `keepsCopy` or the state of the outbox changes, and `refused` before a 401 ends the
 * access of a tab without a copy.
 */
export const changes = new EventTarget();

function emitChange() {
  everyone = undefined;
  changes.dispatchEvent(new Event("change"));
}

/** The page reads a larger collection from the node, instead of copying it. */
const MAX_COPIED = 20_000;

/** The only token without a stored description is the first of a cluster. */
const FIRST_TOKEN = { name: "first", rights: ALL_RIGHTS };

/** True if the page works without a copy, because this browser has one of an older version. */
export let hasOldCopy = false;

/** Returns the database of the user of a token. It needs no node. @param {string} token @param {object} info Its description. */
async function databaseOf(token, info) {
  try {
    return (await assignDatabase(scoped("grapevine"), token, { ...FIRST_TOKEN, ...info }))?.database;
  } catch (error) {
    hasOldCopy = error instanceof GrapevineError && error.kind === "old-copy";
  }
}

/** @param {LoadSync} loadSync @param {boolean} isSignedOut */
async function openStore(loadSync, isSignedOut) {
  // Without access, the copy of the last user is only cleared, and its edits are counted.
  const database = (isSignedOut && localStorage.getItem(scoped("database"))) || (await databaseOf(grapevine.token, rights));
  if (!database) return undefined;
  localStorage.setItem(scoped("database"), database);
  const store = new SyncedStore(grapevine, await openDatabase(database), {
    maxEntities: MAX_COPIED,
    loadSync,
  });
  if (isSignedOut) store.stop();
  await store.start();
  return store;
}

/** Opens the copy of the user. @param {LoadSync} loadSync */
export async function open(loadSync) {
  const reason = !grapevine.token && localStorage.getItem(scoped("signedOut"));
  if (isAdmin() && !isCopyChosen(grapevine.token)) dropCopy();
  else copy = await openStore(loadSync, Boolean(reason)).catch(() => undefined);
  setOutbox(copy);
  if (reason) await endAccess(reason);
  let wasOnline = copy?.state.isOnline;
  copy?.addEventListener("change", emitChange);
  copy?.addEventListener("state", () => {
    if (wasOnline === copy?.state.isOnline) return;
    wasOnline = copy?.state.isOnline;
    emitChange();
  });
  // A tab that the browser had frozen may have missed `storage`.
  for (const event of ["storage", "pageshow", "focus"]) addEventListener(event, followAccess);
  await followAccess();
}

/** @param {SyncedStore | undefined} store */
function setOutbox(store) {
  const emitState = () => changes.dispatchEvent(new Event("state"));
  outbox = store;
  if (store) persistUnsentWork(store);
  outbox?.addEventListener("state", emitState);
  emitState();
}

/** Tells a tab without a copy about changes. @type {{ close: () => void } | undefined} */
let subscription;

/** Goes on without a copy, and deletes the one that the user has. It does not reload, because that would lose the token. */
async function dropCopy() {
  const [oldCopy, oldOutbox, { token }] = [copy, outbox, grapevine];
  [copy, keepsCopy] = [undefined, false];
  setOutbox(undefined);
  subscription ??= grapevine.watch({}, emitChange, { onState: emitChange, onGap: emitChange });
  // A copy from before the first token can be in another database than that of the user.
  await oldCopy?.clear().catch(() => {});
  oldOutbox?.close();
  const { openOutbox } = await loadWithoutCopy();
  const store = await openOutbox({ ...FIRST_TOKEN, .../** @type {object} */ (rights) });
  if (token !== grapevine.token) store?.stop();
  store?.addEventListener("change", emitChange);
  // An outbox stops when its last edit is sent.
  store?.signal.addEventListener("abort", () => outbox === store && !signedOut && setOutbox(undefined));
  setOutbox(store);
  emitChange();
}

/** Stores the admin's token and a copy from now on, or removes both. @param {boolean} isChosen */
export function chooseCopy(isChosen) {
  if (isChosen) return storeAccess(grapevine.token, rights, true);
  localStorage.removeItem(scoped("keepCopy"));
  return dropCopy();
}

/** Finds the other nodes, stores them for the next visit, and returns the state of the cluster. */
async function discover() {
  const status = await grapevine.discover();
  const found = { tokenId: tokenId(grapevine.token), urls: grapevine.failoverUrls };
  if (keepsCopy) localStorage.setItem(scoped("failover"), JSON.stringify(found));
  return status;
}

/** @typedef {Partial<import("../../../../clients/javascript/src/client.js").AccessToken>} Rights */

/** What the access token allows. It is empty for the first token of a cluster. @type {Rights} */
let rights;

/** Whether this person may change data, and the cluster. Others see no buttons for that. */
export let mayWrite = true;
export let mayManage = true;

/** The author of the messages of a limited token. Other tokens have none. @type {string | undefined} */
export let userName;

const hasAdminRole = (/** @type {Rights} */ { role = "admin" }) => role === "admin";

/** True if this tab has an admin's token. A cluster without tokens has no admin. */
export const isAdmin = () => Boolean(grapevine.token) && mayManage;

/** @param {Rights} given */
function setRights(given) {
  rights = given;
  mayWrite = rights.role !== "read";
  mayManage = hasAdminRole(rights);
  userName = rights.issuer || rights.rights?.some((right) => right.collection) ? rights.name || rights.id : undefined;
}

setRights(JSON.parse(localStorage.getItem(scoped("rights")) ?? "{}"));

/** The kinds of data that have a key. They are one part of the page. */
export const DATA = /** @type {const} */ (["maps", "counters", "keys", "sets"]);

/** The view that shows a collection. @param {string} collection */
export function viewOf(collection) {
  return collection === "kv" ? "keys" : collection;
}

/** @import { ClusterStatus } from "../../../../clients/javascript/src/client.js" */

/** Returns true on a leaf that has joined by invitation. Only its ids are UUIDs of version 8. @param {ClusterStatus} [status] */
export function isInvitedLeaf(status) {
  return status?.node.replica?.[14] === "8";
}

/** Returns true if the access token allows a view. @param {string} view @param {ClusterStatus} [status] */
export function mayOpen(view, status) {
  if (view === "transfer" && rights.role === "write") return !rights.collection && !userName && isInvitedLeaf(status);
  const { collection, key } = rights;
  const hasData = !collection || (viewOf(collection) === view && !key);
  if (view === "cluster") return !userName;
  return hasData && (!["access", "users", "transfer"].includes(view) || mayManage);
}

/**
 * Why this browser has no access: `left` after signing out, `refused` after a 401 to a token, `missing` after a 401 without one.
 * It is in `localStorage`, so it holds for all tabs, and without a network.
 * @type {string | undefined}
 */
export let signedOut;

/** Differs after each sign-out. A tab whose token is not stored cannot see a sign-out in any other way. */
const readSignOutTime = () => localStorage.getItem(scoped("signedOutAt"));
let signOutTime = readSignOutTime();

/** The request for the first access token. The node can refuse other requests before the token arrives here. */
let closing = /** @type {Promise<unknown> | undefined} */ (undefined);

/** Creates the first access token, and uses it from now on. */
export function createFirstToken() {
  const created = grapevine.tokens.createFirst().then(({ token }) => {
    signInWithoutCopy(token, {});
    return token;
  });
  closing = created.catch(() => {});
  return created;
}

/** Ends the access, unless the refused token has been replaced. @param {string} token */
async function onUnauthorized(token) {
  await closing;
  if (signedOut || token !== (keepsCopy ? storedToken() : grapevine.token)) return followAccess();
  // Without a copy, only its form has an unsaved text. The next 401 after the form has closed ends the access.
  if (!keepsCopy && !changes.dispatchEvent(new Event("refused", { cancelable: true }))) return;
  if (token === storedToken()) await signOut(token ? "refused" : "missing");
  else await endAccess("refused");
}

/** Makes this tab follow the access that `localStorage` has. */
async function followAccess() {
  await closing;
  const token = storedToken();
  const reason = !token && localStorage.getItem(scoped("signedOut"));
  if (isAdmin() && signOutTime === readSignOutTime()) {
    // The token in memory belongs to this tab, whatever the other tabs store.
    if (!keepsCopy) return;
    // The person has unticked the box in another tab, which may have removed the token already.
    if (!isCopyChosen(grapevine.token) && (token === grapevine.token || reason === "missing")) return dropCopy();
  }
  if (reason) return endAccess(reason);
  if (!signedOut && token === grapevine.token) return;
  await endAccess("left");
  location.reload();
}

/** Hides and deletes the data in this tab. Edits that are not sent stay. @param {string} reason */
async function endAccess(reason) {
  if (signedOut) return;
  subscription?.close();
  [signedOut, grapevine.token, subscription] = [reason, "", undefined];
  changes.dispatchEvent(new Event("access"));
  await outbox?.clear();
}

/**
 * Signs in. Without a token, it succeeds if the cluster needs none.
 * @param {string} token
 * @param {boolean} [isChosen] True if the person has chosen a copy. Only an admin must do that.
 */
export async function signIn(token, isChosen = false) {
  const given = new Grapevine({ nodes: NODE_URL, token, rounds: 1 });
  await given.cluster.status();
  const info = token ? await given.tokens.own() : {};
  if (token && hasAdminRole(info) && !isChosen) signInWithoutCopy(token, info);
  else storeAccess(token, info, isChosen);
}

/** Signs in all tabs, and later visits. @param {string} token @param {Rights} info @param {boolean} isChosen */
function storeAccess(token, info, isChosen) {
  if (isChosen) localStorage.setItem(scoped("keepCopy"), tokenId(token));
  if (token) {
    localStorage.setItem(scoped("rights"), JSON.stringify(info));
    localStorage.setItem(scoped("token"), token);
  }
  localStorage.removeItem(scoped("signedOut"));
  location.reload();
}

/** Signs in only this tab, until it reloads. @param {string} token @param {Rights} info */
function signInWithoutCopy(token, info) {
  // The next visit asks for a token, also without a network.
  if (!storedToken()) localStorage.setItem(scoped("signedOut"), "missing");
  [signedOut, signOutTime, grapevine.token] = [undefined, readSignOutTime(), token];
  setRights(info);
  dropCopy();
  changes.dispatchEvent(new Event("access"));
}

/** Ends the access in all tabs. */
export function signOut(reason = "left") {
  if (reason === "left") localStorage.setItem(scoped("signedOutAt"), String(Date.now()));
  localStorage.setItem(scoped("signedOut"), reason);
  for (const key of ["token", "rights", "keepCopy"]) localStorage.removeItem(scoped(key));
  return endAccess(reason);
}

/** The request that runs. A silent node must not get more and more of them. @type {ReturnType<typeof readStatus> | undefined} */
let statusRequest;
let isStatusLost = false;

/** True if the last attempt to reach a node failed. */
const isOffline = () => isStatusLost || copy?.state.isOnline === false;

/** Returns the state of the cluster. @returns {ReturnType<typeof grapevine.cluster.status>} */
export function readStatus() {
  const finish = (/** @type {boolean} */ isLost) => {
    const wasOffline = isOffline();
    [statusRequest, isStatusLost] = [undefined, isLost];
    if (wasOffline !== isOffline()) emitChange();
    if (!isLost && isOffline()) copy?.sync().catch(() => {});
  };
  if (!statusRequest) {
    statusRequest = discover();
    statusRequest.then(
      () => finish(false),
      (error) => finish(isUnreachable(error)),
    );
  }
  return statusRequest;
}

/** True if no node responded. The response of a proxy does not count. @param {unknown} error */
export function isUnreachable(error) {
  return error instanceof GrapevineError && error.kind === "unreachable";
}

/**
 * Reads from a node, or from the copy if no node responds soon.
 * @template T
 * @param {string} collection
 * @param {() => Promise<T>} fromNode
 * @param {(copy: SyncedStore) => Promise<T>} fromCopy
 * @param {number} [waitMs]
 * @returns {Promise<T>}
 */
export async function read(collection, fromNode, fromCopy, waitMs = ENTITY_WAIT_MS) {
  const localCopy = copy;
  if (!localCopy) return fromNode();
  const isComplete = localCopy.state.complete.includes(collection);
  const isEmpty = (/** @type {any} */ result) => result === undefined || result.items?.length === 0;
  const fallBack = async (/** @type {unknown} */ error) => {
    const result = await fromCopy(localCopy);
    // An entity may exist although an incomplete copy lacks it.
    if (!isComplete && isEmpty(result)) throw error;
    return result;
  };
  if (isOffline()) return fallBack(new GrapevineError(t.errors.unreachable, { kind: "unreachable" }));
  const response = fromNode().catch((error) => (error.isTemporary ? fallBack(error) : Promise.reject(error)));
  if (!isComplete || (await Promise.race([response.then(() => true), sleep(waitMs)]))) return response;
  const copied = await fromCopy(localCopy);
  return isEmpty(copied) ? response : Promise.race([response, copied]);
}

/**
 * Reads a page of contacts.
 * @param {{ q: string, group: string }} query
 * @param {string | null} cursor
 * @returns {Promise<Page<Contact>>}
 */
export function listContacts({ q, group }, cursor) {
  const limit = cursor ? MORE_ROWS : FIRST_ROWS;
  const fromNode = async () => {
    const page = await grapevine.contacts.list({ q, group, cursor, fields: LISTED, limit, ...(!q && { locale: language }) });
    return q || group ? page : withRefused("contacts", page, cursor);
  };
  return cursor ? fromNode() : read("contacts", fromNode, () => searchCopy({ q, group }), LIST_WAIT_MS);
}

/** The contacts of the copy, until they change. @type {Promise<Contact[]> | undefined} */
let everyone;

/** @param {{ q: string, group: string }} query @returns {Promise<Page<Contact>>} */
async function searchCopy(query) {
  everyone ??= /** @type {SyncedStore} */ (copy).list("contacts").then((all) => all.map(({ value }) => value));
  return { items: searchContacts(await everyone, query), next: null };
}

/**
 * Reads a contact, with the edits that wait. Returns undefined if it does not exist.
 * @param {string} id
 * @returns {Promise<{ contact: Contact, change?: PendingChange } | undefined>}
 */
export async function readContact(id) {
  const change = await pendingChange("contacts", id);
  const fromNode = async () => {
    try {
      const contact = await grapevine.contacts.get(id);
      await copy?.keep("contacts", id, contact);
      return applyEdits(contact, change?.edits ?? []);
    } catch (error) {
      if (/** @type {GrapevineError} */ (error).status !== 404) throw error;
      return change && copy?.get("contacts", id);
    }
  };
  const contact = await read("contacts", fromNode, (copy) => copy.get("contacts", id));
  return contact && { contact, change };
}

/** @param {string} collection @param {string} key */
export async function pendingChange(collection, key) {
  return (await copy?.queuedChanges({ collection, key }))?.at(0);
}

/**
 * Shows the refused records at the top of a list from a node, which may not have them.
 * @template {{ items: any[] }} P
 * @param {string} collection @param {P} page @param {string | null} cursor
 * @param {(record: any) => boolean} [matches]
 * @returns {Promise<P>}
 */
export async function withRefused(collection, page, cursor, matches = () => true) {
  if (!copy?.state.refused) return page;
  const changes = (await copy.pending()).filter((change) => change.collection === collection && change.state === "refused");
  const rows = await copy.read(
    collection,
    changes.map(({ key }) => key),
  );
  const refused = new Map(
    rows.filter(({ value }) => matches(value)).map(({ key, value, pending }) => [key, { ...Object(value), pending }]),
  );
  const others = page.items.filter(({ id, key = id }) => !refused.has(key));
  return { ...page, items: cursor ? others : [...refused.values(), ...others] };
}

/**
 * Edits a contact or a map. The edit is kept in this browser until a node has it. Waits a moment for that, and returns the
 * refusal if there is one. The change then stays on its record. Without a copy, it rejects unless a node has stored the edit.
 * @param {Edit} change
 * @param {import("../../../../clients/javascript/src/client.js").ReadValue} [seen] What the person saw.
 */
export async function edit(change, seen) {
  if (!keepsCopy) {
    await (await loadWithoutCopy()).sendEdit(change, seen);
    return void emitChange();
  }
  if (!copy) throw new Error(t.errors.storage);
  await copy.edit(change, seen);
  if (isOffline()) return undefined;
  await Promise.race([copy.sync().catch(() => {}), sleep(EDIT_WAIT_MS)]);
  return (await pendingChange(change.collection, change.key))?.refusal;
}

/** @param {import("../../../../clients/javascript/src/client.js").Refusal} refusal */
export function describeRefusal({ kind, reason }) {
  if (kind === "deleted" || kind === "missing") return t.offline.set_aside;
  const hasText = kind === "lost" || kind === "gone" || kind === "too_old" || kind === "draft";
  return hasText ? t.offline[kind] : `${t.offline.rejected} ${reason}`;
}

/**
 * Does something on a node, or, if none can be reached, keeps the edit until then.
 * @param {() => Promise<unknown>} act
 * @param {Edit} edit
 */
export async function now(act, edit) {
  if (copy && isOffline()) return void (await copy.edit(edit));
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
 * @param {string | null} [cursor] The cursor of `fetchPage`. The copy has only a first page, with everything.
 * @returns {Promise<Page<T>>}
 */
export function list(fetchPage, collection, prefix, show, cursor) {
  /** @type {(copy: SyncedStore) => Promise<Page<T>>} */
  const fromCopy = async (copy) => {
    const items = await copy.list(collection, prefix);
    return { items: items.map(({ key, value }) => show(key, value)), next: null };
  };
  return cursor ? fetchPage() : read(collection, fetchPage, fromCopy, LIST_WAIT_MS);
}

/** Saves what comes from a node as a file. @param {Blob} blob @param {string} name */
export async function saveFile(blob, name) {
  const link = document.createElement("a");
  // Without its type, an SVG keeps its exact bytes.
  link.href = await safeUrl(blob.slice());
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
