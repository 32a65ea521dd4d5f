// The field `members` of a map that guards a shared folder.
//
// Only a node knows which maps are guards. So a copy recognizes this field by its shape.

import { hasMembers, isObject, literal } from "./merge_patch.js";

/** @import { Edit, Fields, FolderRole } from "../types.js" */

/** In rising order. @type {FolderRole[]} */
export const ROLES = ["none", "read", "own", "write"];

/** @param {unknown} value @returns {value is FolderRole} */
export const isRole = (value) => ROLES.some((role) => role === value);

/** True for an object such as `{ "sub:bob": "read" }`. @param {unknown} value @returns {value is Fields} */
function isMemberList(value) {
  const entries = hasMembers(value) ? Object.entries(value) : [];
  const isEntry = (/** @type {[string, unknown]} */ [name, role]) =>
    name.includes(":") && (role === null || isRole(role));
  return entries.length > 0 && entries.every(isEntry);
}

/** Returns the names of the members, if an edit changes nothing else. @param {Edit} edit */
export function changedMembers({ collection, patch = {} }) {
  const isShare = collection === "maps" && Object.keys(patch).length === 1;
  return isShare && isMemberList(patch.members)
    ? Object.keys(patch.members).sort().join()
    : undefined;
}

/** It is -1 for what is no role. @param {unknown} role */
export const roleRank = (role) => ROLES.indexOf(/** @type {FolderRole} */ (role));

/** Returns the members that have more than `none`. @param {unknown} members */
export function withAccess(members) {
  const entries = isObject(members) ? Object.entries(members) : [];
  return entries.filter(([name, role]) => name.includes(":") && roleRank(role) > 0);
}

/** Returns what an edit writes in the field `members`. @param {Edit} edit @returns {Fields} */
export function writtenMembers({ collection, patch, fields = patch }) {
  const members = collection === "maps" && literal(fields?.members);
  return isObject(members) ? members : {};
}

/** True if an edit gives somebody a role. @param {Edit} edit */
export const grantsRole = (edit) => withAccess(writtenMembers(edit)).length > 0;

/** The deletion of a guard has ended its shares, so they must not return with it. @param {Fields} fields */
export function withoutMembers(fields) {
  const { members, ...rest } = fields;
  const entries = hasMembers(members) ? Object.entries(members) : [];
  return entries.some(([name, role]) => isMemberList({ [name]: role })) ? rest : fields;
}
