// Keeps the rows that the cluster lacks, or has in an older state, for example after a restore.
//
// Each becomes an outcome with the edit that would bring it back. Only the application sends that
// edit, because somebody may have deleted the record on purpose.

import { setKeyOf } from "../database.js";
import { isSame, LISTS } from "../edits.js";
import { diff, literalFields } from "./patches.js";

/** @import { Table } from "../database.js" */
/** @import { StoredEntity } from "../../types.js" */

const VERSION_FORMAT = 4;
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
 * @param {Table} outcomes
 * @param {StoredEntity} row
 * @param {unknown} [current] The value in the cluster.
 */
export function setAside(outcomes, { collection, key, value }, current) {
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
  outcomes.put({ edit, status: "set_aside" });
}

/** @param {string} collection @param {any} ours @param {any} theirs */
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
    case "counters": {
      // A counter has no version. Most only rise, so a lower value counts as older.
      const by = Number(BigInt(ours.value) - BigInt(theirs?.value ?? 0));
      return (by > 0 || (by < 0 && !theirs)) && { op: "increment", by };
    }
    default: {
      if (!theirs) return { op: "create", contact: contactDraft(ours) };
      const patch = diff(patchForm(theirs), patchForm(ours));
      return patch && { op: "patch", patch };
    }
  }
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
  if (bytes.shift() !== VERSION_FORMAT) return undefined;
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
