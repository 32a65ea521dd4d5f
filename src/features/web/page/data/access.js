// Signs in and out, and keeps all tabs in step. The token is in `localStorage`; that of an admin only with a chosen copy.
import { Grapevine } from "../../../../../clients/javascript/src/grapevine.js";
import { clearCopy, closeCopy, dropCopy, keepsCopy, openCopy } from "./copy.js";
import { changes, grapevine, NODE_URL, scoped, storedToken, tokenId } from "./node.js";
import { hasAdminRole, isAdmin, rights, setRights } from "./rights.js";

/** @import { Rights } from "./rights.js" */

/** True if the person has ticked "Keep a copy on this device" for this token. @param {string} token */
export const isCopyChosen = (token) => localStorage.getItem(scoped("keepCopy")) === tokenId(token);

/** @type {import("./copy.js").TokenStore} */
const tokenStore = {
  isInUse: () => Boolean(storedToken()) && (storedToken() !== grapevine.token || isCopyChosen(grapevine.token)),
  remove() {
    if (storedToken()) localStorage.setItem(scoped("signedOut"), "missing");
    for (const key of ["token", "rights", "failover"]) localStorage.removeItem(scoped(key));
  },
};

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

/** Takes up the access that the device has stored. The copy opens in the background. */
export function start() {
  grapevine.onUnauthorized = onUnauthorized;
  const reason = !grapevine.token && localStorage.getItem(scoped("signedOut"));
  if (reason) endAccess(reason);
  else if (isAdmin() && !isCopyChosen(grapevine.token)) dropCopy(tokenStore);
  else openCopy();
  // A tab that the browser had frozen may have missed `storage`.
  for (const event of ["storage", "pageshow", "focus"]) addEventListener(event, followAccess);
}

/** Stores the admin's token and a copy from now on, or removes both. @param {boolean} isChosen */
export function chooseCopy(isChosen) {
  if (isChosen) return storeAccess(grapevine.token, rights, true);
  localStorage.removeItem(scoped("keepCopy"));
  return dropCopy(tokenStore);
}

/** Creates the first access token, and uses it from now on. */
export function createFirstToken() {
  const created = grapevine.tokens.createFirst().then(async ({ token }) => {
    await signInWithoutCopy(token, {});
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
    if (!isCopyChosen(grapevine.token) && (token === grapevine.token || reason === "missing")) return dropCopy(tokenStore);
  }
  if (reason) return endAccess(reason);
  if (!signedOut && token === grapevine.token) return;
  await endAccess("left");
  location.reload();
}

/** Hides and deletes the data in this tab. Edits that are not sent stay. @param {string} reason */
async function endAccess(reason) {
  if (signedOut) return;
  const cleared = clearCopy();
  [signedOut, grapevine.token] = [reason, ""];
  changes.dispatchEvent(new Event("access"));
  await cleared;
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
  if (token && hasAdminRole(info) && !isChosen) await signInWithoutCopy(token, info);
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
async function signInWithoutCopy(token, info) {
  await closeCopy();
  // The next visit asks for a token, also without a network.
  if (!storedToken()) localStorage.setItem(scoped("signedOut"), "missing");
  [signedOut, signOutTime, grapevine.token] = [undefined, readSignOutTime(), token];
  setRights(info);
  dropCopy(tokenStore);
  changes.dispatchEvent(new Event("access"));
}

/** Ends the access in all tabs. */
export function signOut(reason = "left") {
  if (reason === "left") localStorage.setItem(scoped("signedOutAt"), String(Date.now()));
  localStorage.setItem(scoped("signedOut"), reason);
  for (const key of ["token", "rights", "keepCopy"]) localStorage.removeItem(scoped(key));
  return endAccess(reason);
}
