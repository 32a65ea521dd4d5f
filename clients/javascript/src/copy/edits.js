// Offline edits: checks them, and applies them to values as a node does.

import { exactInteger, formatJson, readJson, uuid, writeJson } from "../util.js";

/** @import { Edit, Fields, PendingEdit } from "../types.js" */

/** @param {unknown} value @returns {value is Record<string, unknown>} */
export const isObject = (value) =>
  typeof value === "object" && value !== null && !Array.isArray(value);
/** @param {any} value */
const isText = (value) => typeof value === "string";
/** True for `{ $replace: value }`, which stores the value as a whole. @param {any} value */
const isReplacement = (value) => isObject(value) && Object.keys(value).join() === "$replace";
/** True if a patch merges it by members. @param {unknown} value @returns {value is Fields} */
export const hasMembers = (value) => isObject(value) && !isReplacement(value);
/** @param {unknown} value @returns {unknown} */
export const literal = (value) => (isReplacement(value) ? memberOf(value, "$replace") : value);
/** @param {unknown} object @param {string} name */
export const memberOf = (object, name) =>
  isObject(object) && Object.hasOwn(object, name) ? object[name] : undefined;

/** @typedef {[(edit: Fields) => boolean, string]} Rule A check, and what it asks for. */
/** @type {Rule} */
const ANY = [() => true, ""];
/** @type {Rule} */
const PATCH = [({ patch }) => isObject(patch), "patch must be an object"];
/** @type {Rule} */
const CONTACT = [({ contact }) => isObject(contact), "contact must be an object"];
/** @param {Fields} edit */
function hasOneMember({ patch }) {
  const lists = ["add", "remove"].map((name) => memberOf(patch, name) ?? []);
  const [member, ...others] = lists.flat();
  return (
    lists.every(Array.isArray) && !others.length && isText(memberOf(member, "$base64") ?? member)
  );
}
/** @type {Record<string, Rule>} */
const OPERATIONS = {
  "contacts create": CONTACT,
  "contacts put": CONTACT,
  "contacts patch": PATCH,
  "contacts delete": ANY,
  "counters increment": [({ by = 1 }) => Number.isSafeInteger(by), "by must be a whole number"],
  "kv put": [({ text, base64 }) => isText(text ?? base64), "text or base64 must be a string"],
  "kv delete": ANY,
  "maps patch": PATCH,
  "maps put": [({ fields }) => isObject(fields), "fields must be an object"],
  "maps delete": ANY,
  "sets patch": [hasOneMember, "patch must add or remove one string; for more, use a batch"],
};

export const LISTS = ["phones", "emails", "urls", "addresses"];
const EMPTY_CONTACT = {
  ...{
    name_parts: null,
    nickname: null,
    organization: null,
    department: null,
    title: null,
    birthday: null,
    address: null,
    note: null,
  },
  ...{
    phones: [],
    emails: [],
    urls: [],
    addresses: [],
    groups: [],
    photo: null,
    revived: false,
    conflicts: 0,
    vcard: [],
  },
};

/**
 * Returns an edit as a node will get it, without what a copy adds. Throws if it cannot be sent.
 * @param {unknown} given
 * @returns {Edit}
 */
export function checkEdit(given) {
  /** @type {PendingEdit} */
  const {
    seq,
    id,
    at,
    version,
    base,
    creates,
    not_after,
    name,
    isSent,
    needsRow,
    draftId,
    overQuota,
    blocked,
    group,
    ...edit
  } = readJson(writeJson(given));
  const rule = OPERATIONS[`${edit.collection} ${edit.op}`];
  if (!rule) throw new TypeError(`${edit.collection} has no operation ${edit.op}`);
  if (!isText(edit.key) || !edit.key) throw new TypeError("key must be a string, and not empty");
  const [isValid, problem] = rule;
  if (!isValid(edit)) throw new TypeError(problem);
  return edit;
}

/**
 * Returns the id of the edit after `last`: a UUID of version 8. Its last group rises, and the others
 * name this copy. So a node knows that the person had seen the earlier edits.
 * @param {string} [last]
 */
export function nextEditId(last) {
  const [high, low] = last ? [] : [uuid(), uuid()].map((random) => random.slice(24));
  const copy =
    last?.slice(0, 24) ??
    `${high.slice(0, 8)}-${high.slice(8)}-8${low.slice(0, 3)}-8${low.slice(3, 6)}-`;
  // With the time, a copy that was restored from a backup uses no id again.
  const number = Math.max(Number.parseInt(last?.slice(24) ?? "0", 16) + 1, Date.now());
  return copy + number.toString(16).padStart(12, "0");
}

/**
 * Returns the paths of the objects in `patch` at which `value` has no object.
 * @param {unknown} value
 * @param {unknown} patch
 * @param {string[]} [path]
 * @returns {string[][]}
 */
export function createdPaths(value, patch, path = []) {
  if (!isObject(patch) || (path.length > 0 && isReplacement(patch))) return [];
  const inside = Object.entries(patch).flatMap(([name, change]) =>
    createdPaths(memberOf(value, name), change, [...path, name]),
  );
  return isObject(value) ? inside : [path, ...inside];
}

/**
 * True if two patches write values to the same path.
 * @param {unknown} one
 * @param {unknown} other
 * @returns {boolean}
 */
export function overlaps(one, other) {
  if (one === undefined || other === undefined || other === null) return false;
  if (!hasMembers(one) || !hasMembers(other)) return true;
  return Object.entries(other).some(([name, value]) => overlaps(memberOf(one, name), value));
}

/** @param {unknown} list @returns {unknown} */
const firstItem = (list) => (Array.isArray(list) ? list[0] : undefined);

/** Returns the member in an edit of a set. @param {{ patch?: Fields }} edit */
export const editedMember = ({ patch }) => firstItem(patch?.add) ?? firstItem(patch?.remove);

/** @param {Edit} edit */
export const isRemoval = ({ collection, op, patch }) =>
  collection === "sets" ? firstItem(patch?.add) === undefined : op === "delete";

/** True if a node has stored the edit of an outcome. @param {{ status: string }} outcome */
export function isMerged({ status }) {
  return status === "applied" || status === "already_there";
}

/** True for a status that all edits of a group share. @param {{ status: string }} outcome */
export const isRefused = ({ status }) => ["rejected", "too_old", "over_quota"].includes(status);

/**
 * Returns the entries and the parts of the name that `patch` changes, as `contact` has them.
 * @param {Fields | undefined} contact
 * @param {Fields} [patch]
 * @returns {Fields | undefined}
 */
export function baseOf(contact, patch) {
  if (!contact || !patch) return undefined;
  /** @type {Record<string, any>} */
  const base = patch.name_parts ? { name_parts: contact.name_parts ?? null } : {};
  for (const list of LISTS)
    for (const { id, ...entry } of entriesOf(contact, list))
      if (memberOf(patch[list], id)) base[list] = { ...base[list], [id]: entry };
  return base;
}

/**
 * Compares JSON values. A node may have changed the order of members.
 * @param {unknown} one
 * @param {unknown} other
 * @returns {boolean}
 */
export function isSame(one, other) {
  if (Array.isArray(one) && Array.isArray(other))
    return one.length === other.length && one.every((item, index) => isSame(item, other[index]));
  if (!isObject(one) || !isObject(other)) return formatJson(one) === formatJson(other);
  return Object.keys({ ...one, ...other }).every((name) =>
    isSame(memberOf(one, name), memberOf(other, name)),
  );
}

/**
 * Returns what a value is after an edit: the same as on a node that has merged it.
 * @template V
 * @param {V | undefined} value
 * @param {PendingEdit} edit
 * @returns {V | undefined}
 */
export function applyEdit(value, edit) {
  return editedValue(value, edit);
}

/** @param {any} value @param {PendingEdit} edit */
function editedValue(value, edit) {
  const { op, key, at, by = 1 } = edit;
  switch (`${edit.collection} ${op}`) {
    case "contacts create":
    case "contacts put": {
      const { photo = null, created_at = at, version } = value ?? {};
      return {
        ...EMPTY_CONTACT,
        ...edit.contact,
        id: key,
        photo,
        created_at,
        updated_at: at,
        ...(version && { version }),
      };
    }
    case "contacts patch":
      return value && { ...value, ...patchContact(value, edit), updated_at: at };
    case "counters increment":
      return { key, value: exactInteger(BigInt(value?.value ?? 0) + BigInt(by)) };
    case "kv put":
      return {
        content_type: edit.content_type ?? "text/plain",
        size: edit.text?.length,
        updated_at: at,
        ...(edit.base64 === undefined ? { text: edit.text } : { base64: edit.base64 }),
      };
    case "maps patch":
    case "maps put": {
      // Somebody has deleted the map, or it has left the filter. A patch brings back no part of it.
      const needsRow = edit.needsRow ?? edit.creates?.every((path) => path.length);
      if (!value && op === "patch" && needsRow) return undefined;
      const fields = /** @type {Fields} */ (
        op === "put" ? putFields(edit.fields) : mergeMembers(value?.fields, edit.patch)
      );
      const isGone = Object.keys(fields).length === 0;
      return isGone ? undefined : { key, conflicts: 0, ...value, fields, updated_at: at };
    }
    case "sets patch":
      return isRemoval(edit) ? undefined : { member: editedMember(edit) };
    default:
      return undefined;
  }
}

/** Returns the fields of a map after a put. @param {Record<string, unknown>} [fields] */
export function putFields(fields = {}) {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, literal(value)]));
}

/**
 * Returns `value` after a merge patch (RFC 7396).
 * @param {unknown} value
 * @param {unknown} patch
 * @returns {unknown}
 */
export function mergePatch(value, patch) {
  return hasMembers(patch) ? mergeMembers(value, patch) : literal(patch);
}

/** At the top of a map, `$replace` is a name. @param {unknown} value @param {Fields} [patch] */
function mergeMembers(value, patch = {}) {
  const fields = new Map(Object.entries(isObject(value) ? value : {}));
  for (const [name, change] of Object.entries(patch)) {
    if (change === null) fields.delete(name);
    else fields.set(name, mergePatch(fields.get(name), change));
  }
  return Object.fromEntries(fields);
}

/**
 * No node has checked a contact that was created offline, so it may contain anything.
 * @param {any} contact
 * @param {string} list
 * @returns {any[]}
 */
function entriesOf(contact, list) {
  return Array.isArray(contact[list]) ? contact[list].filter(Boolean) : [];
}

/** @param {any} contact @param {Partial<Record<"patch" | "base", Record<string, any>>>} edit */
function patchContact(contact, { patch = {}, base }) {
  const changed = { ...patch };
  if (patch.name_parts) {
    const parts = { ...contact.name_parts, ...patch.name_parts };
    changed.name_parts = Object.values(parts).some(Boolean) ? parts : null;
  }
  for (const list of [...LISTS, "groups"]) if (patch[list] === null) changed[list] = [];
  for (const list of LISTS.filter((name) => isObject(patch[name]))) {
    const entries = new Map(entriesOf(contact, list).map((entry) => [entry.id ?? entry, entry]));
    for (const [id, parts] of Object.entries(patch[list])) {
      const old = entries.get(id) ?? base?.[list]?.[id];
      if (parts === null) entries.delete(id);
      else entries.set(id, { ...old, ...(parts.number && { e164: null }), ...parts, id });
    }
    changed[list] = [...entries.values()];
  }
  if (isObject(patch.groups)) {
    const groups = [...entriesOf(contact, "groups"), ...Object.keys(patch.groups)];
    const isMember = (/** @type {string} */ group) => ![false, null].includes(patch.groups[group]);
    changed.groups = [...new Set(groups)].filter(isMember).sort();
  }
  return changed;
}
