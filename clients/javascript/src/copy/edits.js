// Offline edits: checks them, and applies them to values as a node does.

import { exactInteger, readJson, uuid, writeJson } from "../util.js";
import { hasMembers, isObject, literal, memberOf, mergeAll } from "./merge_patch.js";
import { withPending } from "./versions.js";

/** @import { Edit, Fields, PendingEdit, SentEdit } from "../types.js" */

/** @param {any} value */
const isText = (value) => typeof value === "string";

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

/** Leaves out the properties that only the copy needs. @param {Edit & Partial<SentEdit>} stored */
export function requestForm(stored) {
  const { seq, firstSeq, state, refusal, mayHaveArrived, mergedMs, heldBy, ...rest } = stored;
  const { name, needsRow, isNew, buildsOn, members, batch, ...edit } = rest;
  return edit;
}

/**
 * Returns an edit as a node will get it, without what a copy adds. Throws if it cannot be sent.
 * @param {unknown} given
 * @returns {Edit}
 */
export function checkEdit(given) {
  /** @type {PendingEdit} */
  const json = readJson(writeJson(given));
  const {
    id,
    at,
    first_sent,
    version,
    base,
    creates,
    not_after,
    own_since,
    supersedes,
    group,
    ...edit
  } = requestForm(json);
  delete Object(edit.contact).versions;
  const rule = OPERATIONS[`${edit.collection} ${edit.op}`];
  if (!rule) throw new TypeError(`${edit.collection} has no operation ${edit.op}`);
  if (!isText(edit.key) || !edit.key) throw new TypeError("key must be a string, and not empty");
  const [isValid, problem] = rule;
  if (!isValid(edit)) throw new TypeError(problem);
  return edit;
}

/** Returns the function that makes the ids of edits in one transaction. @param {import("./database.js").Meta} meta */
export async function editIds(meta) {
  let last = await meta.get("lastEdit");
  return () => {
    last = nextEditId(last);
    meta.put(last, "lastEdit");
    return last;
  };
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
  if (!isObject(patch) || (path.length > 0 && !hasMembers(patch))) return [];
  const inside = Object.entries(patch).flatMap(([name, change]) =>
    createdPaths(memberOf(value, name), change, [...path, name]),
  );
  return isObject(value) ? inside : [path, ...inside];
}

/** @param {unknown} list @returns {unknown} */
const firstItem = (list) => (Array.isArray(list) ? list[0] : undefined);

/** Returns the member in an edit of a set. @param {{ patch?: Fields }} edit */
export const editedMember = ({ patch }) => firstItem(patch?.add) ?? firstItem(patch?.remove);

/** @param {Edit} edit */
export const isRemoval = ({ collection, op, patch }) =>
  collection === "sets" ? firstItem(patch?.add) === undefined : op === "delete";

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
 * Returns what a value is after some edits: the same as on a node that has merged them. An entity
 * whose deletion was refused stays, so that the person sees the reason, unless a node is only behind.
 * @template V
 * @param {V | undefined} value
 * @param {PendingEdit[]} edits
 * @returns {V | undefined}
 */
export function applyEdits(value, edits) {
  const isRefused = (/** @type {PendingEdit} */ { refusal }) =>
    refusal && refusal.kind !== "behind";
  const end = edits.findLastIndex((edit) => !isRefused(edit) || !isRemoval(edit)) + 1;
  let result = value;
  // The patches of a map apply together, because each would otherwise copy the whole record.
  let patches = [];
  for (const edit of edits.slice(0, end))
    if (edit.collection === "maps" && edit.op === "patch") patches.push(edit);
    else {
      result = editedValue(patchMap(result, patches), edit);
      patches = [];
    }
  result = patchMap(result, patches);
  const fields = memberOf(result, "fields");
  return fields && Object.keys(fields).length === 0 ? undefined : result;
}

/** @param {any} value @param {PendingEdit[]} patches */
function patchMap(value, patches) {
  // Somebody has deleted the map, or it has left the filter. A patch brings back no part of it.
  const start = patches.findIndex((edit) => value || !needsRow(edit));
  if (start < 0) return value;
  const edits = patches.slice(start);
  const { key, at } = edits[edits.length - 1];
  const fields = mergeAll(
    value?.fields,
    edits.map(({ patch = {} }) => patch),
  );
  // The patch that creates the map hides nothing.
  const read = value ? withPending(value, edits) : withPending({}, edits.slice(1));
  return { key, conflicts: 0, ...read, fields, updated_at: at };
}

/** @param {any} value @param {PendingEdit} edit */
function editedValue(value, edit) {
  const { op, key, at, version, by = 1 } = edit;
  switch (`${edit.collection} ${op}`) {
    case "contacts create":
    case "contacts put": {
      const { photo = null, created_at = at } = value ?? {};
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
      return (
        value && { ...withPending(value, [edit]), ...patchContact(value, edit), updated_at: at }
      );
    case "counters increment":
      // Downloads go on after a refusal, so the value may already contain this count.
      if (edit.refusal && edit.mayHaveArrived) return value ?? { key, value: 0 };
      return { key, value: exactInteger(BigInt(value?.value ?? 0) + BigInt(by)) };
    case "kv put":
      return {
        content_type: edit.content_type ?? "text/plain",
        size: edit.text?.length,
        ...(version && { version }),
        updated_at: at,
        ...(edit.base64 === undefined ? { text: edit.text } : { base64: edit.base64 }),
      };
    case "maps put": {
      const { versions, ...rest } = value ?? {};
      return {
        key,
        conflicts: 0,
        ...rest,
        ...(versions?.ownSince && { versions: { ownSince: versions.ownSince } }),
        version,
        fields: putFields(edit.fields),
        updated_at: at,
      };
    }
    case "sets patch":
      return isRemoval(edit) ? undefined : { member: editedMember(edit), version };
    default:
      return undefined;
  }
}

/** True for a patch that cannot create its map. @param {PendingEdit} edit */
export const needsRow = (edit) =>
  edit.op === "patch" && Boolean(edit.needsRow ?? edit.creates?.every((path) => path.length));

/** Returns the fields of a map after a put. @param {Record<string, unknown>} [fields] */
function putFields(fields = {}) {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, literal(value)]));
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

/**
 * Returns the fields of a contact that a patch changes.
 * @param {any} contact
 * @param {Partial<Record<"patch" | "base", Record<string, any>>>} edit
 * @internal
 */
export function patchContact(contact, { patch = {}, base }) {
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
