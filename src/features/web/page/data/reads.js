// Reads from a node if one responds, and otherwise from the copy.
import { GrapevineError } from "../../../../../clients/javascript/src/error.js";
import { sleep } from "../../../../../clients/javascript/src/util.js";
import { t } from "../texts.js";
import { copy, openedCopy } from "./copy.js";
import { isOffline } from "./status.js";

/** @import { LocalCopy, Page } from "../../../../../clients/javascript/src/client.js" */

/** The wait for a node before the page shows the copy: for one entity, and for a list. */
const ENTITY_WAIT_MS = 300;
export const LIST_WAIT_MS = 1_500;

/** @param {any} result */
const isEmpty = (result) => result === undefined || result.items?.length === 0;

/**
 * Reads from a node, or from the copy if no node responds soon.
 * @template T
 * @param {string} collection
 * @param {() => Promise<T>} fromNode
 * @param {(copy: LocalCopy) => Promise<T>} fromCopy
 * @param {number} [waitMs]
 * @returns {Promise<T>}
 */
export async function read(collection, fromNode, fromCopy, waitMs = ENTITY_WAIT_MS) {
  const isComplete = (/** @type {LocalCopy} */ { state }) => state.complete.includes(collection);
  const fallBack = async (/** @type {unknown} */ error) => {
    const opened = await openedCopy();
    if (!opened) throw error;
    const result = await fromCopy(opened);
    // An entity may exist although an incomplete copy lacks it.
    if (!isComplete(opened) && isEmpty(result)) throw error;
    return result;
  };
  if (copy && isOffline()) return fallBack(new GrapevineError(t.errors.unreachable, { kind: "unreachable" }));
  const response = fromNode().catch((error) => (error.isTemporary ? fallBack(error) : Promise.reject(error)));
  const opened = await Promise.race([response.then(() => undefined), sleep(waitMs).then(openedCopy)]);
  if (!opened || !isComplete(opened)) return response;
  const copied = await fromCopy(opened);
  return isEmpty(copied) ? response : Promise.race([response, copied]);
}

/**
 * Lists the entities of a collection: from a node, or from the copy.
 * @template T
 * @param {() => Promise<Page<T>>} fetchPage
 * @param {string} collection
 * @param {string} prefix
 * @param {(key: string, value: any) => T} show
 * @param {string | null} [cursor] The cursor of `fetchPage`. The copy has only a first page, with everything.
 * @returns {Promise<Page<T>>}
 */
export function list(fetchPage, collection, prefix, show, cursor) {
  /** @type {(copy: LocalCopy) => Promise<Page<T>>} */
  const fromCopy = async (copy) => {
    const items = await copy.list(collection, prefix);
    return { items: items.map(({ key, value }) => show(key, value)), next: null };
  };
  return cursor ? fetchPage() : read(collection, fetchPage, fromCopy, LIST_WAIT_MS);
}

/** Returns the change of an entity that waits or was refused. @param {string} collection @param {string} key */
export async function pendingChange(collection, key) {
  const changes = await (await openedCopy())?.pending({ collection, key });
  return changes?.find(({ state }) => state !== "set_aside");
}

/**
 * Shows the refused records at the top of a list from a node, which may not have them.
 * @template {{ items: any[] }} P
 * @param {string} collection @param {P} page @param {string | null} cursor
 * @param {(record: any) => boolean} [matches]
 * @returns {Promise<P>}
 */
export async function withRefused(collection, page, cursor, matches = () => true) {
  const opened = copy;
  if (!opened?.state.refused) return page;
  const changes = (await opened.pending()).filter((change) => change.collection === collection && change.state === "refused");
  const rows = await opened.list(
    collection,
    changes.map(({ key }) => key),
  );
  const refused = new Map(
    rows.filter(({ value }) => matches(value)).map(({ key, value, pending }) => [key, { ...Object(value), pending }]),
  );
  const others = page.items.filter(({ id, key = id }) => !refused.has(key));
  return { ...page, items: cursor ? others : [...refused.values(), ...others] };
}
