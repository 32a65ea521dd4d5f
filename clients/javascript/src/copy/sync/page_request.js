// Requests pages of changes in a size that crosses the line, and the records that they have left out.

import { awaitedOf, mayBeLost, omittedOf, positionOf } from "../progress.js";
import { INITIAL_BYTES, TransferSize } from "./transfer_size.js";

/** @import { ChangesPage } from "../../api.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { Call } from "../../types.js" */
/** @import { Omitted, State } from "../progress.js" */
/** @import { Scope } from "../scopes.js" */

/** @typedef {{ client: Grapevine, signal: AbortSignal }} Line */

const PAGE_SIZE = 1_000;
/** A value up to this size is never deferred. */
const SMALL_VALUE_BYTES = 16_000;
/** With this many deferred records, pages have all their values again. */
const MAX_DEFERRED = 10_000;

/** @type {WeakMap<Scope, TransferSize>} */
const sizes = new WeakMap();
/** @type {WeakMap<Grapevine, Promise<unknown>>} */
const lastRequests = new WeakMap();

/** @param {Scope} scope @returns {NonNullable<Call["query"]>} */
function scopeQuery({ collection, prefix, filter, admits }) {
  const shares = admits && true;
  return { collection, prefix, where_by_prefix: filter?.json, shares, allow_behind: true };
}

/** Requests the page that follows `state`. @param {Line} line @param {Scope} scope @param {State} state @returns {Promise<ChangesPage>} */
export function requestPage({ client, signal }, scope, state) {
  const size = sizes.get(scope) ?? new TransferSize();
  sizes.set(scope, size);
  const query = scopeQuery(scope);
  Object.assign(query, { since: positionOf(state), awaited: awaitedOf(state), limit: PAGE_SIZE });
  // A record that has left must not look like a lost one.
  if (scope.filter && mayBeLost(state)) query.list_left = true;
  // A prefix without keys takes a reading to its end at no cost.
  if (state.name === "tooLarge" && state.skipsRest) query.prefix = `${scope.prefix}\uffff`;
  const setLimits = () => {
    query.max_bytes = size.bytes;
    if (size.bytes < INITIAL_BYTES && omittedOf(state).deferred.length < MAX_DEFERRED)
      query.max_value_bytes = Math.max(size.bytes, SMALL_VALUE_BYTES);
  };
  // The client's next attempt reads the query again.
  const onInterrupted = () => {
    size.shrink();
    setLimits();
  };
  const request = async () => {
    setLimits();
    const start = performance.now();
    /** @type {ChangesPage} */
    const page = await client.request("GET", "/v1/changes", { query, signal, onInterrupted });
    size.grow(performance.now() - start, page.next !== null);
    return page;
  };
  if (size.bytes >= INITIAL_BYTES) return request();
  // Scopes take turns on a bad line. Side by side, none of their pages might arrive.
  const response = Promise.resolve(lastRequests.get(client)).then(request);
  lastRequests.set(
    client,
    Promise.allSettled([response]).then(() => {}),
  );
  return response;
}

/**
 * Makes one attempt to get one deferred record. Returns it as a page that follows `last`.
 * @param {Line} line
 * @param {Scope} scope
 * @param {ChangesPage} last The last page of a download.
 * @param {Omitted} omitted
 * @returns {Promise<ChangesPage | undefined>}
 */
export async function requestDeferred({ client, signal }, scope, last, { deferred }) {
  // In a fixed order, the largest record could block the others.
  const key = deferred[Math.floor(Math.random() * deferred.length)];
  const awaited = [last.awaited, last.token].filter(Boolean).join();
  /** @type {ChangesPage | undefined} */
  let page;
  do {
    /** @type {Promise<ChangesPage>} */
    const response = client.request("GET", "/v1/changes", {
      query: { ...scopeQuery(scope), key, awaited, since: page?.token, list_left: true },
      node: client.nodes[0],
      signal,
    });
    page = await response.catch(() => undefined);
    if (!page || page.access === "denied" || page.awaited !== last.awaited) return undefined;
  } while (page.next && !page.items.length);
  if (page.awaited && !page.items.length) return undefined;
  const item = page.items[0] ?? { collection: scope.collection, key, deleted: true };
  // The value may be newer than the position, so another page must follow.
  return { ...last, items: [item], next: last.token };
}
