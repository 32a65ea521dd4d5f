// The rows of the table and their number: from a node, or from the copy if no node responds.
import { matcher } from "../../../../../../clients/javascript/src/client.js";
import { formatJson, sleep } from "../../../../../../clients/javascript/src/util.js";
import { read, withRefused } from "../../data.js";
import { useRows } from "../../list.js";
import { onChange } from "../../ui.js";
import { useEffect, useMemo, useState } from "../../vendor/hooks.js";
import { KEY, Sample } from "./columns.js";
import { RecordCache, requestPage, sortRecords } from "./sorted_records.js";

/** @typedef {{ items: import("./columns.js").MapEntry[], next: string | null, count?: number, isPartial?: boolean }} Page */

const FIRST_ROWS = 100;
const MORE_ROWS = 500;
/** The copy does not know which records are invalid, so the table waits longer for a node than other lists. */
const NODE_WAIT_MS = 4_000;
/** A filter can be a scan, so the pause after a reload is this many times as long as the reload. */
const PAUSE_FACTOR = 3;
const MAX_PAUSE_MS = 10_000;

/** Like `onChange`, but the calls never overlap. @param {() => unknown} reload */
function onChangePaced(reload, startsNow = false) {
  let isOutdated = false;
  let isRunning = false;
  const run = async () => {
    isOutdated = true;
    if (isRunning) return;
    isRunning = true;
    while (isOutdated) {
      isOutdated = false;
      const start = performance.now();
      await reload();
      await sleep(Math.min(MAX_PAUSE_MS, (performance.now() - start) * PAUSE_FACTOR));
    }
    isRunning = false;
  };
  const stop = onChange(run);
  if (startsNow) run();
  return () => {
    isOutdated = false;
    stop();
  };
}

/**
 * @param {import("./query.js").Query} query
 * @param {object} where
 * @param {import("./schemas.js").StoredSchema[]} schemas Those of the prefix.
 * @param {string} rules Changes with any schema, because other records are invalid then.
 */
export function useRecords(query, where, schemas, rules) {
  const { prefix, order, descending, invalid } = query;
  const filter = Object.keys(where).length > 0 ? formatJson(where) : undefined;
  const selection = useMemo(() => ({ prefix, where: filter, invalid: invalid || undefined }), [prefix, filter, invalid, rules]);
  const hasIndex = order === KEY || schemas.some(({ indexes }) => indexes.some(({ field, ready }) => ready && field === order));
  const sample = useMemo(() => new Sample(prefix), [prefix]);
  const cache = useMemo(() => (hasIndex ? undefined : new RecordCache(selection)), [selection, hasIndex]);
  useEffect(() => () => cache?.close(), [cache]);

  const [isPartial, setIsPartial] = useState(false);
  const readPage = useMemo(() => {
    const matches = matcher(where);
    /** @type {(cursor: string | null) => Promise<Page>} */
    const fromNode = async (cursor) => {
      const paging = { order, descending: descending || undefined, cursor, limit: cursor ? MORE_ROWS : FIRST_ROWS };
      const page = cache
        ? { items: sortRecords(await cache.read(), query), next: null }
        : await requestPage({ ...selection, ...paging });
      return withRefused("maps", page, cursor, ({ key, fields }) => key.startsWith(prefix) && matches(fields));
    };
    /** @type {(copy: import("../../../../../../clients/javascript/src/client.js").LocalCopy) => Promise<Page>} */
    const fromCopy = async (copy) => {
      const records = (await copy.list("maps", prefix)).map(({ value, pending }) => ({ ...value, pending }));
      return {
        items: sortRecords(
          records.filter(({ fields }) => matches(fields)),
          query,
        ),
        next: null,
        isPartial: !copy.state.complete.includes("maps"),
      };
    };
    return async (/** @type {string | null} */ cursor) => {
      const page = await (cursor || invalid ? fromNode(cursor) : read("maps", () => fromNode(null), fromCopy, NODE_WAIT_MS));
      sample.add(page.items);
      setIsPartial(Boolean(page.isPartial));
      return page;
    };
  }, [selection, cache, order, descending]);

  const rows = useRows(readPage, [readPage], onChangePaced);
  const isLoading = rows?.read !== readPage;
  // Only the visible pages follow changes, so the length of a longer list can be old.
  const isWhole = rows?.isDone && (cache || rows.length < FIRST_ROWS);
  const count = useCount(isLoading || isWhole ? undefined : selection) ?? (rows?.isDone ? rows.length : undefined);
  return { rows, isLoading, isPartial, count, sample, cache };
}

/** Returns the number of records on the node, once it is known. @param {object | undefined} selection */
function useCount(selection) {
  const [count, setCount] = useState(/** @type {number | undefined} */ (undefined));
  useEffect(() => {
    setCount(undefined);
    if (!selection) return;
    const closing = new AbortController();
    const { signal } = closing;
    const add = async () => {
      let sum = 0;
      let cursor = null;
      do {
        /** @type {Page} */
        const page = await requestPage({ ...selection, count: true, cursor }, signal);
        sum += page.count ?? 0;
        cursor = page.next;
      } while (cursor);
      return sum;
    };
    const update = async () => {
      const sum = await add().catch(() => undefined);
      if (!signal.aborted) setCount(sum);
    };
    signal.addEventListener("abort", onChangePaced(update, true));
    return () => closing.abort();
  }, [selection]);
  return selection && count;
}
