// A slow node for tests: it has made a write, and its response waits.

/**
 * Delays the response to the next write whose URL matches. The page must have no service worker.
 * `written` resolves when the node has made the write, and `respond` lets the response through.
 * @param {import("playwright-core").Page} page
 * @param {string | RegExp} url
 */
export async function delayResponse(page, url) {
  /** @type {() => void} */
  let onWritten, respond;
  const written = new Promise((resolve) => (onWritten = () => resolve(undefined)));
  const released = new Promise((resolve) => (respond = () => resolve(undefined)));
  let isUsed = false;
  await page.route(url, async (route) => {
    if (isUsed || route.request().method() === "GET") return route.fallback();
    isUsed = true;
    const response = await route.fetch();
    onWritten();
    await released;
    await route.fulfill({ response });
  });
  return { written, respond: () => respond() };
}
