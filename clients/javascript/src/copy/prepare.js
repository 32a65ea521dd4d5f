// Prepares an edit for the queue: its id, its time, and the version that the person had read.

import { GrapevineError } from "../error.js";
import { editsOf } from "./database.js";
import { applyEdit, baseOf, createdPaths, overlaps } from "./edits.js";
import { mergedEdits, ownVersionKey, readClockOffset } from "./results.js";
import { rowWriter } from "./rows.js";

/** @import { Table } from "./database.js" */
/** @import { Edit, Fields, PendingEdit } from "../types.js" */

/** @typedef {{ version?: string, fields?: Fields, name?: string }} ReadValue */
/**
 * @typedef {object} Basis
 * @property {ReadValue} [read] The entity as the person saw it.
 * @property {boolean} [mustExist] If true, a patch does not create its map.
 * @property {string} [lastEdit] The id of the last own edit that `read` contains.
 * @property {{ version?: string }} [seen] Stands in for `read`, if only its version is known.
 * @property {(fields?: Fields) => Fields | undefined} [patchFrom] Makes the patch of a map from the
 *   fields that the person knows: those of `read`, with the own edits since.
 * @property {string} [draftId] With it, `patchFrom` gets only the own edits that saved this draft.
 */

/** True if an edit depends on the earlier edits of its entity. @param {Edit} edit */
export const needsValue = ({ collection, op }) =>
  collection === "contacts" || (collection === "maps" && op === "patch");

/**
 * Returns nothing if `patchFrom` finds no change.
 * @param {Record<string, Table>} tables
 * @param {Edit} edit
 * @param {Basis} basis
 * @param {{ id: string, lastId?: string, isCopied: boolean, isFiltered: boolean, keepsRead: boolean,
 *   stored: unknown, readWaiting: () => Promise<PendingEdit[]> }} context
 *   `lastId` is that of the last stored edit.
 * @returns {Promise<Omit<PendingEdit, "seq"> | undefined>}
 * @internal
 */
export async function prepareEdit({ entities, meta }, edit, basis, context) {
  const { id, lastId, isCopied, isFiltered, keepsRead, readWaiting } = context;
  const { collection, key } = edit;
  const { read, seen, lastEdit, patchFrom, draftId, mustExist } = basis;
  /** @type {any} */
  const stored = context.stored;
  const waiting = needsValue(edit) ? await readWaiting() : [];
  const isFromCopy = lastEdit !== undefined;
  if (read?.version && !stored && keepsRead && !isFromCopy && !(isFiltered && isCopied)) {
    const putRow = await rowWriter({ entities, meta });
    putRow({ collection, key, value: read });
  }
  const now = new Date();
  let version = (read ?? seen ?? stored?.value)?.version;
  // A person knows their own edits, also after the nodes have forgotten who made them.
  if (!version && stored) version = await meta.get(ownVersionKey(edit));
  const prepared = { ...edit, id, at: now.toISOString(), version };
  // Only times order the values of a key, so a slow request must not make this one later.
  if (collection === "kv")
    return { ...prepared, not_after: now.getTime() + (await readClockOffset(meta)) };
  if (!needsValue(edit)) return prepared;
  if (collection === "contacts") {
    const contact = read ?? waiting.reduce(applyEdit, stored?.value);
    return { ...prepared, name: contact?.name, base: baseOf(contact, edit.patch) };
  }
  const base = isFromCopy || read?.version ? read : undefined;
  // The map may have more than the copy knows, and creating it would replace that.
  if (base ? !base.fields : !mustExist && (!isCopied || isFiltered) && !stored?.round)
    return isFiltered ? { ...prepared, needsRow: true } : prepared;
  const hasConflicts = stored?.value.conflicts > 0;
  const merged = hasConflicts || (base && lastEdit !== lastId) ? await mergedEdits(meta, edit) : [];
  const first = base ? merged.findIndex((other) => other.version === version) : -1;
  const since = isFromCopy
    ? [...merged, ...waiting].filter((other) => other.id > lastEdit)
    : [...(first < 0 ? [] : merged.slice(first)), ...waiting];
  const fields = since.reduce(applyEdit, base ?? stored?.value)?.fields;
  if (mustExist && !fields) {
    const message = `the record ${key} is deleted or not in the copy; put() creates a record`;
    throw new GrapevineError(message, { kind: "not-found" });
  }
  const saves = draftId && fields && since.filter((other) => other.draftId === draftId);
  const known = saves ? saves.reduce(applyEdit, base)?.fields : fields;
  const patch = patchFrom ? patchFrom(known) : edit.patch;
  if (!patch) return undefined;
  // A version also covers the values that lost. A person who goes on typing has not seen them.
  const previous =
    hasConflicts && merged.findLast((other) => overlaps(other.patch ?? other.fields, patch));
  return {
    ...prepared,
    ...(previous && { version: previous.version }),
    ...(patchFrom && draftId && { draftId }),
    patch,
    creates: createdPaths(fields, patch),
  };
}

/**
 * A counter remembers a limited number of edits. So counts become one edit while no node can know
 * of them. Returns the place and the sum of that edit.
 * @param {Table} edits
 * @param {Edit} edit
 * @returns {Promise<{ by: number, seq: number } | undefined>}
 * @internal
 */
export async function joinedCount(edits, { collection, key, by = 1 }) {
  if (collection !== "counters") return undefined;
  const last = (await editsOf(edits, [collection, key])).at(-1);
  const sum = last && !last.isSent && !last.group && (last.by ?? 1) + by;
  return Number.isSafeInteger(sum) ? { by: sum, seq: last.seq } : undefined;
}
