// The data of the page: from a node if one responds, otherwise from the copy in this browser. The views import it from here.
export { chooseCopy, createFirstToken, isCopyChosen, signedOut, signIn, signOut, start } from "./data/access.js";
export { listContacts, readContact } from "./data/contacts.js";
export { copy, copyError, countUnsent, keepsCopy, lastCopy, outbox, saveDraft } from "./data/copy.js";
export { describeRefusal, EDIT_WAIT_MS, edit, now } from "./data/edits.js";
export { changes, grapevine, isUnreachable, NODE_URL, PATH } from "./data/node.js";
export { LIST_WAIT_MS, list, pendingChange, read, withRefused } from "./data/reads.js";
export { DATA, isAdmin, isInvitedLeaf, mayManage, mayOpen, mayWrite, onlyKey, userName, viewOf } from "./data/rights.js";
export { saveFile } from "./data/save_file.js";
export { readStatus } from "./data/status.js";

/** @typedef {import("../../../../clients/javascript/src/client.js").Contact} Contact */
/** @typedef {import("../../../../clients/javascript/src/client.js").Edit} Edit */
/** @typedef {import("../../../../clients/javascript/src/client.js").PendingChange} PendingChange */
/** @template T @typedef {import("../../../../clients/javascript/src/client.js").Page<T>} Page */
