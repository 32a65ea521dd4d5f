// The rights of the access token, and the views that they allow.
import { grapevine, scoped } from "./node.js";

/** @import { AccessToken, ClusterStatus, Identity } from "../../../../../clients/javascript/src/client.js" */

/** @typedef {Partial<AccessToken>} Rights */

/** The description of the access token. It is empty for the first token of a cluster. @type {Rights} */
export let rights;

/** Whether this person may change data, and the cluster. Others see no buttons for that. */
export let mayWrite = true;
export let mayManage = true;

/** The author of the messages of a limited token. Other tokens have none. @type {string | undefined} */
export let userName;

/** The key of a token for one item. Such a token may read no list. @type {string | undefined} */
export let onlyKey;

export const hasAdminRole = (/** @type {Rights} */ { role = "admin" }) => role === "admin";

/** True if this tab has an admin's token. A cluster without tokens has no admin. */
export const isAdmin = () => Boolean(grapevine.token) && mayManage;

/** @param {Rights} given */
export function setRights(given) {
  rights = given;
  onlyKey = rights.key ?? undefined;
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

/** Returns true on a leaf that has joined by invitation. Only its ids are UUIDs of version 8. @param {ClusterStatus} [status] */
export function isInvitedLeaf(status) {
  return status?.node.replica?.[14] === "8";
}

/** Returns true if the access token allows a view. @param {string} view @param {ClusterStatus} [status] */
export function mayOpen(view, status) {
  if (view === "transfer" && rights.role === "write") return !rights.collection && !userName && isInvitedLeaf(status);
  const { collection } = rights;
  const hasData = !collection || viewOf(collection) === view;
  if (view === "cluster") return !userName;
  return hasData && (!["access", "users", "transfer"].includes(view) || mayManage);
}

/** Returns the user of the token, for the choice of their copy. @returns {Identity} */
export function identity() {
  // The only token without a stored description is the first of a cluster.
  const first = { name: "first", rights: [{ role: "admin", collection: null, prefix: null, key: null }] };
  return { ...first, .../** @type {object} */ (rights) };
}
