// The unsent change of a map, as a state: for each path, its last value.
//
// A save reads the state from the edits that are still open, sets its own paths in it, and derives
// the edits again. `docs/design/local-copy.md` has an example.

import {
  hasMembers,
  isObject,
  isSame,
  literal,
  literalFields,
  mergeMembers,
} from "../merge_patch.js";
import { groupBy } from "../queue.js";
import { pathKey, prefixKeys } from "../versions.js";

/** @import { Fields, PendingEdit } from "../../types.js" */

/**
 * @typedef {object} Write
 * @property {string[]} path
 * @property {unknown} value As in a patch: `null` removes the path, and `{}` only creates an object.
 * @property {PendingEdit} edit The save that has set it. It has the time and the version.
 */
/**
 * @typedef {object} MapChange
 * @property {PendingEdit} [creation] The save that has created the map. If it is a `put`, it first
 *   deletes all that its version has.
 * @property {Write[]} writes The oldest first.
 */

/** True if the edit would bring a deleted map back. The empty path is the map. @param {PendingEdit} edit */
export const isCreation = ({ collection, op, creates }) =>
  collection === "maps" && (op === "put" || !creates?.every((path) => path.length));

/** False if the edit only removes fields. @param {Pick<PendingEdit, "fields" | "patch">} edit */
export const hasValues = ({ fields, patch = {} }) =>
  fields ? Object.keys(fields).length > 0 : Object.values(patch).some((change) => change !== null);

/** True if an edit deletes a map, or removes anything from it. @param {PendingEdit} edit */
export const removesInMap = (edit) =>
  edit.collection === "maps" &&
  (edit.op !== "patch" || writesOf(edit).some(({ value }) => value === null));

/** Returns edits with the effect of `open` and then `patch`. @param {PendingEdit[]} open @param {PendingEdit} patch */
export function joinMapPatch(open, patch) {
  const creation = open.find((edit) => isCreation(edit) && (edit.op === "put" || hasValues(edit)));
  const writes = setPaths(open.flatMap(writesOf), writesOf(patch));
  return editsOf({ creation, writes });
}

/** @param {PendingEdit} edit @returns {Write[]} */
function writesOf(edit) {
  const created = edit.creates && new Set(edit.creates.map(pathKey));
  /** @type {(members: Fields, parent: string[]) => Write[]} */
  const flatten = (members, parent) =>
    Object.entries(members).flatMap(([name, value]) => {
      const path = [...parent, name];
      if (edit.op === "put" || !hasMembers(value)) return [{ path, value, edit }];
      const inner = flatten(value, path);
      // `{ checks: { oil: true } }` may have created `checks`. That must still happen after a later
      // save has replaced `oil`, because the later save takes `checks` for granted.
      const createsObject = inner.length === 0 || (created?.has(pathKey(path)) ?? true);
      return createsObject ? [{ path, value: {}, edit }, ...inner] : inner;
    });
  return flatten(edit.fields ?? edit.patch ?? {}, []);
}

/** Adds writes, and drops all older values at or below their paths. @param {Write[]} writes @param {Write[]} added */
function setPaths(writes, added) {
  const replacing = added.filter(({ value }) => !hasMembers(value));
  const replaced = new Set(replacing.map(({ path }) => pathKey(path)));
  /** @param {string[]} path */
  const isReplaced = (path) => prefixKeys(path).some((key) => replaced.has(key));
  /** @type {(value: unknown, path: string[]) => unknown} */
  const withoutReplaced = (value, path) => {
    if (!isObject(value)) return value;
    const names = Object.keys(value).filter((name) => !isReplaced([...path, name]));
    return Object.fromEntries(
      names.map((name) => [name, withoutReplaced(value[name], [...path, name])]),
    );
  };
  const remaining = writes.filter(({ path }) => !isReplaced(path));
  // `site` was stored as a whole object, and now `site.floor` is set. The old floor must go too,
  // because it may be the value that a node refuses.
  const trimmed = remaining.map((write) => {
    const rest = withoutReplaced(literal(write.value), write.path);
    return isSame(rest, literal(write.value)) ? write : { ...write, value: { $replace: rest } };
  });
  return [...trimmed, ...added];
}

/** Returns one edit for each save that still has a write. @param {MapChange} change @returns {PendingEdit[]} */
function editsOf({ creation, writes }) {
  const edits = [...groupBy(writes, ({ edit }) => edit)].map(([edit, own]) => {
    const part = edit.op === "put" ? "fields" : "patch";
    const members = membersOf(own, 0);
    return isSame(members, edit[part]) ? edit : { ...edit, [part]: members };
  });
  if (!creation || edits.some((edit) => edit.id === creation.id && hasValues(edit))) return edits;
  // A map is created with `{ text: "a" }`, and then `text` is set again. A node creates no map
  // without a value, so the next edit with a value must do that.
  const first = edits.find(hasValues);
  if (first) return edits.map((edit) => (edit === first ? asCreation(edit, creation) : edit));
  // All values were removed again. Of a put that has replaced a stored map, the deletion remains.
  if (creation.op !== "put" || (creation.isNew && !creation.mayHaveArrived)) return edits;
  const { fields, ...deletion } = creation;
  return [{ ...deletion, op: "delete" }, ...edits];
}

/** Nests writes whose paths agree in their first `depth` names. @param {Write[]} writes @param {number} depth @returns {Fields} */
function membersOf(writes, depth) {
  const inside = writes.filter(({ path }) => path.length > depth);
  const members = [...groupBy(inside, ({ path }) => path[depth])].map(([name, same]) => {
    const isLeaf = same.every(({ path }) => path.length === depth + 1);
    return [name, isLeaf ? same[0].value : membersOf(same, depth + 1)];
  });
  return Object.fromEntries(members);
}

/** Makes the patch `edit` create the map in the way of `creation`. @param {PendingEdit} edit @param {PendingEdit} creation @returns {PendingEdit} */
function asCreation({ needsRow, patch, creates, ...edit }, creation) {
  edit.isNew = creation.isNew && !creation.mayHaveArrived;
  if (creation.op === "put") {
    const fields = literalFields(mergeMembers({}, patch));
    return { ...edit, op: "put", version: creation.version, fields };
  }
  // The empty path tells a node that the person saw no map. That is untrue if this edit has a
  // version. Without any list, a patch creates the map too, and claims nothing.
  const sawNoMap = !edit.version && creation.creates && creates;
  return { ...edit, patch, creates: sawNoMap ? [[], ...creates] : undefined };
}
