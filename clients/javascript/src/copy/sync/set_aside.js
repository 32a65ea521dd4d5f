// Keeps the rows that the cluster lacks, or has in an older state, for example after a restore.
//
// Each is stored as the edit that would bring it back. Only the application sends that edit, because
// somebody may have deleted the record on purpose. Likewise, a deletion of this device is set aside
// if its record has come back. A counter is never set aside: see `upload.js`.

import { rowKey, setKeyOf } from "../database.js";
import { editIds, LISTS } from "../edits.js";
import { isObject, isSame, literalFields, memberOf } from "../merge_patch.js";
import { isCount } from "../queue.js";
import { isExpired } from "./results.js";

/** @import { Row, Tables } from "../database.js" */
/** @import { Edit, RetainedEdit } from "../../types.js" */

const VERSION_FORMATS = [4, 5];
const REPLICA_BYTES = 6;
/** From this value on, the first byte of an integer says that 2, 4 or 8 bytes follow. */
const FIRST_LENGTH_MARK = 251;
const CONTACT_FIELDS = [
  "name",
  "name_parts",
  "nickname",
  "organization",
  "department",
  "title",
  "birthday",
  "address",
  "note",
  "groups",
];

/**
 * @param {Tables["setAside"]} table
 * @param {Row} row
 * @param {unknown} [current] The value in the cluster.
 */
export function setAside(table, { collection, key, value }, current) {
  const [ours, theirs] = /** @type {{ version?: string, expires_at?: string }[]} */ ([
    value,
    current,
  ]);
  if (Date.parse(ours.expires_at ?? "") <= Date.now() || covers(theirs?.version, ours.version))
    return;
  const operation = restoringOperation(collection, value, current);
  if (!operation) return;
  const edit = {
    collection,
    key: collection === "sets" ? setKeyOf(key) : key,
    ...operation,
    at: new Date().toISOString(),
    // Values that others wrote after the loss must not be replaced without a conflict.
    version: covers(ours.version, theirs?.version) ? theirs.version : undefined,
  };
  table.put({ edit });
}

/**
 * Removes the retained deletions whose records the copy has, and returns the last of each.
 * @param {Tables} tables
 * @param {{ collection: string, prefix: string }} scope
 */
export async function takeUndoneDeletions({ counts, entities }, { collection, prefix }) {
  /** @type {Map<string, { deletion: RetainedEdit, version?: string }>} */
  const undone = new Map();
  for (const deletion of await counts.list()) {
    if (isCount(deletion) || deletion.collection !== collection) continue;
    const key = rowKey(deletion);
    const row = key.startsWith(prefix) && (await entities.get([collection, key]));
    if (!row) continue;
    counts.delete(deletion.seq);
    undone.set(key, { deletion, version: row.value.version });
  }
  return [...undone.values()];
}

/**
 * Sets aside the deletions whose records a full read has brought back. Each keeps its time and its
 * version, so it deletes nothing that others have written since.
 * @param {Tables} tables
 * @param {{ collection: string, prefix: string }} scope
 */
export async function setAsideDeletions(tables, scope) {
  const newId = await editIds(tables.meta);
  for (const { deletion, version } of await takeUndoneDeletions(tables, scope)) {
    const { seq, first_sent, ...edit } = deletion;
    // A newer write has replaced all of a key-value, or has added a member again.
    const isWhole = edit.collection === "kv" || edit.collection === "sets";
    if (isExpired(deletion) || (isWhole && edit.version && !covers(edit.version, version)))
      continue;
    tables.setAside.put({ edit: { ...edit, id: newId() } });
  }
}

/** @param {string} collection @param {any} ours @param {any} theirs @returns {Omit<Edit, "collection" | "key"> | false | undefined} */
function restoringOperation(collection, ours, theirs) {
  switch (collection) {
    case "maps":
      return (
        !isSame(ours.fields, theirs?.fields) && { op: "put", fields: literalFields(ours.fields) }
      );
    case "kv": {
      const { text, base64, content_type } = ours;
      return (
        (text !== theirs?.text || base64 !== theirs?.base64) && {
          op: "put",
          text,
          base64,
          content_type,
        }
      );
    }
    case "sets":
      return !theirs && { op: "patch", patch: { add: [ours.member] } };
    case "counters":
      return undefined;
    default: {
      if (!theirs) return { op: "create", contact: contactDraft(ours) };
      const patch = diff(patchForm(theirs), patchForm(ours));
      return patch && { op: "patch", patch };
    }
  }
}

/** Returns the merge patch from `before` to `after`, unless they are equal. @param {object} before @param {object} after @returns {Edit["patch"]} */
function diff(before, after) {
  const changes = Object.keys({ ...before, ...after }).flatMap((name) => {
    const old = memberOf(before, name);
    const value = memberOf(after, name);
    if (isSame(old, value)) return [];
    return [[name, isObject(old) && isObject(value) ? diff(old, value) : (value ?? null)]];
  });
  return changes.length ? Object.fromEntries(changes) : undefined;
}

/** Returns the parts of a contact that an edit can write. @param {Record<string, unknown>} contact */
function contactDraft(contact) {
  const draft = Object.fromEntries(
    [...CONTACT_FIELDS, ...LISTS].map((name) => [name, contact[name]]),
  );
  return JSON.parse(
    JSON.stringify(draft, (name, value) => (name === "e164" ? undefined : (value ?? undefined))),
  );
}

/** In a patch, entries and groups are objects. @param {Record<string, unknown>} contact */
function patchForm(contact) {
  const draft = contactDraft(contact);
  const byId = (/** @type {{ id: string }} */ { id, ...parts }) => [id, parts];
  for (const list of LISTS) draft[list] = Object.fromEntries(draft[list].map(byId));
  draft.groups = Object.fromEntries(draft.groups.map((/** @type {string} */ name) => [name, true]));
  return draft;
}

/**
 * True if `version` has all writes of `other`. Times cannot tell that: a record that was edited
 * after a restore is newer than ours, and still lacks our values.
 * @param {string} [version]
 * @param {string} [other]
 */
function covers(version, other) {
  const [writes, needed] = [version, other].map(lastWrites);
  if (!writes || !needed) return false;
  return [...needed].every(([replica, seq]) => (writes.get(replica) ?? 0) >= seq);
}

/**
 * Reads the last write of each replica from a version: the first two lists of an `Observation`, in
 * bincode. Returns nothing for another format, so that every row that differs is set aside.
 */
function lastWrites(version = "") {
  const text = atob(version.replaceAll("-", "+").replaceAll("_", "/"));
  const bytes = Array.from(text, (char) => char.charCodeAt(0));
  if (!VERSION_FORMATS.includes(bytes.shift() ?? 0)) return undefined;
  const readInteger = () => {
    const first = bytes.shift() ?? 0;
    if (first < FIRST_LENGTH_MARK) return first;
    return bytes
      .splice(0, 2 << (first - FIRST_LENGTH_MARK))
      .reduceRight((sum, byte) => sum * 256 + byte, 0);
  };
  /** @type {Map<string, number>} */
  const writes = new Map();
  for (let list = 0; list < 2; list++)
    for (let left = readInteger(); left > 0 && bytes.length > 0; left--) {
      const replica = bytes.splice(0, REPLICA_BYTES).join();
      writes.set(replica, Math.max(readInteger(), writes.get(replica) ?? 0));
    }
  return writes;
}
