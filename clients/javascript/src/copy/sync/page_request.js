// Requests pages of changes in a size that crosses the line.

import { INITIAL_BYTES, TransferSize } from "./transfer_size.js";

/** @import { Grapevine } from "../../grapevine.js" */
/** @import { Call } from "../../types.js" */

/** A value up to this size is never deferred. */
const SMALL_VALUE_BYTES = 16_000;

/** @type {WeakMap<object, TransferSize>} */
const sizes = new WeakMap();
/** @type {WeakMap<Grapevine, Promise<unknown>>} */
const lastRequests = new WeakMap();

/**
 * @template {{ next: string | null }} Page
 * @param {Grapevine} client
 * @param {object} scope The pages of one scope share their size.
 * @param {Call} call
 * @param {boolean} [mayDefer] On a bad line, the page may leave large values out.
 * @returns {Promise<Page>}
 */
export function requestPage(client, scope, call, mayDefer) {
  const size = sizes.get(scope) ?? new TransferSize();
  sizes.set(scope, size);
  const request = async () => {
    const query = { ...call.query };
    const setLimits = () => {
      query.max_bytes = size.bytes;
      if (mayDefer && size.bytes < INITIAL_BYTES)
        query.max_value_bytes = Math.max(size.bytes, SMALL_VALUE_BYTES);
    };
    setLimits();
    // The client's next attempt reads the query again.
    const onInterrupted = () => {
      size.shrink();
      setLimits();
    };
    const start = performance.now();
    /** @type {Page} */
    const page = await client.request("GET", "/v1/changes", { ...call, query, onInterrupted });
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
