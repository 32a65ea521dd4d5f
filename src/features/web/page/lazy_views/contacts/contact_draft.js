// The content of the contact form, and the edit that it makes. An edit has only what the person changed, so edits of others stay.
import { uuid } from "../../../../../../clients/javascript/src/util.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Contact} Contact */
/** @typedef {Record<string, any>} Draft A contact with "" for each missing text, and with the parts of the name as fields. */

export const TEXTS = ["name", "nickname", "organization", "department", "title", "birthday", "address", "note"];
export const NAME_PARTS = ["prefix", "given", "additional", "family", "suffix"];
/** The parts of an entry of each list, besides its label. @type {Record<string, string[]>} */
export const ENTRY_PARTS = {
  phones: ["number"],
  emails: ["address"],
  urls: ["url"],
  addresses: ["street", "extended", "po_box", "postal_code", "locality", "region", "country"],
};

/** @param {any} source @param {string[]} names */
const textsOf = (source, names) => Object.fromEntries(names.map((name) => [name, source?.[name] ?? ""]));

/** @param {string} list @param {any} [entry] */
export function entryDraft(list, entry) {
  return { id: entry?.id ?? uuid().slice(-8), ...textsOf(entry, ["label", ...ENTRY_PARTS[list]]) };
}

/** Returns what the form begins with. @param {any} [contact] @returns {Draft} */
export function draftOf(contact) {
  const lists = Object.keys(ENTRY_PARTS).map((list) => [
    list,
    (contact?.[list] ?? []).map((/** @type {any} */ entry) => entryDraft(list, entry)),
  ]);
  return {
    ...textsOf(contact, TEXTS),
    ...textsOf(contact?.name_parts, NAME_PARTS),
    ...Object.fromEntries(lists),
    groups: contact?.groups ?? [],
  };
}

/** Returns the texts that differ, with null for an empty one. @param {any} before @param {Draft} after @param {string[]} names */
function changedTexts(before, after, names) {
  const isChanged = (/** @type {string} */ name) => ![after[name], after[name].trim()].includes(before?.[name] ?? "");
  return Object.fromEntries(names.filter(isChanged).map((name) => [name, after[name].trim() || null]));
}

/**
 * Returns what the person changed, as the patch of an edit.
 * @param {Contact | undefined} contact
 * @param {Draft} draft
 * @returns {Record<string, any>}
 */
export function patchOf(contact, draft) {
  const before = draftOf(contact);
  /** @type {Record<string, any>} */
  const patch = changedTexts(before, draft, TEXTS);
  const add = (/** @type {string} */ name, /** @type {object} */ changes) => {
    if (Object.keys(changes).length > 0) patch[name] = changes;
  };
  add("name_parts", changedTexts(before, draft, NAME_PARTS));
  for (const [list, parts] of Object.entries(ENTRY_PARTS)) {
    const old = new Map(before[list].map((/** @type {Draft} */ entry) => [entry.id, entry]));
    const changes = new Map([...old.keys()].map((id) => [id, /** @type {object | null} */ (null)]));
    for (const entry of filledEntries(draft, list)) {
      const changed = changedTexts(old.get(entry.id), entry, ["label", ...parts]);
      if (Object.keys(changed).length > 0) changes.set(entry.id, changed);
      else changes.delete(entry.id);
    }
    add(list, Object.fromEntries(changes));
  }
  const groups = [...before.groups, ...draft.groups].filter(
    (group) => before.groups.includes(group) !== draft.groups.includes(group),
  );
  add("groups", Object.fromEntries(groups.map((group) => [group, draft.groups.includes(group)])));
  return patch;
}

/** Returns the new contact. @param {Draft} draft @returns {Partial<Contact>} */
export function contactOf(draft) {
  const contact = patchOf(undefined, draft);
  for (const list of Object.keys(ENTRY_PARTS))
    contact[list] = draft[list].flatMap((/** @type {Draft} */ { id }) =>
      contact[list]?.[id] ? { id, ...contact[list][id] } : [],
    );
  return { ...contact, groups: draft.groups };
}

/** Returns the entries of a list that the form saves. @param {Draft} draft @param {string} list @returns {Draft[]} */
export function filledEntries(draft, list) {
  return draft[list].filter((/** @type {Draft} */ entry) => ENTRY_PARTS[list].some((part) => entry[part].trim()));
}
