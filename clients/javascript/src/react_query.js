// The hooks that read records.

import { useCallback, useEffect, useMemo, useRef, useState } from "react";
import { report } from "./copy/app/live.js";
import { parseQuery, Selection } from "./copy/app/selection.js";
import { valueAt } from "./copy/rows.js";
import { useSelection } from "./react_selection.js";
import { formatJson, writeWhere } from "./util.js";

/** @import { Collection, Doc, LiveQuery, Query } from "./client.js" */

/**
 * @template T
 * @typedef {object} QueryResult
 * @property {readonly Doc<T>[]} records
 * @property {boolean} isLoaded False until the disk of this device was read.
 * @property {boolean} isComplete False until the first download has ended.
 * @property {boolean} hasMore True if the limit hides records.
 * @property {() => void} loadMore Shows `limit` more records, until the query changes.
 */

/**
 * Returns the records of a query. Its functions may use the props and the state of the component.
 * With a function as `filter` or `order`, it reads all that `where` matches, even with a `limit`.
 * @template {object} T
 * @param {Collection<T>} collection
 * @param {Query<T>} [query]
 * @returns {QueryResult<T>}
 */
export function useQuery(collection, query = {}) {
  const parsed = parseQuery(query);
  const { where, filter, order, descending, limit, after } = query;
  // A function is new in each render, so it runs here, on the result of `where`.
  const hasFunction = Boolean(filter) || typeof order === "function";
  const field = typeof order === "string" ? order : undefined;
  const position = after && [after._id, field && valueAt(after, field)];
  const pageKey = formatJson([field, descending, limit, position]);
  const key = writeWhere(where ?? {}) + (hasFunction ? "" : pageKey);
  const live = useMemo(
    () => preload(collection.query(hasFunction ? { where } : query)),
    [collection, key],
  );
  const loaded = useRef({ collection, live });
  useEffect(() => {
    if (live.isLoaded) loaded.current = { collection, live };
  });
  // With a function, the live query has all records, and `count` says how many are shown.
  const [more, setMore] = useState({ live, pageKey, count: 0 });
  const isExtended = more.live === live && more.pageKey === pageKey && more.count > 0;
  const count = isExtended ? more.count : parsed.limit;
  const loadMore = useCallback(() => {
    if (hasFunction) setMore({ live, pageKey, count: count + parsed.limit });
    else live.loadMore().catch(report);
  }, [live, pageKey, count]);
  /** @param {readonly Doc<T>[]} docs @returns {QueryResult<T>} */
  const select = (docs) => {
    const { isLoaded, isComplete, hasMore } = live;
    const result = { records: docs, isLoaded, isComplete, hasMore, loadMore };
    // While a changed query reads the disk, the records that it has too stay, with their inputs.
    const isChanging = !isLoaded && loaded.current.collection === collection;
    if (!hasFunction && !isChanging) return result;
    const all = Selection.of(isChanging ? loaded.current.live.getSnapshot() : docs, parsed);
    return { ...result, records: all.slice(0, count), hasMore: all.length > count };
  };
  return useSelection(live, select, isSameResult);
}

/**
 * If the records are in memory, the query has them in its first render.
 * @template V
 * @param {LiveQuery<V>} live
 */
function preload(live) {
  live.subscribe(() => {})();
  return live;
}

/** @template T @param {QueryResult<T>} one @param {QueryResult<T>} other */
const isSameResult = (one, other) =>
  one.isLoaded === other.isLoaded &&
  one.isComplete === other.isComplete &&
  one.hasMore === other.hasMore &&
  one.loadMore === other.loadMore &&
  one.records.length === other.records.length &&
  one.records.every((record, index) => record === other.records[index]);

/**
 * Returns one record. If it is undefined although `isComplete`, it does not exist.
 * @template {object} T
 * @param {Collection<T>} collection
 * @param {string} id
 * @returns {{ record: Doc<T> | undefined, isLoaded: boolean, isComplete: boolean }}
 */
export function useRecord(collection, id) {
  const query = /** @type {Query<T>} */ ({ where: { _id: id } });
  const { records, isLoaded, isComplete } = useQuery(collection, query);
  return { record: records[0], isLoaded, isComplete };
}
