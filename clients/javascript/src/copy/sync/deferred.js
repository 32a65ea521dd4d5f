// Gets the large records that the pages have left out on a bad line.

/** @import { ChangesPage } from "../../api.js" */

/**
 * Makes one attempt to get one of `keys`. Returns it as a page that follows `last`.
 * @param {import("../../grapevine.js").Grapevine} client
 * @param {{ query: { collection: string }, signal: AbortSignal }} call
 * @param {ChangesPage} last The last page of a download.
 * @param {string[]} keys
 * @returns {Promise<ChangesPage | undefined>}
 */
export async function requestDeferred(client, { query, signal }, last, keys) {
  // In a fixed order, the largest record could block the others.
  const key = keys[Math.floor(Math.random() * keys.length)];
  const awaited = [last.awaited, last.token].filter(Boolean).join();
  /** @type {ChangesPage | undefined} */
  let page;
  do {
    /** @type {Promise<ChangesPage>} */
    const response = client.request("GET", "/v1/changes", {
      query: { ...query, key, awaited, since: page?.token, allow_behind: true, list_left: true },
      node: client.nodes[0],
      signal,
    });
    page = await response.catch(() => undefined);
    if (!page || page.access === "denied" || page.awaited !== last.awaited) return undefined;
  } while (page.next && !page.items.length);
  if (page.awaited && !page.items.length) return undefined;
  const item = page.items[0] ?? { collection: query.collection, key, deleted: true };
  // The value may be newer than the position, so another page must follow.
  return { ...last, items: [item], next: last.token };
}
