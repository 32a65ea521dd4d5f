// Plays docs/tutorials/checklist.md on free ports, with two devices. Needs `npm ci` in examples/checklist.
// `SCREENSHOTS` names a folder for pictures. The tutorial shows `checklist.webp`.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { test } from "node:test";
import { program, until, unusedAddress } from "../../../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "../browser.js";
import { illegible } from "../legibility.js";

/** @import { Locator, Page } from "playwright-core" */

const root = resolve(import.meta.dirname, "../../../../..");
const example = join(root, "examples/checklist");
const tutorial = await readFile(join(root, "docs/tutorials/checklist.md"), "utf8");
const GENERATED = ["node_modules", "dist", "grapevine-data", "login-key.json"];

/** @param {string} language */
const blocks = (language) => [...tutorial.matchAll(new RegExp(`\`{3}${language}\n(.*?)\n\`{3}`, "gs"))].map((match) => match[1]);

/** A copy of the example, and the two terminals of the tutorial. */
async function prepare() {
  const cwd = await mkdtemp(join(tmpdir(), "grapevine-"));
  const site = new URL(`http://${await unusedAddress()}`);
  // The playground takes the port before that of the node.
  await unusedAddress();
  const node = new URL(`http://${await unusedAddress()}`);
  await cp(example, cwd, { recursive: true, filter: (path) => !GENERATED.includes(basename(path)) });
  await symlink(join(example, "node_modules"), join(cwd, "node_modules"));
  await symlink(resolve(program), join(cwd, "grapevine"));
  for (const name of ["grapevine.toml", "vite.config.ts", "src/data.ts"]) {
    const text = await readFile(join(cwd, name), "utf8");
    await writeFile(
      join(cwd, name),
      text
        .replace(/\b5173\b/, site.port)
        .replace(/\b7801\b/, node.port)
        .replace(/\b7802\b/, `${Number(node.port) + 1}`),
    );
  }

  /** @type {import("node:child_process").ChildProcess[]} */
  const terminals = [];
  const env = { ...process.env, PATH: `${cwd}:${process.env.PATH}` };
  const run = (/** @type {string} */ command, /** @type {string} */ expected) => {
    const shell = spawn("bash", ["-c", command], { cwd, env, detached: true, stdio: ["ignore", "pipe", "inherit"] });
    terminals.push(shell);
    let output = "";
    shell.stdout.on("data", (text) => (output += text));
    return until(() => output.includes(expected), command);
  };
  // The first block builds and installs.
  const [, dev, web] = blocks("sh");
  const start = () =>
    Promise.all([run(`${dev} --http-port=${node.port} --peer-port=0 --redis-port=0`, "Ctrl-C"), run(web, "Local")]);
  const stop = async (/** @type {NodeJS.Signals} */ signal) => {
    const running = terminals.splice(0).filter((shell) => shell.exitCode === null);
    for (const shell of running) process.kill(-Number(shell.pid), signal);
    await Promise.all(running.map((shell) => once(shell, "close")));
  };
  return { cwd, site, node, start, stop };
}

/** @param {Page} page @param {string} name */
async function screenshot(page, name) {
  if (!process.env.SCREENSHOTS) return;
  const devtools = await page.context().newCDPSession(page);
  const { data } = await devtools.send("Page.captureScreenshot", { format: "webp", quality: 90 });
  await writeFile(join(process.env.SCREENSHOTS, `${name}.webp`), Buffer.from(data, "base64"));
}

/** @param {Page | Locator} place @param {string} name */
const button = (place, name) => place.getByRole("button", { name, exact: true });

/** @param {Page | Locator} place @param {string} name */
const press = (place, name) => button(place, name).click();

/** @param {Page} page @param {string} text */
async function waitForText(page, text) {
  const isVisible = page.getByText(text, { exact: true }).waitFor({ timeout: 40_000 });
  await isVisible.catch(async () => assert.fail(`"${text}" is not in: ${await page.locator("body").innerText()}`));
}

/** @param {Page} page @param {string} note */
const waitForResult = (page, note) => until(async () => (await page.getByLabel("Result").inputValue()) === note, note);

/** @param {Page} page @param {string} text */
const waitForNote = (page, text) =>
  until(async () => (await page.getByRole("textbox", { name: "Note" }).innerText()) === text, text, 60);

/** @param {Page} page @param {"Home" | "End"} position @param {string} text */
async function typeNote(page, position, text) {
  await page.getByRole("textbox", { name: "Note" }).click();
  await page.keyboard.press(position);
  await page.keyboard.type(text);
}

/** Waits until the browser has decoded a photo. @param {Page} page @param {string} name */
function waitForPhoto(page, name) {
  const isDecoded = (/** @type {HTMLImageElement[]} */ images) => images[0]?.naturalWidth > 0;
  return until(() => page.getByAltText(name).evaluateAll(isDecoded), `${name} is visible`, 60);
}

test("the tutorial quotes the code of the checklist", async () => {
  const files = [
    "src/data.ts",
    "src/main.tsx",
    "src/card.tsx",
    "src/controls.tsx",
    "src/items.tsx",
    "src/note.tsx",
    "src/photos.tsx",
    "grapevine.toml",
  ].map((name) => readFile(join(example, name), "utf8"));
  const code = (await Promise.all(files)).join();
  for (const block of [...blocks("ts"), ...blocks("toml")]) assert.ok(code.includes(block), block);
});

test("the guide to sharing quotes the code of the checklist", async () => {
  const files = [join(root, "docs/guides/sharing.md"), join(example, "src/sharing.tsx"), join(example, "grapevine.toml")];
  const [guide, ...code] = await Promise.all(files.map((path) => readFile(path, "utf8")));
  const quotes = [...guide.matchAll(/```(?:ts|toml)\n(.*?)\n```/gs)];
  assert.equal(quotes.length, 6);
  for (const [, quote] of quotes) assert.ok(code.join().replace(/^ +/gm, "").includes(quote), quote);
});

test("the checklist warns while a browser that may delete the copy has unsent work", async (t) => {
  const { cwd, site, start, stop } = await prepare();
  const browser = await startBrowser();
  t.after(async () => {
    await browser.close();
    await stop("SIGKILL");
    await rm(cwd, { recursive: true, maxRetries: 3 });
  });
  await start();
  const { page, context } = await visit(browser, "about:blank", { width: 390, height: 760 });
  await context.addInitScript("navigator.storage.persist = async () => false");
  await page.goto(`${site}?user=ann`);
  await waitForText(page, "Online");
  const warning = page.getByRole("alert").filter({ hasText: "only on this device" });
  const expectWarningUntilSent = async (/** @type {string} */ requests, /** @type {() => Promise<void>} */ work) => {
    await page.route(requests, (route) => route.abort());
    await work();
    await warning.waitFor();
    await page.reload();
    await warning.waitFor();
    assert.deepEqual(await illegible(page, "checklist-storage-warning"), []);
    await page.unroute(requests);
    await page.reload();
    await waitForText(page, "Van 7");
    await waitForText(page, "Online");
    await page.locator(".storage").waitFor({ state: "detached" });
  };
  await expectWarningUntilSent("**/v1/kv/**", async () => {
    await page.getByLabel("Vehicle").fill("Van 7");
    await press(page, "Add");
    await page
      .getByLabel("Add a photo")
      .setInputFiles({ name: "van.png", mimeType: "image/png", buffer: await page.screenshot() });
    await waitForPhoto(page, "van.png");
    await until(async () => (await page.getByRole("status").innerText()) === "Online", "only the photo is unsent");
    assert.equal(await page.locator("article small").innerText(), "Waiting");
    await waitForText(page, "Online");
  });
  await expectWarningUntilSent("**/v1/merge", () => page.getByRole("checkbox", { name: "Oil" }).click());
});

test("two users of the checklist work offline, and lose no edit", async (t) => {
  const { cwd, site, node, start, stop } = await prepare();
  const browser = await startBrowser();
  t.after(async () => {
    await browser.close();
    await stop("SIGKILL");
    await rm(cwd, { recursive: true, maxRetries: 3 });
  });
  await start();
  // The service worker finds only the files that the page names.
  const html = await readFile(join(cwd, "dist/index.html"), "utf8");
  for (const name of await readdir(join(cwd, "dist/assets"))) assert.ok(html.includes(name), name);
  const devices = [
    {
      ...(await visit(browser, `${site}?user=ann`, { width: 640, height: 1060, serviceWorkers: "allow" })),
      item: "Oil",
      note: "Ready to drive",
    },
    {
      ...(await visit(browser, `${site}?user=bob`, { width: 360, colorScheme: "dark", serviceWorkers: "allow" })),
      item: "Coolant",
      note: "Needs a new hose",
    },
  ];
  const [ann, bob] = devices.map(({ page }) => page);
  // A record can arrive before its photo. The browser then logs the response 404.
  /** @type {string[]} */
  const earlyDownloads = [];
  for (const { page } of devices)
    page.on("console", (message) => {
      if (message.text().includes("404") && message.location().url.includes("~files")) earlyDownloads.push(message.text());
    });
  await ann.getByLabel("Vehicle").fill("Van 7");
  await press(ann, "Add");
  for (const { page } of devices) {
    await waitForText(page, "Van 7");
    await waitForText(page, "Online");
    await page.evaluate(() => navigator.serviceWorker.ready);
  }

  await typeNote(ann, "End", "The hose is old.");
  await waitForNote(bob, "The hose is old.");
  await waitForText(ann, "Online");

  const headers = { Authorization: `Bearer ${await (await fetch(`${site}login/ann`)).text()}` };
  assert.equal((await fetch(`${node}v1/maps?prefix=teams/depot/`)).status, 401);
  assert.equal((await fetch(`${node}v1/maps/teams%2Fother%2F1`, { headers })).status, 403);

  await stop("SIGINT");
  for (const { page, item, note } of devices) {
    await page.getByLabel("Result").fill(note);
    await page.getByRole("checkbox", { name: item }).click();
    await press(page, "Use one");
    await page
      .getByLabel("Add a photo")
      .setInputFiles({ name: `${item}.png`, mimeType: "image/png", buffer: await page.screenshot() });
    await waitForText(page, "Offline, 4 to send");
    await page.reload();
    await waitForPhoto(page, `${item}.png`);
    await page.locator("figure").getByText("Waiting").waitFor();
    await waitForText(page, "Spare bulbs used: 1");
    assert.match(await page.getByRole("status").innerText(), /^(Connecting|Offline), 4 to send$/);
    await waitForResult(page, note);
    assert.deepEqual(await page.locator("label:has(:checked)").allTextContents(), [item]);
  }
  await typeNote(ann, "Home", "Ann: ");
  await typeNote(bob, "End", " It drips.");
  for (const [page, item] of /** @type {const} */ ([
    [ann, "Horn"],
    [bob, "Tyres"],
  ])) {
    await page.getByLabel("New item").fill(item);
    await press(page, "Add item");
    await waitForText(page, item);
  }
  // Bob moves the item that Ann has ticked.
  await press(bob, "Move Oil up");
  await waitForText(bob, "Offline, 7 to send");
  for (const { page } of devices) await page.reload();
  await waitForNote(ann, "Ann: The hose is old.");
  await waitForNote(bob, "The hose is old. It drips.");
  assert.deepEqual(await illegible(bob, "checklist-offline"), []);

  await start();
  // A browser sends this event when its network returns. It ends the pause between two attempts.
  for (const { page } of devices) await page.evaluate(() => dispatchEvent(new Event("online")));
  for (const { page } of devices) {
    await waitForText(page, "Spare bulbs used: 2");
    for (const { note } of devices) await button(page, note).waitFor();
    assert.deepEqual(await page.locator("label:has(:checked)").allTextContents(), ["Oil", "Coolant"]);
    await waitForNote(page, "Ann: The hose is old. It drips.");
    for (const item of ["Horn", "Tyres"]) await waitForText(page, item);
    for (const { item } of devices) await waitForPhoto(page, `${item}.png`);
    assert.deepEqual(await illegible(page, "checklist-conflict"), []);
  }
  await screenshot(ann, "checklist");
  const choose = async (/** @type {string} */ note) => {
    await press(bob, note);
    for (const { page } of devices) {
      await page.locator("section").waitFor({ state: "detached" });
      await waitForResult(page, note);
    }
  };
  await choose("Ready to drive");

  // Both new items have the same position.
  const titles = (/** @type {Page} */ page) => page.locator("li label").allTextContents();
  const [fourth, fifth] = (await titles(ann)).slice(3);
  await press(ann, `Move ${fifth} up`);
  await until(async () => `${await titles(bob)}` === `Oil,Coolant,Lights,${fifth},${fourth}`, "the item moves");

  // Bob types while Ann composes a word. His tick shows that his result has reached her device.
  await ann.getByLabel("Result").fill("Wash");
  await ann.getByLabel("Result").dispatchEvent("compositionstart");
  await bob.getByLabel("Result").fill("Flat tyre");
  await bob.getByRole("checkbox", { name: "Lights" }).click();
  await ann.getByRole("checkbox", { name: "Lights", checked: true }).waitFor();
  await ann.getByLabel("Result").fill("Washed");
  await ann.getByLabel("Result").blur();
  await button(ann, "Flat tyre").waitFor();
  await choose("Washed");
  assert.ok(await bob.getByRole("checkbox", { name: "Lights" }).isChecked());

  // Ann shares a private list, as docs/guides/sharing.md says.
  await ann.getByLabel("Title of a list").fill("Coaches");
  await press(ann, "New list");
  await ann.getByLabel("E-mail address").fill("Bob@example.org");
  await ann.getByLabel("Vehicle").fill("Bus 2");
  await press(ann, "Add");
  await waitForText(ann, "Bus 2");
  await press(ann, "Share");
  await ann.getByText("bob@example.org: write, saved").waitFor();
  await bob.goto(new URL(String(await ann.getByRole("link", { name: "Link for members" }).getAttribute("href")), site).href);
  await waitForText(bob, "Bus 2");
  for (const { page } of devices)
    for (const role of /** @type {const} */ (["heading", "link"])) await page.getByRole(role, { name: "Coaches" }).waitFor();
  await bob.getByRole("checkbox", { name: "Oil" }).click();
  await ann.getByRole("checkbox", { name: "Oil", checked: true }).waitFor();
  assert.deepEqual(await illegible(ann, "checklist-sharing-owner"), []);
  assert.deepEqual(await illegible(bob, "checklist-sharing-member"), []);
  await press(ann, "Revoke");
  await waitForText(bob, "This list is not shared with you.");
  await bob.getByText("Bus 2").waitFor({ state: "detached" });
  const errors = devices.flatMap((device) => device.errors);
  assert.deepEqual(errors, earlyDownloads);
});

test("the daily work of two users", async (t) => {
  const { cwd, site, start, stop } = await prepare();
  const browser = await startBrowser();
  t.after(async () => {
    await browser.close();
    await stop("SIGKILL");
    await rm(cwd, { recursive: true, maxRetries: 3 });
  });
  await start();
  const devices = [await visit(browser, `${site}?user=ann`), await visit(browser, `${site}?user=bob`, { width: 360 })];
  const [ann, bob] = devices.map(({ page }) => page);
  for (const page of [ann, bob]) page.removeAllListeners("dialog").on("dialog", (dialog) => dialog.accept());
  await ann.getByLabel("Title of a list").fill("Vans of the northern depot");
  await button(ann, "New list").dblclick();
  const share = async () => {
    await ann.getByLabel("E-mail address").fill("bob@example.org");
    await press(ann, "Share");
    await ann.getByText("bob@example.org: write, saved").waitFor();
  };
  await share();
  assert.equal(await ann.locator("nav a").count(), 2);
  await bob.goto(ann.url().replace("user=ann", "user=bob"));

  const card = (/** @type {Page} */ page, /** @type {string} */ name) => page.locator("article", { hasText: name });
  const field = (/** @type {Locator} */ place, /** @type {string} */ name) => place.getByRole("textbox", { name });
  const untilState = (/** @type {Locator} */ place, /** @type {string} */ state) =>
    place.locator("small").getByText(state, { exact: true }).waitFor({ timeout: 60_000 });
  const untilSent = (/** @type {Page} */ page) => waitForText(page, "Online");
  /** Returns its card for Ann and for Bob. @param {string} name */
  const addVehicle = async (name) => {
    await ann.getByLabel("Vehicle").fill(name);
    await button(ann, "Add").dblclick();
    await untilSent(ann);
    await card(bob, name).waitFor({ timeout: 60_000 });
    return [card(ann, name), card(bob, name)];
  };
  /** @param {() => Promise<unknown>} work */
  const whileBobIsOffline = async (work) => {
    await bob.context().setOffline(true);
    await work();
    await untilSent(ann);
    await bob.context().setOffline(false);
  };

  await t.test("a double click adds one vehicle, and items in a row keep their letters and order", async () => {
    const [ours, theirs] = await addVehicle("Van 1");
    await field(ours, "New item").pressSequentially("Horn\nTyres\n \nWipers\n", { delay: 2 });
    await theirs.getByText("Wipers").waitFor();
    assert.deepEqual(await theirs.locator("li label").allTextContents(), ["Coolant", "Oil", "Lights", "Horn", "Tyres", "Wipers"]);
    assert.equal(await bob.locator("article").count(), 1);
  });

  await t.test("a text that the disk refuses returns to its form", async () => {
    await ann.evaluate(`globalThis.put = IDBObjectStore.prototype.put;
      void (IDBObjectStore.prototype.put = () => { throw new DOMException("The disk is full.", "QuotaExceededError") })`);
    await ann.getByLabel("Vehicle").pressSequentially("Van 9\n");
    await ann.locator("form").getByRole("alert").waitFor();
    await ann.evaluate("void (IDBObjectStore.prototype.put = put)");
    assert.equal(await ann.getByLabel("Vehicle").inputValue(), "Van 9");
    assert.deepEqual(await illegible(ann), []);
  });

  await t.test("two moves of an item need no choice, and two ticks are offered in words", async () => {
    const [ours, theirs] = await addVehicle("Van 2");
    const untilAt = (/** @type {Locator} */ place, /** @type {number} */ index) =>
      place.locator("li").nth(index).getByText("Lights").waitFor();
    await whileBobIsOffline(async () => {
      for (const [place, index] of /** @type {const} */ ([
        [ours, 1],
        [theirs, 1],
        [theirs, 0],
      ])) {
        await press(place, "Move Lights up");
        await untilAt(place, index);
      }
      for (const [place, checked] of /** @type {const} */ ([
        [ours, true],
        [theirs, true],
        [theirs, false],
      ])) {
        await place.getByRole("checkbox", { name: "Oil" }).click();
        await place.getByRole("checkbox", { name: "Oil", checked }).waitFor();
      }
    });
    await ours.getByText("Two people changed Oil").waitFor();
    assert.deepEqual((await ours.locator("section button").allTextContents()).sort(), ["Done", "Not done"]);
    await press(ours, "Done");
    await theirs.getByRole("checkbox", { name: "Oil", checked: true }).waitFor();
    for (const place of [ours, theirs]) await place.locator("section").waitFor({ state: "detached" });
  });

  for (const name of ["Note", "Result"])
    await t.test(`a deleted vehicle stays for Bob, who has typed only into its ${name}`, async () => {
      const [ours, theirs] = await addVehicle(`Van with a ${name}`);
      const text = "The left mirror is cracked, and the spare wheel is missing too.";
      const hasText = (/** @type {Locator} */ place) =>
        until(async () => (await field(place, name)[name === "Note" ? "innerText" : "inputValue"]()) === text, text);
      await whileBobIsOffline(async () => {
        await field(theirs, name).fill(text);
        await untilState(theirs, "waiting");
        await press(ours, "Delete");
        await ours.waitFor({ state: "detached" });
      });
      const before = await theirs.elementHandle();
      await untilState(theirs, "not saved");
      assert.ok(await before?.evaluate((article) => article.isConnected), "the card has never left the screen");
      await bob.reload();
      await theirs.getByText("Somebody has deleted this").waitFor();
      await hasText(theirs);
      assert.deepEqual(await illegible(bob, "checklist-deleted-vehicle"), []);
      await press(theirs, "Restore it");
      await hasText(ours);
      await untilState(theirs, "saved");
      assert.equal(await bob.locator("section, [role=alert]").count(), 0);

      // Bob has nothing unsent now.
      await press(ours, "Delete");
      await theirs.waitFor({ state: "detached" });
    });

  await t.test("Bob can discard a deleted vehicle", async () => {
    const [ours, theirs] = await addVehicle("Van 3");
    await whileBobIsOffline(async () => {
      await field(theirs, "Note").fill("Rusty");
      await press(ours, "Delete");
      await ours.waitFor({ state: "detached" });
    });
    await press(theirs, "Discard my changes");
    await theirs.waitFor({ state: "detached" });
    await untilSent(bob);
  });

  await t.test("after a revocation, Bob can read and discard his unsent work, but not edit it", async () => {
    const [[, noted], [, pictured]] = [await addVehicle("Van 4"), await addVehicle("Van 5")];
    await whileBobIsOffline(async () => {
      await field(noted, "Note").fill("The brakes squeal.");
      await pictured
        .getByLabel("Add a photo")
        .setInputFiles({ name: "van.png", mimeType: "image/png", buffer: await ann.screenshot() });
      await press(bob, "Use one");
      await press(ann, "Revoke");
      await button(ann, "Revoke").waitFor({ state: "detached" });
    });
    await waitForText(bob, "Online, 3 not saved");
    await bob.reload();
    await waitForText(bob, "This list is not shared with you.");
    await noted.getByText("You are not allowed to change this.").waitFor();
    await untilState(noted, "not saved");
    await pictured.getByText("Failed").waitFor();
    await field(noted, "Note").click({ force: true });
    await bob.keyboard.type("more");
    assert.equal(await field(noted, "Note").innerText(), "The brakes squeal.");
    assert.deepEqual(await bob.locator("h2").allTextContents(), ["Van 4", "Van 5"]);
    assert.deepEqual(await illegible(bob, "checklist-revoked"), []);
    for (const place of [noted, pictured, bob.getByRole("alert").filter({ hasText: "Bulbs" })]) {
      await press(place, "Discard my changes");
      await place.waitFor({ state: "detached" });
    }
    await untilSent(bob);
    await bob.locator(".storage").waitFor({ state: "detached" });
  });

  await t.test("the check of the controls finds a field without a width", async () => {
    await ann.addStyleTag({ content: "textarea { width: 0 } li { height: 4px }" });
    const faults = String(await illegible(ann));
    for (const fault of [/Result is too small/, /Result clips its placeholder/, /overlaps/]) assert.match(faults, fault);
  });
  const unexpected = devices.flatMap(({ errors }) => errors).filter((error) => !/status of 40[34]/.test(error));
  assert.deepEqual(unexpected, []);
});
