// Edits offline in the page of an old node, and sends the edits after an upgrade: URL TOKEN KEY...
//
// Each key has its own browser profile. The script prints a line when the edits wait, and continues
// when its input ends. The words in a key select the case:
//
//   reload    The new page sends the edits. Otherwise the old tab stays open and sends them.
//   repeat    The old node has applied the edits, but its response was lost.
const assert = require("node:assert/strict");
const { text } = require("node:stream/consumers");
const { chromium } = require("playwright-core");

const [url, token, ...keys] = process.argv.slice(2);
const TIMEOUT_MS = 60_000;

/** Returns the address of the page's script. It contains a hash of all files of the page. */
const scriptUrl = (page) => page.locator('script[src$="main.js"]').evaluate((script) => script.src);

/** Returns a handle of the `LocalCopy` that the page uses. */
async function localCopy(page) {
  await page.locator("main").waitFor();
  const data = new URL("data.js", await scriptUrl(page)).href;
  return page.evaluateHandle(async (data) => (await import(data)).copy, data);
}

async function openPage(browser) {
  const origins = [{ origin: url, localStorage: [{ name: "token", value: token }] }];
  const context = await browser.newContext({ locale: "en", storageState: { origins } });
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await context.newPage();
  await page.goto(url);
  return page;
}

async function editOffline(page, key) {
  const copy = await localCopy(page);
  await page.waitForFunction((copy) => copy.state.complete.length === 5, copy);
  await page.evaluate(async () => {
    while (!(await caches.match("/"))) await new Promise(requestAnimationFrame);
  });
  await page.context().setOffline(true);

  await page.goto(`${url}/#/contacts/id/${key}/edit`);
  await page.getByRole("textbox", { name: "Phone", exact: true }).fill("222");
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByRole("article").waitFor();
  const edits = [
    { collection: "contacts", key: `${key}-new`, op: "create", contact: { name: "Joan" } },
    { collection: "kv", key, op: "put", text: "draft" },
    { collection: "kv", key, op: "put", text: "offline" },
    { collection: "counters", key, op: "decrement", by: 3 },
    { collection: "maps", key, op: "patch", patch: { checks: { hull: 1 }, title: null } },
    { collection: "sets", key, op: "remove", member: "before" },
    { collection: "sets", key, op: "add", member: "offline" },
  ];
  for (const edit of edits) await copy.evaluate((copy, edit) => copy.edit(edit), edit);
  if (key.includes("repeat")) await loseResponse(page, copy);
  assert.equal(await copy.evaluate((copy) => copy.state.waiting), edits.length + 1);
}

async function loseResponse(page, copy) {
  const realFetch = await page.evaluateHandle(() => fetch);
  await realFetch.evaluate((realFetch) => {
    globalThis.fetch = async (url, options) => {
      const response = await realFetch(url, options);
      if (!String(url).endsWith("/v1/merge")) return response;
      globalThis.isMerged = response.ok;
      throw new TypeError("the response was lost");
    };
  });
  await page.context().setOffline(false);
  await copy.evaluate((copy) => copy.sync().catch(() => {}));
  await page.waitForFunction(() => globalThis.isMerged);
  await page.context().setOffline(true);
  await realFetch.evaluate((realFetch) => void (globalThis.fetch = realFetch));
}

async function sendEdits(page, key) {
  const oldScript = await scriptUrl(page);
  const shouldReload = key.includes("reload");
  // Leave first, so that the old page has no chance to send the edits.
  if (shouldReload) await page.goto("about:blank");
  await page.context().setOffline(false);
  if (shouldReload) await page.goto(url);
  assert.equal((await scriptUrl(page)) !== oldScript, shouldReload, `the version of ${key}`);

  const copy = await localCopy(page);
  await page.waitForFunction((copy) => copy.state.waiting === 0, copy);
  await copy.evaluate((copy) => copy.sync());
  assert.deepEqual(await copy.evaluate((copy) => copy.outcomes()), [], key);
  return copy.evaluate(async (copy, key) => (await copy.get("counters", key)).value, key);
}

async function main() {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });
  try {
    const pages = new Map();
    for (const key of keys) {
      pages.set(key, await openPage(browser));
      await editOffline(pages.get(key), key);
    }
    console.log("offline");
    await text(process.stdin);
    const counters = {};
    for (const [key, page] of pages) counters[key] = await sendEdits(page, key);
    console.log(JSON.stringify(counters));
  } finally {
    await browser.close();
  }
}

main();
