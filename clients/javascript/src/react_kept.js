// The hooks that show work which only this device has.

import { useEffect, useMemo, useRef, useState } from "react";
import { readingOf } from "./copy/app/form.js";
import { hiddenRecords, unsavedWork } from "./copy/app/kept_work.js";
import { useCopy } from "./react_context.js";
import { useSelection } from "./react_selection.js";

/** @import { Doc } from "./client.js" */
/** @template T @typedef {import("./copy/app/kept_work.js").KeptWork<T>} KeptWork */

/** @param {readonly unknown[]} one @param {readonly unknown[]} other */
const haveSameItems = (one, other) =>
  one.length === other.length && one.every((item, index) => item === other[index]);

/**
 * Returns the work under a prefix that is refused or set aside, with the functions that end that.
 * @template {object} [T=Record<string, unknown>]
 * @returns {KeptWork<T>[]}
 */
export function useKeptWork(prefix = "") {
  const work = useSelection(
    unsavedWork(useCopy()),
    ({ kept }) => kept.filter(({ key }) => key.startsWith(prefix)),
    haveSameItems,
  );
  return /** @type {KeptWork<T>[]} */ (work);
}

/**
 * Says how far all work on a record is. Unlike `_state`, it includes the record's files.
 * @template {object} T
 * @param {Doc<T>} record
 * @returns {{ state: Doc<object>["_state"], kept?: KeptWork<T> }}
 */
export function useSaveStatus(record) {
  const { key } = readingOf(record);
  const [kept, isUploading] = useSelection(
    unsavedWork(useCopy()),
    (work) => [
      work.kept.find((other) => other.collection === "maps" && other.key === key),
      work.uploading.has(key),
    ],
    haveSameItems,
  );
  if (kept) return { state: "refused", kept: /** @type {KeptWork<T>} */ (kept) };
  return { state: isUploading && record._state === "saved" ? "waiting" : record._state };
}

/**
 * Adds those records under `prefix` to a list that only this device has kept, such as a record that
 * somebody has deleted while the person typed. One that was in the list stays in its place.
 * @template {object} T
 * @param {string} prefix That of the collection.
 * @param {readonly Doc<T>[]} records
 * @returns {readonly Doc<T>[]}
 */
export function useKeptRecords(prefix, records) {
  const copy = useCopy();
  const { database } = copy.session;
  const live = unsavedWork(copy);
  const kept = useSelection(live, (work) => work.kept, haveSameItems);
  const last = useRef({ prefix, database, shown: records });
  // These have left `records`, and are known not to be kept.
  const [released, setReleased] = useState(() => new Set());
  const { shown, doubtful } = useMemo(() => {
    const listed = new Set(records.map(({ _id }) => _id));
    const hidden = /** @type {Doc<T>[]} */ (hiddenRecords(kept, prefix, database));
    const added = new Map(hidden.flatMap((doc) => (listed.has(doc._id) ? [] : [[doc._id, doc]])));
    const isSameList = last.current.prefix === prefix && last.current.database === database;
    const [shown, doubtful] = [[...records], new Set()];
    for (const [index, old] of (isSameList ? last.current.shown : []).entries()) {
      const doc = added.get(old._id);
      if (listed.has(old._id) || (!doc && released.has(old))) continue;
      // The query can be faster than the pending changes, and the inputs must not leave in between.
      if (!doc) doubtful.add(old);
      shown.splice(index, 0, doc ?? old);
      added.delete(old._id);
    }
    return { shown: [...added.values(), ...shown], doubtful };
  }, [prefix, database, records, kept, released]);
  useEffect(() => {
    last.current = { prefix, database, shown };
    if (doubtful.size) live.refresh().then(() => setReleased(doubtful));
  }, [shown]);
  return shown;
}
