// The texts that a person has typed into the form of a map, and the edit that they mean.
import { isSame } from "../../../../../../clients/javascript/src/client.js";
import { useState } from "../../vendor/hooks.js";
import { propertyOf } from "./schemas.js";
import { difference, memberOf, mergeValues, parse, typesOf } from "./values.js";

/** @typedef {import("./columns.js").MapEntry} MapEntry */
/**
 * @typedef {object} Draft The typed text of a field. It stays until it is saved, also if somebody else changes the field.
 * @property {string} field
 * @property {string} [text] Without it, the field is removed.
 * @property {unknown} [before] The value that the person has changed.
 * @property {MapEntry} [base] The map when the person began to type.
 * @property {number} [savedAt] A saved draft stays until a later read arrives.
 */
/** @typedef {Draft & { value: unknown, problem?: string }} ParsedDraft */

/** Adds the value that a draft means. @param {Draft} draft @param {import("./schemas.js").StoredSchema[]} schemas @returns {ParsedDraft} */
export function parseDraft(draft, schemas) {
  const { field, text, before } = draft;
  if (text === undefined || (text === "" && before === undefined)) return { ...draft, value: undefined };
  // A text area has only \n.
  const hasCrlf = typeof before === "string" && before.includes("\r\n");
  return { ...draft, ...parse(hasCrlf ? text.replace(/\r?\n/g, "\r\n") : text, typesOf(propertyOf(schemas, [field]), before)) };
}

/**
 * Returns the edit for some drafts, and the stored values that it replaces although the person has not seen them.
 * @param {string} key @param {ParsedDraft[]} drafts The oldest first.
 * @param {MapEntry} [current] Without it, the edit relies on the map that the person saw. It then cannot revive a deleted one.
 */
export function editOf(key, drafts, current) {
  const changed = drafts.filter(({ before, value }) => !isSame(before, value));
  const fieldsOf = (/** @type {(draft: ParsedDraft) => unknown} */ pick) =>
    Object.fromEntries(changed.map((draft) => [draft.field, pick(draft)]).filter(([, value]) => value !== undefined));
  const before = fieldsOf((draft) => draft.before);
  const stored = current ? fieldsOf(({ field }) => memberOf(current.fields, field)) : before;
  const typed = fieldsOf((draft) => draft.value);
  const { value, replaced } = mergeValues(before, typed, stored);
  const patch = difference(stored, value);
  if (Object.keys(patch).length === 0) return undefined;
  return { edit: { collection: "maps", key, op: "patch", patch }, read: current ?? changed[0].base, replaced };
}

/** @param {MapEntry | undefined} map @param {number} readAt When the read of `map` began. */
export function useDrafts(map, readAt) {
  const [all, setDrafts] = useState(/** @type {Draft[]} */ ([]));
  const isVisible = (/** @type {Draft} */ { savedAt = Infinity }) => savedAt > readAt;
  return {
    drafts: all.filter(isVisible),

    /** @param {string} field @param {string | undefined} text */
    type: (field, text) =>
      setDrafts((old) => {
        const drafts = old.filter(isVisible);
        const open = drafts.find((draft) => draft.field === field);
        if (open) return drafts.map((draft) => (draft === open ? { ...open, text, savedAt: undefined } : draft));
        return [...drafts, { field, text, before: memberOf(map?.fields, field), base: map }];
      }),

    /** Without a field, it discards all drafts. @param {string} [field] */
    discard: (field) => setDrafts((old) => old.filter((draft) => field !== undefined && draft.field !== field)),

    /** A text that the person has typed during the save stays, as a change of the saved value. @param {ParsedDraft[]} saved */
    markSaved: (saved) => {
      const savedAt = performance.now();
      setDrafts((old) =>
        old.map((draft) => {
          const same = saved.findLast(({ field }) => field === draft.field);
          return same ? { ...draft, before: same.value, savedAt: same.text === draft.text ? savedAt : undefined } : draft;
        }),
      );
    },
  };
}
