// Joins the unsent edits of a contact.
//
// A node checks each edit of a contact by itself, and each entry of a list as a whole. So a later
// edit cannot correct a part of an earlier one, as it can in a map. The whole field moves to the
// later edit instead.

import { patchContact } from "../edits.js";
import { isObject, isSame, memberOf } from "../merge_patch.js";

/** @import { PendingEdit } from "../../types.js" */

/** Returns edits with the effect of `open` and then `patch`. @param {PendingEdit[]} open @param {PendingEdit} patch */
export function joinContactPatch(open, patch) {
  /** The edits that were passed, without the fields that have moved. @type {PendingEdit[]} */
  const passed = [];
  let last = patch;
  for (const [index, earlier] of [...open.entries()].reverse()) {
    const before = open.slice(0, index);
    if (earlier.contact) return [...before, ...joinCreation(earlier, passed, last)];
    const rest = { ...earlier.patch };
    const names = Object.keys(rest).filter((name) => memberOf(last.patch, name) !== undefined);
    if (!names.every((name) => canMove(earlier, last, name)))
      return [...before, earlier, ...passed, last];
    for (const name of names) {
      last = withField(last, earlier, name);
      delete rest[name];
    }
    if (names.length === 0) passed.unshift(earlier);
    else if (Object.keys(rest).length) passed.unshift({ ...earlier, patch: rest });
  }
  return [...passed, last];
}

/**
 * Applies patches to an edit that has a whole contact.
 * @param {PendingEdit} creation
 * @param {PendingEdit[]} between
 * @param {PendingEdit} last
 * @returns {PendingEdit[]}
 */
function joinCreation(creation, between, last) {
  const { version, mayHaveArrived } = creation;
  const contact = { ...creation.contact };
  for (const patch of last.batch ? [last] : [...between, last])
    Object.assign(contact, patchContact(contact, patch));
  // A batch corrects a refused contact. The contact must stay if that batch is discarded.
  if (last.batch)
    return [
      isSame(contact, creation.contact) ? creation : { ...creation, contact },
      ...between,
      last,
    ];
  const { patch, base, ...rest } = last;
  // A node refuses a second `create` of a contact, and the first one may have arrived.
  const op = mayHaveArrived ? "put" : creation.op;
  return [{ ...rest, op, version, isNew: creation.isNew && !mayHaveArrived, contact }];
}

/** True if the change of a field can move into the later `edit`. @param {PendingEdit} earlier @param {PendingEdit} edit @param {string} name */
function canMove(earlier, edit, name) {
  const first = memberOf(earlier.patch, name);
  const second = memberOf(edit.patch, name);
  // A new title or a whole new list replaces the old one, so nothing has to move.
  if (!isObject(second)) return true;
  // One patch cannot remove a phone, or all phones, and then add one with the same id.
  const isAddedAgain = (/** @type {string} */ id) =>
    memberOf(first, id) === null && isObject(second[id]);
  if (first === null || Object.keys(second).some(isAddedAgain)) return false;
  // The earlier parts must keep their version, and must stay if the batch of `edit` is discarded.
  return earlier.version === edit.version && !edit.batch;
}

/** @param {PendingEdit} edit @param {PendingEdit} earlier @param {string} name @returns {PendingEdit} */
function withField(edit, earlier, name) {
  const first = memberOf(earlier.patch, name);
  const second = memberOf(edit.patch, name);
  if (!isObject(second)) return edit;
  const base = { ...Object(edit.base?.[name]), ...Object(earlier.base?.[name]) };
  const change = isObject(first)
    ? joinMembers(first, second)
    : patchContact({ [name]: first }, edit)[name];
  return {
    ...edit,
    patch: { ...edit.patch, [name]: change },
    base: { ...edit.base, [name]: base },
  };
}

/** Unlike a merge, this keeps each null. @param {unknown} first @param {unknown} second @returns {unknown} */
function joinMembers(first, second) {
  if (!isObject(first) || !isObject(second)) return second;
  const members = Object.entries(second).map(([name, value]) => [
    name,
    joinMembers(memberOf(first, name), value),
  ]);
  return { ...first, ...Object.fromEntries(members) };
}
