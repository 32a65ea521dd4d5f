// Joins the unsent edits of a record, so that the queue has each field once.
//
// A later edit takes the fields that it replaces out of the earlier ones. So each field keeps its
// own time and version, and a value that a node has refused goes with its correction.
//
// An edit without a response never changes. If a node refuses it, an earlier request may still have
// arrived. Its correction then gets a new id.

import { checkEdit, isRemoval, patchContact } from "../edits.js";
import {
  hasMembers,
  isObject,
  isSame,
  literal,
  literalFields,
  memberOf,
  mergeMembers,
} from "../merge_patch.js";
import { isCount, judgesResult } from "../queue.js";

/** @import { Table } from "../database.js" */
/** @import { Fields, PendingEdit } from "../../types.js" */

/**
 * Returns edits with the effect of `earlier` and `edit`. An unchanged edit stays the same object.
 * @param {PendingEdit[]} earlier The edits of the same entity.
 * @param {PendingEdit} edit
 * @returns {PendingEdit[]}
 */
export function joinEdit(earlier, edit) {
  const start = earlier.findLastIndex((other) => !mayJoin(other, edit)) + 1;
  const open = earlier.slice(start);
  if (open.length === 0) return [...earlier, edit];
  const joined = joinOpen(open, edit);
  const remaining = new Map(joined.map((other) => [other.id, other]));
  const before = open.flatMap(
    (other) => remaining.get(other.id) ?? (other.group ? linkOf(other, edit) : []),
  );
  return [...earlier.slice(0, start), ...before, ...joined.filter(({ id }) => id === edit.id)];
}

/**
 * A group can be discarded, so it takes part only in a correction. It need not correct what a schema
 * or a quota has refused, because these judge only the result.
 * @param {PendingEdit} earlier
 * @param {PendingEdit} edit
 */
function mayJoin({ state, refusal, group }, edit) {
  if (state === "sent" || (group && edit.collection === "sets")) return false;
  if (!refusal) return !group && !edit.group;
  return (
    !edit.group || (!judgesResult(refusal) && (edit.op === "patch" || edit.collection === "kv"))
  );
}

/**
 * Returns what stays of an edit in a group that `later` replaces, so that the group waits for it.
 * @param {PendingEdit} edit
 * @param {PendingEdit} later
 * @returns {PendingEdit}
 */
function linkOf(edit, later) {
  const { fields, contact, text, base64, content_type, base, creates, isNew, ...rest } = edit;
  const link =
    edit.collection === "kv"
      ? { ...rest, ...checkEdit(later) }
      : { ...rest, op: "patch", patch: {}, creates: edit.collection === "maps" ? [] : undefined };
  return isSame(link, edit) ? edit : link;
}

/**
 * Replaces the edits `before` in the queue by those `after` a join.
 * @param {Table} queue
 * @param {PendingEdit[]} before
 * @param {PendingEdit[]} after
 * @param {() => string} newId
 */
export function storeJoined(queue, before, after, newId) {
  const stored = new Set(before);
  const remaining = new Set(after);
  const replaced = before.filter((edit) => !remaining.has(edit));
  for (const { seq } of replaced) queue.delete(seq);
  // Ids must rise, so the later edits get new ones too.
  let needsId = false;
  for (const edit of after) {
    needsId ||= Boolean(edit.mayHaveArrived) && !stored.has(edit);
    if (needsId) queue.put(withNewId(edit, newId));
    else if (!stored.has(edit)) queue.put(edit);
  }
}

/** A node refuses a second `create` of a contact. @param {PendingEdit} edit @param {() => string} newId */
export function withNewId(edit, newId) {
  return isCount(edit)
    ? edit
    : { ...edit, id: newId(), op: edit.op === "create" ? "put" : edit.op };
}

/** @param {PendingEdit[]} open @param {PendingEdit} edit @returns {PendingEdit[]} */
function joinOpen(open, edit) {
  const [first] = open;
  const last = open[open.length - 1];
  if (isCount(edit)) {
    const by = (last.by ?? 1) + (edit.by ?? 1);
    if (last.refusal || last.mayHaveArrived || !Number.isSafeInteger(by)) return [...open, edit];
    return [...open.slice(0, -1), { ...last, by, at: edit.at }];
  }
  if (edit.collection === "kv")
    return [first.version === edit.version ? edit : { ...edit, version: first.version }];
  // A person who has deleted a record saw no version of it afterwards. So that deletion stays.
  const start = open.findLastIndex(isRemoval) + 1;
  const rest = open.slice(start);
  if (edit.op !== "patch" || edit.collection === "sets") {
    const version = edit.version ?? rest[0]?.version;
    const isUndone = isRemoval(edit) && !version && rest[0]?.isNew && !rest[0].mayHaveArrived;
    if (isUndone) return open.slice(0, start);
    // A schema can refuse the deletion. The record then returns with its edits.
    if (isRemoval(edit) && !rest.some(({ refusal }) => refusal?.errors.length === 0))
      return [...open, edit];
    return [...open.slice(0, start), version === edit.version ? edit : { ...edit, version }];
  }
  // The record of a refused deletion is visible. Editing it withdraws the deletion.
  if (!rest.length && last.refusal && !isCreation(edit)) return [...open.slice(0, -1), edit];
  const join = edit.collection === "maps" ? joinMapPatch : joinContactPatch;
  return [...open.slice(0, start), ...join(rest, edit)];
}

/** @param {PendingEdit} edit */
const isCreation = ({ collection, op, creates }) =>
  collection === "maps" && (op === "put" || !creates?.every((path) => path.length));

/** @param {PendingEdit} edit */
const hasValues = ({ fields, patch = {} }) =>
  fields ? Object.keys(fields).length > 0 : Object.values(patch).some((change) => change !== null);

/** @param {PendingEdit[]} open @param {PendingEdit} patch */
function joinMapPatch(open, patch) {
  const joined = [];
  /**
   * A creation whose values are all replaced. The next edit with a value takes its job.
   * @type {PendingEdit | undefined}
   */
  let creation;
  for (const original of [...open, patch]) {
    let edit = original === patch ? patch : withoutReplaced(original, patch);
    if (edit !== original && !hasValues(edit) && isCreation(edit) && hasValues(original))
      creation ??= edit;
    else if (creation && hasValues(edit)) {
      edit = asCreation(edit, creation);
      creation = undefined;
    }
    if (edit === original || Object.keys(edit.patch ?? edit.fields ?? {}).length) joined.push(edit);
  }
  if (creation?.op !== "put" || creation.isNew) return joined;
  const { fields, ...rest } = creation;
  return [{ ...rest, op: "delete" }, ...joined];
}

/** @param {PendingEdit} edit @param {PendingEdit} creation @returns {PendingEdit} */
function asCreation({ needsRow, ...edit }, { op, version, creates, isNew, mayHaveArrived }) {
  edit.isNew = isNew && !mayHaveArrived;
  // With a version, the empty path would cancel all that was read. No list creates the map too.
  if (op === "patch" || isNew)
    return {
      ...edit,
      creates:
        edit.version || (op === "patch" && !creates)
          ? undefined
          : edit.creates && [[], ...edit.creates],
    };
  const { patch, creates: _, ...rest } = edit;
  const fields = literalFields(mergeMembers({}, patch));
  return { ...rest, op, version, fields };
}

/** @param {PendingEdit} edit @param {PendingEdit} later @returns {PendingEdit} */
function withoutReplaced(edit, { patch: changes = {} }) {
  const part = edit.op === "put" ? "fields" : "patch";
  const members = /** @type {Fields} */ (edit[part]);
  const created = edit.creates?.map((path) => JSON.stringify(path));
  /** @type {(members: Fields, changes: Fields, path: string[]) => Fields} */
  const strip = (members, changes, path) =>
    mapReplaced(members, changes, (name, value, change) => {
      if (part === "fields" || !hasMembers(value)) {
        const rest = withoutMembers(literal(value), change);
        return rest === literal(value) ? value : { $replace: rest };
      }
      const rest = strip(value, change, [...path, name]);
      const isNeeded =
        Object.keys(rest).length || (created?.includes(JSON.stringify([...path, name])) ?? true);
      return isNeeded ? rest : undefined;
    });
  const rest = strip(members, changes, []);
  return rest === members ? edit : { ...edit, [part]: rest };
}

/** @param {unknown} value @param {Fields} changes @returns {unknown} */
function withoutMembers(value, changes) {
  return isObject(value)
    ? mapReplaced(value, changes, (_, member, change) => withoutMembers(member, change))
    : value;
}

/**
 * Leaves out the members that `changes` replaces, and maps those inside which it changes something.
 * @param {Fields} members
 * @param {Fields} changes
 * @param {(name: string, value: unknown, change: Fields) => unknown} map
 * @returns {Fields}
 */
function mapReplaced(members, changes, map) {
  const entries = Object.entries(members).map(([name, value]) => {
    const change = memberOf(changes, name);
    if (change === undefined) return [name, value];
    return [name, hasMembers(change) ? map(name, value, change) : undefined];
  });
  if (entries.every(([name, value]) => members[String(name)] === value)) return members;
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/**
 * A node checks each contact and each entry as a whole. So these move to the later edit.
 * @param {PendingEdit[]} open
 * @param {PendingEdit} edit
 */
function joinContactPatch(open, edit) {
  const joined = [];
  let last = edit;
  for (const earlier of open.toReversed()) {
    const { contact, version } = earlier;
    if (contact && edit.group) {
      // The contact must stay if the group is discarded.
      const patched = { ...contact, ...patchContact(contact, edit) };
      const creation = isSame(contact, patched) ? earlier : { ...earlier, contact: patched };
      return [...open.slice(0, open.indexOf(earlier)), creation, ...joined, last];
    }
    if (contact) {
      const { patch, base, ...rest } = last;
      const isNew = earlier.isNew && !earlier.mayHaveArrived;
      const op = earlier.mayHaveArrived ? "put" : earlier.op;
      const patched = { ...contact };
      for (const next of [...joined, last]) Object.assign(patched, patchContact(patched, next));
      return [
        ...open.slice(0, open.indexOf(earlier)),
        { ...rest, op, version, isNew, contact: patched },
      ];
    }
    const rest = { ...earlier.patch };
    const names = Object.keys(rest).filter((name) => memberOf(last.patch, name) !== undefined);
    if (!names.every((name) => canMove(earlier, last, name)))
      return [...open.slice(0, open.indexOf(earlier) + 1), ...joined, last];
    for (const name of names) {
      last = withField(last, earlier, name);
      delete rest[name];
    }
    if (names.length === 0) joined.unshift(earlier);
    else if (Object.keys(rest).length) joined.unshift({ ...earlier, patch: rest });
  }
  return [...joined, last];
}

/**
 * Parts keep their version. And one patch cannot remove an entry and add it again.
 * @param {PendingEdit} earlier @param {PendingEdit} edit @param {string} name
 */
function canMove(earlier, edit, name) {
  const first = memberOf(earlier.patch, name);
  const second = memberOf(edit.patch, name);
  if (!isObject(second)) return true;
  const isAddedAgain = Object.keys(second).some(
    (id) => memberOf(first, id) === null && isObject(second[id]),
  );
  return !edit.group && earlier.version === edit.version && first !== null && !isAddedAgain;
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
