// A browser for tests. It notes what a person should never cause: errors on the console, and scripts that stored data ran.
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";
import { until } from "../../../../clients/javascript/tests/cluster.js";

const axe = await readFile(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
/** Chromium without its user interface needs half the CPU time. */
const HEADLESS_SHELL = "/usr/bin/chromium-headless-shell";
/** What Chromium writes when it cannot reach a node. */
const NO_NETWORK = /Failed to load resource: net::ERR_|net::ERR_INTERNET_DISCONNECTED|ERR_CONNECTION_REFUSED/;

/** @typedef {import("playwright-core").Page} Page */

/** Lets proxies, and pages of other origins of this machine, use the nodes of a test file without a token. */
export function openNodesOnPurpose() {
  process.env.GRAPEVINE_INSECURE = "true";
}

/** Starts the browser that is named in `CHROMIUM`, or Debian's. @param {string[]} flags */
export function startBrowser(...flags) {
  return chromium.launch(launchOptions(flags));
}

/** Starts a browser that writes its profile to a directory. The profiles of `visit` are in memory. @param {string} directory */
export function startBrowserOnDisk(directory) {
  return chromium.launchPersistentContext(directory, { ...launchOptions([]), locale: "en" });
}

/** @param {string[]} flags */
function launchOptions(flags) {
  const executablePath = process.env.CHROMIUM ?? (existsSync(HEADLESS_SHELL) ? HEADLESS_SHELL : "/usr/bin/chromium");
  return { executablePath, args: ["--disable-gpu", "--disable-background-networking", ...flags] };
}

/**
 * Opens a node's page as a new person, with a browser profile of their own.
 * @param {import("playwright-core").Browser} browser
 * @param {string} url
 * @param {{ width?: number, colorScheme?: "light" | "dark", locale?: string, height?: number, token?: string, timezoneId?: string, serviceWorkers?: "allow" }} [options]
 *   With `token`, the person is signed in, and keeps a copy. The service worker fetches and stores each file of the page, which
 *   takes more CPU time than most tests. So only a test that loads the page or a view offline allows it.
 */
export async function visit(browser, url, { width = 1300, height = 800, token, ...options } = {}) {
  const stored = token && { token, keepCopy: token.split(".")[1] };
  const localStorage = Object.entries(stored ?? {}).map(([name, value]) => ({ name, value }));
  const origins = token ? [{ origin: new URL(url).origin, localStorage }] : [];
  const storageState = { cookies: [], origins };
  const context = await browser.newContext({
    viewport: { width, height },
    locale: "en",
    serviceWorkers: "block",
    storageState,
    ...options,
  });
  const page = await context.newPage();
  /** @type {string[]} */
  const errors = [];
  page.on("console", (message) => message.type() === "error" && !NO_NETWORK.test(message.text()) && errors.push(message.text()));
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("dialog", (dialog) => {
    errors.push(`a script ran: ${dialog.message()}`);
    dialog.dismiss();
  });
  page.setDefaultTimeout(30_000);
  const pending = new Set();
  page.on("request", (request) => /\/(watch|stream)/.test(request.url()) || pending.add(request));
  page.on("requestfinished", (request) => pending.delete(request));
  page.on("requestfailed", (request) => pending.delete(request));
  /** Goes to a view, and waits for its requests. On a busy machine, it may draw their data later. @param {string} view */
  const show = async (view) => {
    await page.goto(`${new URL(url).origin}/#/${view}`);
    await page.locator("main").waitFor();
    for (let quiet = 0; quiet < 3; quiet = pending.size ? 0 : quiet + 1)
      await page.evaluate(() => new Promise(requestAnimationFrame));
  };
  await page.goto(url);
  return { page, context, errors, show };
}

/** A form waits three seconds for the result of its edit. A busy machine needs longer. @param {Page} page */
export async function extendFormTimeout(page) {
  await page.evaluate(() => {
    const start = setTimeout;
    Object.assign(globalThis, { setTimeout: (/** @type {() => void} */ act, ms = 0) => start(act, ms === 3_000 ? 30_000 : ms) });
  });
  page.setDefaultTimeout(45_000);
}

/** Waits until the service worker can open the page without its node. @param {Page} page */
export function untilCached(page, path = "/") {
  return until(() => page.evaluate(async (path) => Boolean(await caches.match(path)), path), "the page is cached");
}

/** Returns the keys of the entities in the copies of all users. @param {Page} page @returns {Promise<string[]>} */
export function copiedKeys(page) {
  return page.evaluate(async () => {
    const found = [];
    for (const { name = "" } of await indexedDB.databases()) {
      if (name.endsWith(" accounts")) continue;
      const request = indexedDB.open(name);
      await new Promise((resolve) => (request.onsuccess = resolve));
      const keys = request.result.transaction("entities").objectStore("entities").getAllKeys();
      await new Promise((resolve) => (keys.onsuccess = resolve));
      request.result.close();
      found.push(...keys.result.map((key) => /** @type {string[]} */ (key)[1]));
    }
    return found;
  });
}

/** Returns what axe finds wrong with a page for people with disabilities. @param {Page} page */
export async function barriers(page) {
  // The policy of the page allows no script but its own, so this one comes through the debugger.
  if (!(await page.evaluate(() => "axe" in globalThis))) await page.evaluate(axe);
  const { violations } = await page.evaluate(() =>
    /** @type {any} */ (globalThis).axe.run(document, { resultTypes: ["violations"] }),
  );
  return violations.map(
    (/** @type {any} */ { id, nodes }) =>
      `${id}: ${nodes
        .map((/** @type {any} */ node) => node.html)
        .slice(0, 3)
        .join(" ")}`,
  );
}
