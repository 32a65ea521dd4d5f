// Chooses the edits of the next request.
//
// A node stores a *group* of edits whole or not at all, and judges only its result. A request makes
// one group of all edits that are *linked*: they have the same record, or are in the same batch.
// For example, one batch creates card A and moves it on the board, and a second does that for card
// B. Both change the board, so all four edits are linked.

import { formatJson } from "../../util.js";
import { editsOf, entityOf, indexRange } from "../database.js";
import { editIds, requestForm } from "../edits.js";
import {
  changeKey,
  groupBy,
  isCount,
  judgesResult,
  MAX_EDITS,
  readUnconfirmed,
  withDoubt,
} from "../queue.js";
import { folderEdits, grantsAmong, heldGrants, newGrants, withoutGrants } from "./grants.js";
import { withNewId } from "./join.js";
import { removesInMap } from "./map_change.js";

/** @import { EditQueue, Tables } from "../database.js" */
/** @import { PendingEdit, SentEdit } from "../../types.js" */

/**
 * @typedef {object} RequestLimits
 * @property {number} lineBytes The size of a request that suits the line.
 * @property {number} maxBytes The size that a node accepts.
 * @property {number} maxGroupEdits The number of edits in a group for which a node has time.
 */

/** The edits that got no response go first. */
const DUE_STATES = ["sent", "waiting"];
const isDue = (/** @type {PendingEdit} */ { state }) => DUE_STATES.includes(state);
/** A request adds up to this many bytes to each edit: `group`, `follows` and `first_sent`. */
const OVERHEAD_BYTES = 130;

const encoder = new TextEncoder();

/** Returns the size of some edits in a request. @param {PendingEdit[]} edits */
export function requestBytes(edits) {
  const forms = edits.map((edit) => requestForm({ ...edit, first_sent: undefined }));
  return encoder.encode(formatJson(forms)).length + edits.length * OVERHEAD_BYTES;
}

/** An edit without a `group` is one by itself. @param {SentEdit[]} edits */
export const groupsOf = (edits) => [...groupBy(edits, ({ group, id }) => group ?? id).values()];

/**
 * Returns the edits of the first group, and of as many more as fit.
 * @template {PendingEdit} E
 * @param {E[][]} groups
 * @param {number} maxBytes
 */
export function fitting(groups, maxBytes, maxCount = MAX_EDITS) {
  const edits = [];
  let bytes = 0;
  for (const group of groups) {
    bytes += requestBytes(group);
    if (edits.length && (bytes > maxBytes || edits.length + group.length > maxCount)) break;
    edits.push(...group);
  }
  return edits;
}

/**
 * Marks the edits of the next request as sent, and returns them with their groups.
 *
 * `rests` has the linked edits that a second try could not take along, by the `seq` of the last
 * one that it has. If the node refuses that too, they share the refusal. If `held` has results,
 * there is no request, and they stand for its response.
 * @param {Tables} tables
 * @param {RequestLimits} limits
 */
export async function takeRequest(tables, limits) {
  const { lineBytes } = limits;
  const { edits: queue, meta } = tables;
  /** @type {Map<number, PendingEdit[]>} */
  const rests = new Map();
  const urgent = await readUrgent(tables);
  const next = urgent.length ? urgent : await readNext(tables, lineBytes);
  const held = await heldGrants(tables, next);
  if (held.length) return { edits: [], rests, held };
  const groups = next.map((linked) => {
    const group = firstGroup(linked, limits);
    if (linked[0].refusal)
      rests.set(group[group.length - 1].seq, linked.slice(group.length).map(withDoubt));
    return group;
  });
  // After one refused edit of a record, a node can refuse the others in the same request too.
  const grants = await newGrants(tables, groups.slice(1));
  const share = groups.find((group) => group.every((edit) => edit.members && !grants.has(edit)));
  const count = (share ?? fitting(groups, lineBytes)).length;
  const [newId, unconfirmed] = await Promise.all([editIds(meta), readUnconfirmed(meta)]);
  const elsewhere = new Set(unconfirmed.map(entityOf));
  /** @type {SentEdit[]} */
  const edits = [];
  for (const group of share ? [share] : groups) {
    if (edits.length === count) break;
    const sent = withNewTime(group, newId).map((edit) => {
      const { mayHaveArrived } = withDoubt(edit);
      // A request that a node has refused does not count. Neither does one with an update of a Yjs
      // document, which may apply twice, and which the later updates need.
      const first_sent = mayHaveArrived && !edit.buildsOn ? edit.first_sent : Date.now();
      // No version names these merged edits yet, and the next node may refuse their repeat.
      const supersedes = !mayHaveArrived && removesInMap(edit) && elsewhere.has(entityOf(edit));
      const details = { mayHaveArrived, first_sent, ...(supersedes && { supersedes }) };
      queue.put({ ...edit, ...details, state: "sent" });
      return { ...edit, ...details };
    });
    const groupId = sent.length > 1 ? sent[0].id : undefined;
    edits.push(...sent.map((edit) => ({ ...edit, group: groupId })));
  }
  return { edits, rests, held };
}

/** Returns the linked edits that revoke or lower a role. They cannot wait for a backlog. @param {Tables} tables */
async function readUrgent(tables) {
  const shares = (await tables.edits.list({ index: "members" }, MAX_EDITS)).filter(isDue);
  const grants = await grantsAmong(tables, shares);
  const lowerings = shares.filter((edit) => !grants.has(edit));
  return lowerings.length ? withoutGrants(tables, await readLinked(tables.edits, lowerings)) : [];
}

/**
 * Returns the linked edits that are next. Those that give a role wait for all earlier edits, which
 * may remove what the new member must not see. They also wait for the later edits in their folder,
 * because such a save can have replaced a removal.
 * @param {Tables} tables
 * @param {number} lineBytes
 */
async function readNext(tables, lineBytes) {
  const { edits: queue } = tables;
  const all = await readLinked(queue, await readDue(queue, lineBytes));
  const grants = [...(await newGrants(tables, all))];
  if (grants.length === 0) return all;
  const grantSeq = Math.max(...grants.map(({ seq }) => seq));
  const isEarlier = (/** @type {PendingEdit} */ { seq }) => seq < grantSeq;
  const others = await withoutGrants(tables, all);
  if (others.flat().some(isEarlier)) return others;
  // An update of a text waits for the next keystrokes.
  const delayed = (await queue.list(indexRange("state", "delayed"), MAX_EDITS)).filter(isEarlier);
  const inFolders = (await folderEdits(queue, grants)).filter(
    (edit) => isDue(edit) || edit.state === "delayed",
  );
  const awaited = [...delayed, ...inFolders];
  const first = awaited.length ? await withoutGrants(tables, await readLinked(queue, awaited)) : [];
  return first.length ? first : all;
}

/**
 * Returns the first of some linked edits, as many as go into one request.
 * @param {PendingEdit[]} linked
 * @param {RequestLimits} limits
 */
function firstGroup(linked, { lineBytes, maxBytes, maxGroupEdits }) {
  const parts = splitBetweenBatches(linked);
  const { refusal } = linked[0];
  // A schema has refused the first edits, and the later ones may correct them. So this try takes as
  // many as a node accepts.
  if (refusal) return fitting(parts, judgesResult(refusal) ? maxBytes : lineBytes, maxGroupEdits);
  // A node may have the edits that got no response. They go alone, so that they do not share the
  // refusal of a later one.
  const sentCount = parts.findIndex(([{ state }]) => state !== "sent");
  return fitting(sentCount > 0 ? parts.slice(0, sentCount) : parts, lineBytes, maxGroupEdits);
}

/** Splits linked edits wherever no batch has edits on both sides. @param {PendingEdit[]} linked */
export function splitBetweenBatches(linked) {
  const lastSeqs = new Map(linked.map(({ batch, seq }) => [batch, seq]));
  /** @type {PendingEdit[][]} */
  const parts = [];
  let end = 0;
  for (const edit of linked) {
    if (edit.seq > end) parts.push([]);
    parts[parts.length - 1].push(edit);
    if (edit.batch) end = Math.max(end, Number(lastSeqs.get(edit.batch)));
  }
  return parts;
}

/**
 * A key-value that has lost is due for one of two reasons, and becomes a new edit. If the person
 * wants it now, it gets the present time. If it only goes with a later edit, it gets that one's time.
 * @param {PendingEdit[]} edits
 * @param {() => string} newId
 * @returns {PendingEdit[]}
 */
function withNewTime(edits, newId) {
  const lost = new Set(edits.filter(({ refusal }) => refusal?.kind === "lost").map(entityOf));
  if (lost.size === 0 || edits.some(({ state }) => state === "sent")) return edits;
  const now = new Date();
  const times = { at: now.toISOString(), first_sent: now.getTime(), not_after: undefined };
  const lastEdits = new Map(edits.map((edit) => [entityOf(edit), edit]));
  return edits.map((edit) => {
    if (!lost.has(entityOf(edit))) return edit;
    const { refusal, at, not_after } = lastEdits.get(entityOf(edit)) ?? edit;
    return { ...withNewId(edit, newId), ...times, ...(!refusal && { at, not_after }) };
  });
}

/**
 * Reads enough due edits for a request. The reads begin small, because edits can be large.
 * @param {EditQueue} queue
 * @param {number} maxBytes
 * @returns {Promise<PendingEdit[]>}
 */
export async function readDue(queue, maxBytes) {
  for (let limit = 2; ; limit = Math.min(limit * 8, MAX_EDITS)) {
    const reads = DUE_STATES.map((state) => queue.list(indexRange("state", state), limit));
    const edits = (await Promise.all(reads)).flat().slice(0, limit);
    if (edits.length < limit || limit === MAX_EDITS || requestBytes(edits) > maxBytes) return edits;
  }
}

/**
 * Returns the `due` edits together with all that are linked to them, as `splitLinked` does.
 * @param {EditQueue} queue
 * @param {PendingEdit[]} due
 */
async function readLinked(queue, due) {
  const all = new Map(due.map((edit) => [edit.seq, edit]));
  const isWholeQueue = (await queue.keys({}, all.size + 1)).length === all.size;
  // A breadth-first search: each record and each batch is read once.
  const visited = new Set();
  const isNew = (/** @type {string} */ link) => !visited.has(link) && visited.add(link);
  for (let found = isWholeQueue ? [] : due; found.length;) {
    const reads = found.flatMap((edit) => [
      !isCount(edit) && isNew(`${edit.collection} ${edit.key}`) ? editsOf(queue, edit) : [],
      edit.batch && isNew(edit.batch) ? queue.list(indexRange("batch", edit.batch)) : [],
    ]);
    found = (await Promise.all(reads)).flat();
    for (const edit of found) all.set(edit.seq, edit);
  }
  // The search has read all members of a set, but they are not linked with each other.
  const dueSeqs = new Set(due.map(({ seq }) => seq));
  const sorted = [...all.values()].sort((one, other) => one.seq - other.seq);
  return splitLinked(sorted).filter((linked) => linked.some(({ seq }) => dueSeqs.has(seq)));
}

/**
 * Returns lists of linked edits, found by a union-find over records and batches. The group of a sent
 * edit contains its batch.
 * @param {SentEdit[]} edits
 */
export function splitLinked(edits) {
  /** @type {Map<string, string>} */
  const parents = new Map();
  const rootOf = (/** @type {string} */ link) => {
    let root = link;
    for (let parent = parents.get(root); parent; parent = parents.get(root)) root = parent;
    if (root !== link) parents.set(link, root);
    return root;
  };
  // A share waits for the creation of its guard, and for nothing else.
  const creates = (/** @type {PendingEdit} */ { collection, isNew, creates }) =>
    collection === "maps" && (isNew || creates?.some((path) => path.length === 0));
  const created = new Set(edits.filter(creates).map(entityOf));
  const recordOf = (/** @type {PendingEdit} */ edit) =>
    created.has(entityOf(edit)) ? entityOf(edit) : changeKey(edit);
  for (const edit of edits) {
    const [record, batch] = [recordOf(edit), edit.group ?? edit.batch ?? recordOf(edit)].map(
      rootOf,
    );
    if (record !== batch) parents.set(batch, record);
  }
  return [...groupBy(edits, (edit) => rootOf(recordOf(edit))).values()];
}
