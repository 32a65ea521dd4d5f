// Opens and closes the `LocalCopy` of the page. The first paint does not wait for it.
//
// An admin's token opens all data. So the page keeps no copy for it, unless the person chooses one. The device may still have
// unsent edits of that user. A copy without collections, the *outbox*, sends them.
import { preload, reloadWhenServed } from "./modules.js";
import { changes, emitChange, grapevine, NODE_URL, scoped, storedToken } from "./node.js";
import { identity, rights } from "./rights.js";

/** @import { CopyOptions, CopyState, Edit, Identity, LocalCopy, ReadValue, StoredCopy } from "../../../../../clients/javascript/src/client.js" */
/** @typedef {typeof import("../../../../../clients/javascript/src/client.js")} Client */
/**
 * @typedef {object} TokenStore
 * @property {() => boolean} isInUse True if another tab has stored a token. Its copy may be in the same database.
 * @property {() => void} remove
 */

/** The page reads a larger collection from the node, instead of copying it. */
const MAX_COPIED = 20_000;
const NAME = scoped("grapevine");
/** The key in `localStorage` for the id of the last user's copy. */
const LAST_COPY = scoped("database");
/** The key for the id of a copy that must still be cleared. A reload can come before the client has loaded. */
const UNCLEARED_COPY = scoped("uncleared");

/** The copy for work without a network, once it is open. @type {LocalCopy | undefined} */
export let copy;
/** The copy that has the unsent edits: `copy`, or one that only sends them. @type {LocalCopy | undefined} */
export let outbox;
/** False while this tab works with an admin's token, and must write nothing to the device. */
export let keepsCopy = true;
/** The reason why the copy did not open, such as a browser that keeps no data. @type {unknown} */
export let copyError;

/** The id of the copy of this tab. It outlasts a sign-out, for the drafts. @type {string | undefined} */
let copyId;
/** The user of that copy, who is known before it has an id. @type {{ token: string, identity: Identity } | undefined} */
let user;
/** The changes of the copy run one after the other. Only the last one opens a copy. @type {Promise<void>} */
let lastChange = Promise.resolve();
let changeCount = 0;
/** Resolves when no copy is opening. @type {Promise<unknown>} */
let opening = Promise.resolve();
/** Tells a tab without a copy about changes. @type {{ close: () => void } | undefined} */
let subscription;

export const loadClient = () => import("../lazy_views/client.js");
const emitState = () => changes.dispatchEvent(new Event("state"));

/** @param {Pick<CopyState, "waiting" | "refused" | "setAside">} [state] */
export const countUnsent = (state) => (state ? state.waiting + state.refused + state.setAside : 0);

/** Returns the copy as soon as it is open, or nothing if there is none. */
export async function openedCopy() {
  if (keepsCopy) await lastChange;
  return copy;
}

/** Closes the copy. Await it before the client gets another user's token, which an open copy would follow. */
export async function closeCopy() {
  changeCount++;
  outbox?.close();
  [copy, outbox] = [undefined, undefined];
  emitState();
  await opening;
}

/**
 * Closes the copy, and runs `change` after all earlier changes.
 * @param {(client: Client, open: (options: CopyOptions) => Promise<LocalCopy | undefined>) => Promise<unknown>} change
 */
function replaceCopy(change) {
  closeCopy();
  const number = changeCount;
  const run = async (/** @type {Client} */ client) => {
    await finishClearing(client);
    const openNow = async (/** @type {CopyOptions} */ options) => {
      const opened = await client.LocalCopy.open(grapevine, { ...options, name: NAME, identity: identity() });
      if (number !== changeCount) return void opened.close();
      localStorage.setItem(LAST_COPY, opened.id ?? NAME);
      opened.addEventListener("state", emitState);
      opened.addEventListener("change", emitChange);
      outbox = opened;
      return opened;
    };
    await change(client, async (options) => {
      if (number !== changeCount) return undefined;
      const opened = openNow(options);
      opening = opened.catch(() => {});
      return opened;
    });
  };
  // A reload would lose a token that is not stored.
  const onNotLoaded = () => void (keepsCopy && reloadWhenServed());
  lastChange = lastChange
    .then(() => loadClient().then(run, onNotLoaded))
    .catch((error) => {
      copyError = error;
    })
    .then(() => {
      emitState();
      emitChange();
    });
  return lastChange;
}

/** @param {Client} client */
async function finishClearing({ StoredCopy }) {
  const id = localStorage.getItem(UNCLEARED_COPY);
  if (!id) return;
  // After an error, the next change tries again.
  const forget = () => localStorage.removeItem(UNCLEARED_COPY);
  await new StoredCopy(id).clear().then(forget, () => {});
}

/** Opens the copy of the user. */
export function openCopy() {
  user = { token: grapevine.token, identity: identity() };
  return replaceCopy(async (_, open) => {
    // A copy of the contacts is of no use without their views, so these come first.
    const downloadAfter = preload("contacts/contact", "contacts/contact_form");
    // A node would refuse each request for another collection. No copy has topics.
    const collections = rights.collection ? [rights.collection].filter((name) => name !== "topics") : undefined;
    const opened = await open({ maxEntities: MAX_COPIED, collections, downloadAfter });
    if (!opened) return;
    [copy, copyId, copyError] = [opened, opened.id, undefined];
    let { isOnline } = opened.state;
    opened.addEventListener("state", () => {
      // A tab that was late for an earlier sign-out has cleared the copy, but the user has signed in again since.
      if (opened === copy && !opened.id && grapevine.token === storedToken()) openCopy();
      if (isOnline !== opened.state.isOnline) emitChange();
      ({ isOnline } = opened.state);
    });
    for (const [from, to] of Object.entries({ merged: "editsMerged", refused: "editsRefused" }))
      opened.addEventListener(from, (event) => changes.dispatchEvent(new CustomEvent(to, /** @type {CustomEvent} */ (event))));
  });
}

/** Goes on without a copy, and deletes the one that the user has. @param {TokenStore} tokens */
export function dropCopy(tokens) {
  const { token } = grapevine;
  const previous = copyId;
  [keepsCopy, copyId, user] = [false, undefined, undefined];
  subscription ??= grapevine.watch({}, emitChange, { onState: emitChange, onGap: emitChange });
  return replaceCopy(async ({ StoredCopy }) => {
    // A copy from before the first token can be in another database than that of the user.
    if (previous) await new StoredCopy(previous).clear().catch(() => {});
    // A browser that allows no databases may still have stored the token.
    const stored = await StoredCopy.find(token, { name: NAME, identity: identity() }).catch(() => undefined);
    if (tokens.isInUse()) return;
    if (!stored) return tokens.remove();
    await stored.clear();
    if (token === grapevine.token) openOutbox(stored, tokens, false);
  });
}

/**
 * Sends the unsent edits, and then removes all that they needed from the device.
 * @param {StoredCopy} stored
 * @param {TokenStore} tokens
 * @param {boolean} hasRows True after an outbox has sent edits, which leave rows.
 */
function openOutbox(stored, tokens, hasRows) {
  return replaceCopy(async (_, open) => {
    if (tokens.isInUse()) return;
    if (hasRows) await stored.clear();
    const unsent = await stored.unsent();
    // A stored token stays while edits wait, so that a reload does not hold them up. A refused edit can stay for weeks.
    if (!unsent.waiting) tokens.remove();
    const opened = countUnsent(unsent) ? await open({ collections: [] }) : undefined;
    opened?.addEventListener("state", () => {
      if (opened !== outbox || opened.state.waiting || tokens.isInUse()) return;
      // Without an id, another tab has cleared the copy, and the edits may still wait.
      if (countUnsent(opened.state)) tokens.remove();
      else openOutbox(stored, tokens, Boolean(opened.id));
    });
  });
}

/** Deletes the data of the last user. Their unsent edits stay. */
export function clearCopy() {
  subscription?.close();
  subscription = undefined;
  localStorage.setItem(UNCLEARED_COPY, lastCopyId());
  return replaceCopy(async () => {});
}

const lastCopyId = () => copyId ?? localStorage.getItem(LAST_COPY) ?? NAME;

/** Returns the copy of the user who was signed in last. */
export async function lastCopy() {
  const { StoredCopy } = await loadClient();
  return new StoredCopy(lastCopyId());
}

/** Keeps the content of a form for the user whose access has just ended. @param {Edit} edit @param {ReadValue} [read] */
export async function saveDraft(edit, read) {
  if (!user) return;
  const { token, identity } = user;
  if (!copyId) {
    // The access has ended before the copy could open. Opening it gives the user a database of their own.
    const { Grapevine, LocalCopy } = await loadClient();
    const opened = await LocalCopy.open(new Grapevine({ nodes: NODE_URL, token }), { name: NAME, identity, collections: [] });
    copyId = opened.id;
    opened.close();
    localStorage.setItem(LAST_COPY, lastCopyId());
  }
  await (await lastCopy()).saveDraft(edit, read);
  emitChange();
}
