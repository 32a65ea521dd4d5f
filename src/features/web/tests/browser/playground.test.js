// The playground of `grapevine dev`.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { program, until, unusedAddress } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, visit } from "../browser.js";
import { startDev, TOUR } from "../dev.js";

const browser = await startBrowser();
after(() => browser.close());

/** @param {import("node:test").TestContext} context @param {string[]} flags */
async function open(context, ...flags) {
  const dev = await startDev(flags);
  const { page, errors } = await visit(browser, dev.url);
  context.after(() => page.close().then(dev.close));
  const node = (/** @type {number} */ number) => page.getByRole("region", { name: `node-${number}` });
  const click = (/** @type {string} */ name) => page.getByRole("button", { name, exact: true }).click();
  /** @param {number} number @param {string} expected The title, the company, the note and the counter. */
  const shows = (number, expected) =>
    until(async () => {
      const fields = node(number).locator("input:not([placeholder]), output");
      return (await fields.evaluateAll((all) => all.map((/** @type {any} */ input) => input.value).join("|"))) === expected;
    }, `node-${number} shows ${expected}`);
  return { dev, page, errors, node, click, shows };
}

test("the tour splits the cluster and merges it, and a new node gets the result", async (context) => {
  const { page, errors, node, click, shows } = await open(context);
  for (const step of TOUR.slice(0, -1)) await click(step);
  await shows(3, "Pilot||Back in May|13");
  await shows(2, "Captain|Engine Works||12");
  await until(async () => (await page.locator("path.down").count()) === 2, "two links are down");
  const deltas = await page.locator(".delta").count();

  await click("Heal the network");
  for (const number of [1, 2, 3]) {
    await shows(number, "Pilot|Engine Works|Back in May|15");
    for (const text of ['the title "Captain" lost', "anybody out there", "from the sea"])
      await node(number).getByText(text).waitFor();
  }
  await until(async () => (await page.locator(".delta").count()) > deltas, "a delta travels");
  await page.emulateMedia({ reducedMotion: "reduce" });
  assert.deepEqual(await barriers(page), []);
  assert.deepEqual(errors, []);

  await node(1).getByRole("button", { name: "Stop" }).click();
  await node(1).getByText("stopped").waitFor();
  await node(2).getByLabel("Note").fill("Ashore");
  await page.keyboard.press("Enter");
  await node(3).getByRole("button", { name: "Use it" }).click();
  await click("Add a node");
  await node(4).getByText("seed: node-2").waitFor();
  await click("Start");
  for (const number of [1, 4]) await shows(number, "Captain|Engine Works|Ashore|15");
  await page.setViewportSize({ width: 360, height: 700 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= 360));
});

/**
 * Runs the commands of the README that follow `dev`, on free ports. The comment of a command is part of its output.
 * Returns the node that they start.
 * @param {import("node:test").TestContext} context @param {{ cwd: string, output: string }} dev @param {string} pageUrl
 */
async function followReadme(context, { cwd, output }, pageUrl) {
  const rows = output.split("\n").filter((line) => line.includes(" node-"));
  const [http, , peer] = [0, 1, 2].map((column) => rows.map((row) => row.match(/127\.0\.0\.1:\d+/g)?.[column]));
  /** @type {Record<string, string | undefined>} */
  const addresses = { 7800: new URL(pageUrl).host, 7801: http[0], 7802: http[1], 7803: http[2], 7901: peer[0] };
  Object.assign(addresses, { 7820: await unusedAddress(), 7920: await unusedAddress() });
  const readme = await readFile(new URL("../../../../../README.md", import.meta.url), "utf8");
  const tryIt = readme.split("\n## ").find((section) => section.startsWith("Try it")) ?? "";
  const script = [...tryIt.matchAll(/```sh\n(.*?)```/gs)]
    .slice(1)
    .map((block) => block[1])
    .join("")
    .replaceAll("\\\n", "")
    .replaceAll("cargo run --", `'${program}'`)
    .replaceAll("curl", "curl --fail --noproxy '*'")
    .replace(/(?:localhost|127\.0\.0\.1):(\d+)/g, (_, port) => addresses[port] ?? assert.fail(`no node has port ${port}`));
  assert.equal(script.match(/ # /g)?.length, 3);

  const options = { cwd, env: { ...process.env, GRAPEVINE_NODE: http[0] } };
  const run = async (/** @type {string} */ command) => (await promisify(execFile)("sh", ["-c", command], options)).stdout;
  let van;
  for (const line of script.trim().split("\n")) {
    const [command, expected] = line.split(" # ");
    if (command.includes(" serve ")) {
      const server = spawn("sh", ["-c", `exec ${command}`], { ...options, stdio: "ignore" });
      context.after(() => server.kill("SIGKILL"));
      van = server;
    } else if (expected) {
      const hasExpected = (/** @type {string} */ text) => expected.split(" ... ").every((part) => text.includes(part));
      await until(() => run(command).then(hasExpected, () => false), line);
    } else {
      await run(command);
    }
  }
  return van ?? assert.fail("the README starts a node");
}

test("the README prints what it says, and the tour works with its fourth node and after its end", async (context) => {
  const { dev, page, errors, node, click, shows } = await open(context);
  const vanProcess = await followReadme(context, dev, page.url());
  const ada = await (await fetch(`${await node(1).getByRole("link").first().getAttribute("href")}/v1/contacts/ada`)).json();
  assert.deepEqual([ada.name, ada.phones.length], ["Ada Lovelace", 1]);

  const van = page.getByRole("region", { name: "van" });
  await van.getByText("connected").waitFor();
  assert.equal(await van.getByRole("button", { name: "Stop" }).count(), 0);
  await until(async () => (await page.locator("path.up").count()) === 6, "the picture links all four nodes");
  for (const step of [...TOUR, "Start again"]) await click(step);
  await van.locator("output").getByText("15").waitFor();
  await van.getByText('the title "Captain" lost').waitFor();
  assert.deepEqual(errors, []);

  vanProcess.kill("SIGINT");
  await once(vanProcess, "exit");
  await van.getByText("grapevine cluster forget van").waitFor();
  for (const step of [...TOUR, "Start again"]) await click(step);
  for (const number of [1, 2, 3]) await shows(number, "Pilot|Engine Works|Back in May|20");
  await click("Add a node");
  await shows(4, "Pilot|Engine Works|Back in May|20");
  assert.equal(await page.getByRole("alert").textContent(), "");
});

test("a sharded cluster shows which nodes hold each key", async (context) => {
  const { page, shows } = await open(context, "--nodes=2", "--replication-factor=1");
  await shows(2, "Analyst|||10");
  await until(async () => (await page.getByText("stored here").count()) === 3, "one owner for each of three keys");
  await page.getByText(/is stored on node-\d\./).waitFor();
});
