// Adds an edit or a batch to the queue, with its id, its time, and the version that was read.

import { GrapevineError } from "../../error.js";
import { uuid } from "../../util.js";
import { entityOf, rowKey } from "../database.js";
import { applyEdits, baseOf, createdPaths, editIds, isRemoval } from "../edits.js";
import { changedMembers, grantsRole } from "../members.js";
import { mergeMembers } from "../merge_patch.js";
import { entityEdits, groupBy, isCount, MAX_EDITS } from "../queue.js";
import { rowWriter } from "../rows.js";
import { splitByVersion, versionAt } from "../versions.js";
import { deletedFields, setAsideDeleted, wasDeleted } from "./deleted.js";
import { joinEdit, storeJoined } from "./join.js";
import { hasValues } from "./map_change.js";
import { requestBytes } from "./request.js";

/** @import { Tables } from "../database.js" */
/** @import { Edit, PendingEdit, ReadValue } from "../../types.js" */

/**
 * @typedef {object} NewEdit
 * @property {Edit} edit It has passed `checkEdit`.
 * @property {ReadValue} [read] The entity as the person saw it.
 * @property {boolean} [mustBeNew] If true, the copy must not have the entity.
 */
/**
 * @typedef {object} EnqueueOptions
 * @property {(edit: Edit) => boolean} isCopied
 * @property {(edit: Edit) => boolean} isFiltered True if the copy may lack a record that exists.
 * @property {boolean} keepsRead
 * @property {number} maxEditBytes
 * @property {boolean} isDelayed
 * @property {string} [buildsOn] See `EditDetails`.
 * @property {import("../../types.js").Refusal} [refusal] With it, the edit waits for a `retry`.
 */

/**
 * Returns by how many edits the queue has grown; nothing if other counts may have changed too.
 * @param {Tables} tables
 * @param {NewEdit[]} given
 * @param {EnqueueOptions} options
 */
export async function enqueue({ entities, edits: queue, meta, setAside }, given, options) {
  const { isCopied, isFiltered, keepsRead, maxEditBytes, isDelayed, refusal, buildsOn } = options;
  const batch = given.length > 1 ? uuid() : undefined;
  const targets = [...groupBy(given, ({ edit }) => entityOf(edit)).values()];
  const members = batch ? undefined : changedMembers(given[0].edit);
  const hasQueue = !batch || (await queue.lastKey());
  // A counter or a set can have very many edits, so they are read only if they can be joined.
  const canJoin = (/** @type {Edit} */ edit) =>
    isCount(edit) ? !batch : edit.collection !== "sets" || isRemoval(edit);
  const [newId, clockOffsetMs = 0, rows, queued] = await Promise.all([
    editIds(meta),
    given.some(({ edit }) => edit.collection === "kv") ? meta.get("clockOffset") : 0,
    Promise.all(targets.map(([{ edit }]) => entities.get([edit.collection, rowKey(edit)]))),
    Promise.all(
      targets.map(([{ edit }]) => (hasQueue && canJoin(edit) ? entityEdits(queue, edit) : [])),
    ),
  ]);
  const now = new Date();
  const added = [];
  const deleted = new Map();
  let growth = 0;
  for (const [index, newEdits] of targets.entries()) {
    const row = rows[index];
    let edits = queued[index];
    const valueAfter = incrementalApply(row?.value);
    for (const { edit, read, mustBeNew } of newEdits) {
      const { collection, key } = edit;
      // A set that was read has no version: each member has its own, in its row.
      const current = read && collection !== "sets" ? read : valueAfter(edits);
      if (mustBeNew && current)
        throw new GrapevineError(`the record ${key} exists; change it with a form`, {
          kind: "conflict",
        });
      // Without a row, the copy could not show the edit.
      if (read?.version && !row && keepsRead && !isCopied(edit))
        (await rowWriter({ entities, meta }))({ collection, key, value: read });
      const isKnown = mustBeNew || Boolean(row?.round) || (isCopied(edit) && !isFiltered(edit));
      const ownSince = current?.versions?.ownSince;
      // A revocation creates no guard, so a share cannot rely on an earlier change of a role for that.
      const createsGuard =
        members && !row && grantsRole(edit) && edits.every((other) => other.members);
      const parts = createsGuard
        ? partsOf(edit, undefined, undefined, false)
        : partsOf(edit, read, current, isKnown);
      for (const part of parts) {
        const first = part.patch && edits.find(({ version }) => version === part.version);
        const pending = /** @type {PendingEdit} */ ({
          ...part,
          id: newId(),
          at: now.toISOString(),
          state: isDelayed ? "delayed" : "waiting",
          ...(refusal && { state: "failed", refusal }),
          batch,
          ...(members && { members }),
          ...(buildsOn && { buildsOn }),
          ...(ownSince && { own_since: ownSince }),
          ...(first && { firstSeq: first.firstSeq ?? first.seq }),
          isNew: !row && !current && !edits.length && collection !== "sets",
          ...(edit.patch && !part.creates && isFiltered(edit) && { needsRow: true }),
          // Only times order the values of a key, so a slow request must not make this one later.
          ...(collection === "kv" && { not_after: now.getTime() + clockOffsetMs }),
        });
        added.push(pending);
        edits = joinEdit(edits, pending);
      }
      // A form was open while a download deleted its record.
      const isHidden = !row && read?.fields && hasValues(edit) && !applyEdits(undefined, edits);
      if (isHidden && (await wasDeleted(meta, key))) {
        // This form may be older than the work that is already set aside.
        const earlier = deleted.get(key) ?? (await deletedFields(setAside, key));
        deleted.set(key, mergeMembers(earlier ?? read.fields, edit.patch));
      }
    }
    storeJoined(queue, queued[index], edits, newId);
    growth += edits.length - queued[index].length;
  }
  checkSize(added, maxEditBytes);
  await setAsideDeleted(setAside, deleted);
  const isPlain = !refusal && !deleted.size && !queued.flat().some((edit) => edit.refusal);
  return isPlain ? growth : undefined;
}

/**
 * Returns `applyEdits` for one value. A batch can add many edits to one record, so each call goes on
 * from the last result if it can.
 * @template V
 * @param {V | undefined} stored
 */
function incrementalApply(stored) {
  let value = stored;
  /** @type {PendingEdit[]} */
  let applied = [];
  return (/** @type {PendingEdit[]} */ edits) => {
    // A join can change an earlier edit. And a refused deletion applies only once an edit follows.
    const goesOn =
      value && !applied.at(-1)?.refusal && applied.every((edit, index) => edit === edits[index]);
    value = goesOn ? applyEdits(value, edits.slice(applied.length)) : applyEdits(stored, edits);
    applied = edits;
    return value;
  };
}

/**
 * Adds what the person had seen to an edit. Fields with different versions need an edit each.
 * @param {Edit} edit
 * @param {ReadValue} [read]
 * @param {ReadValue} [current] Without `read`, it is the entity in the copy.
 * @param {boolean} [isKnown] False if the map may have more than the copy knows.
 * @returns {(Edit & Partial<PendingEdit>)[]}
 */
export function partsOf(edit, read, current = read, isKnown = true) {
  const { collection, op, patch = {} } = edit;
  const isMap = collection === "maps";
  const name = collection === "contacts" ? current?.name : undefined;
  // These edits hide no value that could be a conflict.
  if (op === "delete" || (!isMap && collection !== "contacts"))
    return [{ ...edit, name, version: current?.version }];
  if (op !== "patch") return [{ ...edit, name, version: versionAt(read ?? {}, []) }];
  // A form that has removed the last field creates its record again, so it lists no paths.
  const hasShape = read ? Object.keys(read.fields ?? {}).length > 0 : isKnown;
  return splitByVersion(patch, read ?? {}, isMap ? Infinity : 1).map(([version, patch]) =>
    isMap
      ? {
          ...edit,
          version,
          patch,
          creates: hasShape ? createdPaths(current?.fields, patch) : undefined,
        }
      : { ...edit, version, patch, name, base: baseOf(current, patch) },
  );
}

/** @param {PendingEdit[]} edits @param {number} maxBytes */
function checkSize(edits, maxBytes) {
  if (edits.length > MAX_EDITS) throw new RangeError(`a batch has at most ${MAX_EDITS} edits`);
  const bytes = requestBytes(edits);
  if (bytes > maxBytes)
    throw new RangeError(
      `this edit or batch has ${bytes} bytes, and a node accepts ${maxBytes}: use a file for large data`,
    );
}
