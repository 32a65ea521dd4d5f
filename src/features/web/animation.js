// Records the tour of the playground for the README, in light and dark. Needs `img2webp` (Debian: webp), and the
// default ports of `grapevine dev`.

import { execFileSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { startBrowser, visit } from "./tests/browser.js";
import { startDev, TOUR } from "./tests/dev.js";

const READING_MS = 3200;
const FRAME_MS = 100;

const browser = await startBrowser();
for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
  const [dev, folder] = [await startDev([], []), await mkdtemp(join(tmpdir(), "frames-"))];
  const { page } = await visit(browser, dev.url, { width: 1000, height: 760, colorScheme });
  await page.locator("output").nth(2).waitFor();
  await pause(READING_MS);
  /** @type {string[]} */
  const frames = [];
  const record = async (/** @type {number} */ durationMs) => {
    for (const end = Date.now() + durationMs; Date.now() < end;) {
      const [began, file] = [Date.now(), join(folder, `${frames.length}.png`)];
      await Promise.all([page.screenshot().then((png) => writeFile(file, png)), pause(FRAME_MS)]);
      frames.push("-d", `${Date.now() - began}`, file);
    }
  };
  for (const name of TOUR) {
    await record(READING_MS);
    await page.getByRole("button", { name }).click();
  }
  await record(2 * READING_MS);
  await page.close();
  await dev.close();
  const image = new URL(`../../../docs/images/playground-${colorScheme}.webp`, import.meta.url).pathname;
  execFileSync("img2webp", ["-kmax", "0", ...frames, "-o", image]);
  await rm(folder, { recursive: true });
}
await browser.close();
