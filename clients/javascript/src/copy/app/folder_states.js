// The states of a followed folder, and their transitions. They are pure. `docs/design/local-copy.md`
// explains them.

/** @import { ChangesPage } from "../../api.js" */
/** @import { FolderDenial, FolderRole, FolderState } from "../../types.js" */

/** @typedef {Exclude<FolderRole, "none">} Role */
/**
 * @typedef {{ name: "loading", role?: Role } | { name: "loaded", role: Role }
 *   | { name: "dropped", isBehind?: boolean } | { name: "unconfirmed" | "unfollowed" }} Folder
 */

const LOADED = /** @type {const} */ ({ read: "readable", own: "own", write: "writable" });

/** Returns what a node has last allowed, if anything. @param {Folder} [folder] */
export const roleOf = (folder) => (folder && "role" in folder ? folder.role : undefined);

/** @param {Folder} folder @returns {FolderState | undefined} */
export function shownState(folder) {
  if (folder.name === "loaded") return LOADED[folder.role];
  if (folder.name === "unfollowed") return undefined;
  return folder.name === "loading" ? "loading" : "denied";
}

/** Says why a folder is denied, if it is. @param {Folder} folder @returns {FolderDenial | undefined} */
export function denialOf(folder) {
  if (shownState(folder) !== "denied") return undefined;
  return folder.name === "dropped" && !folder.isBehind
    ? { kind: "not_shared", reason: "the folder is not shared with you" }
    : { kind: "behind", reason: "the server that knows if you may use the folder is out of reach" };
}

/**
 * Judges a page of one of the folder's scopes. With `retry`, it is left out, and asked for again later.
 * @param {Folder} folder
 * @param {Pick<ChangesPage, "access" | "awaited">} page
 * @param {boolean} missedDenial True if another tab has stored a denial since the request.
 * @returns {{ folder: Folder, action: "store" | "drop" | "retry" | "ignore" }}
 */
export function judgePage(folder, { access, awaited }, missedDenial) {
  if (folder.name === "unfollowed") return { folder, action: "ignore" };
  // This node may only lack the revocation.
  if (folder.name === "dropped" && awaited)
    return { folder: { name: "dropped", isBehind: true }, action: "retry" };
  if (folder.name === "dropped" && missedDenial) return { folder, action: "retry" };
  if (access === "denied" && !awaited) return { folder: { name: "dropped" }, action: "drop" };
  // This node may only lack the share. If there is nothing to keep yet, the person should know why.
  if (access === "denied")
    return { folder: roleOf(folder) ? folder : { name: "unconfirmed" }, action: "retry" };
  // A node that is behind may have an older role.
  const role = (awaited && roleOf(folder)) || access;
  const isLoaded = folder.name === "loaded" && role;
  return {
    folder: isLoaded ? { name: "loaded", role } : { name: "loading", role },
    action: "store",
  };
}

/** Each scope of the folder has had all records. @param {Folder} folder @returns {Folder} */
export const onDownloaded = (folder) =>
  folder.name === "loading" && folder.role ? { name: "loaded", role: folder.role } : folder;
