// Applies offline edits to values, as a node does.

/** @import { PendingEdit } from "./types.js" */

const LISTS = ["phones", "emails", "urls", "addresses"];
const EMPTY_CONTACT = {
  ...{
    name_parts: null,
    nickname: null,
    organization: null,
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
 * Returns what a value is after an edit: the same as on a node that has merged it.
 * @param {any} value
 * @param {PendingEdit} edit
 * @returns {any}
 */
export function applyEdit(value, edit) {
  const { op, key, at, by = 1 } = edit;
  switch (`${edit.collection} ${op}`) {
    case "contacts create":
      return { ...EMPTY_CONTACT, ...edit.contact, id: key, created_at: at, updated_at: at };
    case "contacts patch":
      return value && { ...value, ...patchContact(value, edit.patch ?? {}), updated_at: at };
    case "counters increment":
      return { name: key, value: Number(value?.value ?? 0) + by };
    case "counters decrement":
      return { name: key, value: Number(value?.value ?? 0) - by };
    case "kv put":
      return {
        content_type: edit.content_type ?? "text/plain",
        size: edit.text?.length,
        updated_at: at,
        text: edit.text,
      };
    case "maps patch": {
      const fields = mergePatch(value?.fields, edit.patch);
      const isGone = Object.keys(fields).length === 0;
      return isGone ? undefined : { key, conflicts: 0, ...value, fields, updated_at: at };
    }
    case "sets add":
      return { member: edit.member };
    default:
      return undefined;
  }
}

/**
 * Returns `value` after a merge patch (RFC 7396).
 * @param {any} value
 * @param {any} patch
 * @returns {any}
 */
function mergePatch(value, patch) {
  const isObject = (/** @type {any} */ it) =>
    typeof it === "object" && it !== null && !Array.isArray(it);
  if (!isObject(patch)) return patch;
  const fields = new Map(Object.entries(isObject(value) ? value : {}));
  for (const [name, change] of Object.entries(patch)) {
    if (change === null) fields.delete(name);
    else fields.set(name, mergePatch(fields.get(name), change));
  }
  return Object.fromEntries(fields);
}

/** @param {any} contact @param {Record<string, any>} patch */
function patchContact(contact, patch) {
  const changed = { ...patch };
  for (const list of LISTS.filter((name) => patch[name])) {
    const changes = new Map(Object.entries(patch[list]));
    const retained = contact[list].map((/** @type {any} */ entry) =>
      changes.has(entry.id) ? { id: entry.id, ...changes.get(entry.id) } : entry,
    );
    const added = [...changes].filter(
      ([id]) => !contact[list].some((/** @type {any} */ entry) => entry.id === id),
    );
    const entries = [...retained, ...added.map(([id, entry]) => ({ id, ...entry }))];
    changed[list] = entries.filter((entry) => changes.get(entry.id) !== null);
  }
  if (patch.groups) {
    const groups = [...contact.groups, ...Object.keys(patch.groups)];
    changed.groups = [...new Set(groups)].filter((group) => patch.groups[group] ?? true).sort();
  }
  return changed;
}
