// With an admin's token, the page stores neither the token nor data, unless the person chooses a copy.
import assert from "node:assert/strict";
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, startBrowser, startBrowserOnDisk, untilCached, visit } from "../browser.js";

/** @import { TestContext } from "node:test" */
/** @import { Page } from "../browser.js" */

/** Each record has this text. It does not repeat itself, so compression leaves it readable. */
const SECRET = "Zq7xKw3Vj9Ym";
const KEEP_COPY = "Keep a copy on this device";

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Grapevine} */
let admin;
let url = "";

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  url = cluster.nodes[0].url;
  admin = new Grapevine({ nodes: url });
  admin.token = (await admin.tokens.createFirst()).token;
  await admin.contacts.put("ida", { name: "Ida Holm", note: SECRET });
  await admin.maps.put("patient", { diagnosis: SECRET });
  await admin.kv.put("letter", SECRET);
  await admin.sets.add("ward", SECRET);
  await admin.topics.post("news", { author: "ida", body: SECRET });
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

/** @param {Page} page */
async function signIn(page, { token = admin.token, keepsCopy = false } = {}) {
  await page.getByLabel("Access token").fill(token);
  if (keepsCopy) await page.getByLabel(KEEP_COPY).check();
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByText("Connected to").waitFor();
}

/** Opens a view, and signs in. @param {TestContext} t @param {string} view @param {Parameters<typeof signIn>[1]} [options] */
async function open(t, view, options) {
  const visitor = await visit(browser, `${url}/#/${view}`);
  t.after(() => visitor.context.close());
  await signIn(visitor.page, options);
  return visitor;
}

/** @param {Page} page @param {string} label @param {string} text */
async function save(page, label, text) {
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.getByRole("button", { name: "Save" }).click();
}

/** Returns all of `localStorage` and IndexedDB as one text. @param {Page} page */
function stored(page) {
  return page.evaluate(async () => {
    /** @type {unknown[]} */
    const found = [{ ...localStorage }];
    const resultOf = (/** @type {IDBRequest} */ request) =>
      new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
    for (const { name = "" } of await indexedDB.databases()) {
      const request = indexedDB.open(name);
      const database = /** @type {IDBDatabase} */ (await resultOf(request));
      for (const table of database.objectStoreNames)
        found.push(await resultOf(database.transaction(table).objectStore(table).getAll()));
      database.close();
    }
    return JSON.stringify(found);
  });
}

/** Waits until the device has no part of the token, no record, and none of `texts`. @param {Page} page @param {string[]} texts */
function untilRemoved(page, ...texts) {
  const traces = [...admin.token.split(".").slice(1), SECRET, ...texts];
  const isRemoved = (/** @type {string} */ all) => traces.every((trace) => !all.includes(trace));
  return until(async () => isRemoved(await stored(page)), "the device has nothing");
}

/** @param {Page} page */
const untilCopied = (page) => until(async () => (await stored(page)).includes(SECRET), "the device has a copy");

/**
 * Uses a browser with a profile on the disk. Returns those of `texts` that the profile has afterwards.
 * @param {TestContext} t @param {string[]} texts @param {(page: Page) => Promise<unknown>} use
 */
async function findOnDisk(t, texts, use) {
  const directory = await mkdtemp(join(tmpdir(), "grapevine-profile-"));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const context = await startBrowserOnDisk(directory);
  await use(await context.newPage()).finally(() => context.close());
  const files = (await readdir(directory, { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile());
  const bytes = Buffer.concat(await Promise.all(files.map((file) => readFile(join(file.parentPath, file.name)))));
  return texts.filter((text) => bytes.includes(text) || bytes.includes(text, 0, "utf16le"));
}

test("no view writes an admin's token, a record or a typed text to the disk", async (t) => {
  const typed = "Hp4bRn8Tc2Lf";
  const found = await findOnDisk(t, [...admin.token.split(".").slice(1), SECRET, typed], async (page) => {
    await page.goto(`${url}/#/cluster`);
    await signIn(page);
    for (const view of ["contacts/id/ida", "sets/id/ward", "topics/id/news"]) {
      await page.goto(`${url}/#/${view}`);
      await page.getByText(SECRET).first().waitFor();
    }
    await page.getByLabel("Your name").fill(typed);
    await page.locator("textarea[name=body]").fill("hello");
    await page.keyboard.press("Enter");
    await page.getByText("hello", { exact: true }).waitFor();
    await page.getByRole("progressbar", { name: "Sending" }).waitFor({ state: "detached" });
    await page.goto(`${url}/#/keys/id/letter`);
    await page.locator("textarea").waitFor();
    await page.goto(`${url}/#/maps/id/patient`);
    await page.getByLabel("diagnosis", { exact: true }).waitFor();
    await page.goto(`${url}/#/contacts/id/ida/edit`);
    await save(page, "Nickname", typed);
    await page.getByRole("article").getByText(typed).waitFor();
    await page.getByRole("searchbox").fill(typed);
    await page.getByRole("option").waitFor();
    await untilCached(page);
    assert.doesNotMatch(await stored(page), /"tokens"/, "the list of accounts has no fingerprint of the token");
  });
  assert.deepEqual(found, []);
});

test("with a tick, the disk has the token and the records, and a reload does not ask", async (t) => {
  const found = await findOnDisk(t, [admin.token, SECRET], async (page) => {
    await page.goto(`${url}/#/cluster`);
    await signIn(page, { keepsCopy: true });
    await untilCopied(page);
    await page.reload();
    await page.getByText("Connected to").waitFor();
  });
  assert.deepEqual(found, [admin.token, SECRET]);
});

test("another role keeps a copy without a tick", async (t) => {
  const { page } = await open(t, "offline", await admin.tokens.create({ role: "write" }));
  await untilCopied(page);
  assert.equal(await page.getByLabel(KEEP_COPY).count(), 0);
});

test("an edit that reaches no node stays in its form, and the next try saves it", async (t) => {
  const { page, context } = await open(t, "contacts/id/ida/edit");
  const forms = [
    { view: "contacts/id/ida/edit", label: "Department", read: async () => (await admin.contacts.get("ida")).department },
    { view: "maps/id/patient", label: "diagnosis", read: async () => (await admin.maps.get("patient"))?.diagnosis },
  ];
  for (const { view, label, read } of forms) {
    await page.goto(`${url}/#/${view}`);
    const field = page.getByLabel(label, { exact: true });
    await field.waitFor();
    await context.setOffline(true);
    await save(page, label, `${SECRET} later`);
    await page.getByRole("alert").getByText("your edit may not be saved").waitFor();
    assert.equal(await field.inputValue(), `${SECRET} later`);
    assert.ok(!(await stored(page)).includes(SECRET));
    await context.setOffline(false);
    await page.getByRole("button", { name: "Save" }).click();
    await until(async () => (await read()) === `${SECRET} later`, "the node has the edit");
    await page
      .getByRole("button", { name: "Cancel" })
      .or(page.getByRole("link", { name: "Cancel" }))
      .waitFor({ state: "detached" });
  }
});

test("an edit that a schema refuses stays in its form, and its correction is saved", async (t) => {
  await admin.schemas.put("beds/", { type: "object", properties: { room: { type: "string", maxLength: 3 } } });
  await admin.maps.put("beds/1", { room: "A" });
  const { page } = await open(t, "maps/id/beds%2F1");
  await save(page, "room", "too long");
  await page.locator("[aria-invalid=true]").waitFor();
  assert.equal(await page.getByLabel("room", { exact: true }).inputValue(), "too long");
  await save(page, "room", "B");
  await until(async () => (await admin.maps.get("beds/1"))?.room === "B", "the node has the correction");
});

test("a contact is created, follows the changes of others, and is deleted", async (t) => {
  const { page } = await open(t, "contacts/new");
  await save(page, "Name", "Bo Lind");
  await page.getByRole("article").waitFor();
  await admin.contacts.patch(page.url().split("/").at(-1) ?? "", { title: "Nurse" });
  await page.getByRole("article").getByText("Nurse").first().waitFor();
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByRole("button", { name: "Undo" }).waitFor();
  await page.getByRole("option", { name: "Bo Lind" }).waitFor({ state: "detached" });
});

test("a revoked token leaves an unsaved text in its form, until the person closes that", async (t) => {
  const { id, token } = await admin.tokens.create({ role: "admin" });
  const { page } = await open(t, "contacts/id/ida/edit", { token });
  await page.getByLabel("Job title").fill("half a sentence");
  await admin.tokens.revoke(id);
  await page.getByRole("button", { name: "Save" }).click();
  await page.locator(".contact-form").getByRole("alert").waitFor();
  assert.equal(await page.getByLabel("Job title").inputValue(), "half a sentence");
  await page.getByRole("link", { name: "Cancel" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
  await page.getByLabel("Access token").waitFor();
  await untilRemoved(page, "half a sentence");
});

test("each tab asks for the token, and a sign-out ends all", async (t) => {
  const { page, context } = await open(t, "contacts");
  const other = await context.newPage();
  await other.goto(`${url}/#/offline`);
  await signIn(other);
  await page.getByRole("option", { name: "Ida Holm" }).click();
  await page.getByText(SECRET).first().waitFor();
  assert.deepEqual(await barriers(other), []);
  await other.getByRole("button", { name: "Sign out" }).click();
  await other.getByRole("dialog").getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Access token").waitFor();
});

test("a tick stores the token and a copy, and its removal deletes both while all tabs go on", async (t) => {
  const { page, context } = await open(t, "offline");
  await Promise.all([page.waitForEvent("load"), page.getByLabel(KEEP_COPY).click()]);
  await untilCopied(page);
  const other = await context.newPage();
  await other.goto(`${url}/#/contacts/id/ida/edit`);
  await other.getByLabel("Job title").fill("typed before");
  await page.getByLabel(KEEP_COPY).uncheck();
  await page.getByText("keeps no copy").waitFor();
  await untilRemoved(page);
  await other.getByRole("button", { name: "Save" }).click();
  await other.getByRole("article").getByText("typed before").first().waitFor();
  await untilRemoved(page, "typed before");
  await page.reload();
  await page.getByLabel("Access token").waitFor();
});

/** Leaves a copy with an edit that no node has. @param {TestContext} t @param {string} title */
async function openWithUnsentEdit(t, title) {
  const visitor = await open(t, "contacts/id/ida/edit", { keepsCopy: true });
  await untilCopied(visitor.page);
  await visitor.context.route("**/v1/merge", (route) => route.abort());
  await save(visitor.page, "Job title", title);
  await visitor.page.getByRole("article").waitFor();
  return visitor;
}

/** Leaves what version 0.6 has stored, and opens the page again. @param {Page} page */
async function reloadWithoutTick(page) {
  await page.evaluate(() => localStorage.removeItem("keepCopy"));
  await page.reload();
}

test("the token and the copy of an older page are deleted at the next visit", async (t) => {
  const { page } = await open(t, "contacts", { keepsCopy: true });
  await untilCopied(page);
  await reloadWithoutTick(page);
  await untilRemoved(page);
  await page.getByRole("option", { name: "Ida Holm" }).waitFor();
});

test("a stored token is deleted in a browser that allows no databases", async (t) => {
  const { page } = await open(t, "contacts", { keepsCopy: true });
  await page.addInitScript(() => Object.defineProperty(globalThis, "indexedDB", { value: undefined }));
  await reloadWithoutTick(page);
  await until(() => page.evaluate(() => !localStorage.getItem("token")), "the token is deleted");
});

test("an unsent edit of an older page stays with the token until it is sent", async (t) => {
  const { page, context } = await openWithUnsentEdit(t, "from the old page");
  await reloadWithoutTick(page);
  await page.getByText("1 edit waits").waitFor();
  assert.deepEqual(await copiedKeys(page), []);
  await context.unrouteAll();
  await page.reload();
  await until(async () => (await admin.contacts.get("ida")).title === "from the old page", "the edit is sent");
  await untilRemoved(page, "from the old page");
});

test("a sign-in without a tick sends the edit that a sign-out has left, and stores nothing more", async (t) => {
  const { page, context } = await openWithUnsentEdit(t, "before the sign-out");
  await page.goto(`${url}/#/offline`);
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Access token").fill(admin.token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByText("before the sign-out").waitFor();
  for (const trace of [admin.token, SECRET]) assert.ok(!(await stored(page)).includes(trace));
  await page.reload();
  await page.getByText("This browser keeps 1 edit").waitFor();
  await context.unrouteAll();
  await signIn(page);
  await until(async () => (await admin.contacts.get("ida")).title === "before the sign-out", "the edit is sent");
  await untilRemoved(page, "before the sign-out");
  await page.getByText("Nothing waits").waitFor();
});

test("the first token of a cluster stays in memory, and ends the copy", async (t) => {
  const fresh = await Cluster.start(1);
  t.after(() => fresh.close());
  await new Grapevine({ nodes: fresh.nodes[0].url }).kv.put("letter", SECRET);
  const { page, context } = await visit(browser, `${fresh.nodes[0].url}/#/access`);
  t.after(() => context.close());
  await untilCopied(page);
  await page.getByRole("button", { name: "Create the first token" }).click();
  const token = (await page.locator(".secret code").textContent()) ?? "";
  await page.getByText("New token").waitFor();
  await untilRemoved(page, ...token.split(".").slice(1));
});
