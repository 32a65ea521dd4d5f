// The views of counters, keys, sets and topics, and the parts that all views share.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, startBrowser, visit } from "../browser.js";

/** @import { Page } from "playwright-core" */

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Grapevine} */
let api;
let url = "";

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  url = cluster.nodes[0].url;
  api = new Grapevine({ nodes: url });
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

/** @param {import("node:test").TestContext} t @param {string} view */
async function open(t, view) {
  const visitor = await visit(browser, `${url}/#/${view}`);
  t.after(() => visitor.context.close());
  const { page } = visitor;
  const click = (/** @type {string} */ name) => page.getByRole("button", { name, exact: true }).last().click();
  const alert = (/** @type {string} */ text) => page.getByRole("alert").getByText(text).waitFor();
  return { ...visitor, click, alert, dialog: page.getByRole("dialog") };
}

const textOf = async (/** @type {string} */ key) => Buffer.from(await Object(await api.kv.get(key)).arrayBuffer()).toString();
const hasText = (/** @type {string} */ key, /** @type {string} */ text) =>
  until(async () => (await api.kv.get(key)) && (await textOf(key)) === text, `${key} is ${text}`);
const expiryOf = async (/** @type {string} */ key) => Date.parse((await api.kv.get(key))?.headers.get("Grapevine-Expires") ?? "");

/** Makes each write wait until the test lets it pass, or ends it. @param {Page} page */
async function delayWrites(page) {
  /** @type {import("playwright-core").Route[]} */
  const routes = [];
  await page.route("**/v1/**", (route) => (route.request().method() === "GET" ? route.continue() : routes.push(route)));
  return () => until(() => routes.shift(), "the page writes");
}

test("an edit of a key changes only its text", async (t) => {
  const type = "text/csv";
  await api.kv.put("session", "\uFEFFa\r\nb", { type, ttl: 600 });
  await api.kv.put("bytes", new Uint8Array([255, 0]));
  const expiry = await expiryOf("session");
  const { page, context, click, alert, show, errors } = await open(t, "keys/id/session");
  // The clock of the device must not matter.
  await page.clock.setSystemTime(Date.now() + 3_600_000);
  await page.getByLabel("Value").press("Control+End");
  await page.keyboard.type("c");
  await click("Save");
  await hasText("session", "\uFEFFa\r\nbc");
  assert(Math.abs((await expiryOf("session")) - expiry) < 5_000, "the key keeps its lifetime");
  assert.equal((await api.kv.get("session"))?.headers.get("Content-Type"), type);

  await until(async () => (await copiedKeys(page)).includes("bytes"), "the browser has the keys");
  await context.setOffline(true);
  await page.getByText("Offline", { exact: true }).waitFor();
  await page.getByLabel("Value").fill("offline");
  await click("Save");
  await alert("A key with a lifetime can be saved only when");
  await click("Cancel");
  await show("keys/id/bytes");
  await page.getByText("This value is not a text").waitFor();
  assert.deepEqual(errors, []);
});

test("a save asks before it replaces a value that the person has not seen", async (t) => {
  await api.kv.put("motto", "old");
  const { page, context, click, alert, dialog, show } = await open(t, "keys/new");
  const value = page.getByLabel("Value");
  await page.getByLabel("Key", { exact: true }).fill("motto");
  await value.fill("mine");
  await click("Save");
  await dialog.getByText("The key motto exists").waitFor();
  await click("Keep editing");
  assert.equal(await textOf("motto"), "old");
  await page.getByLabel("Type").fill("application/json");
  await click("Save");
  await alert("The value is not valid JSON");
  await page.getByLabel("Type").fill("text/plain");
  await click("Save");
  await click("Replace");
  await page.getByRole("heading", { name: "motto" }).waitFor();
  await hasText("motto", "mine");

  await value.fill("mine again");
  await api.kv.put("motto", "theirs");
  await click("Save");
  await dialog.getByText("“theirs”").waitFor();
  await api.kv.put("motto", "theirs again");
  await click("Replace");
  await dialog.getByText("“theirs again”").waitFor();
  await click("Replace");
  await hasText("motto", "mine again");

  await value.fill("back");
  await api.kv.delete("motto");
  await page.getByText("This does not exist any more").waitFor();
  await click("Save");
  await dialog.getByText("This key was deleted").waitFor();
  await click("Save");
  await hasText("motto", "back");
  // Until the response has come, leaving the form would ask first.
  await until(() => page.getByRole("button", { name: "Save" }).isEnabled(), "the save has ended");

  await api.kv.put("copied", "old");
  await until(async () => (await copiedKeys(page)).includes("copied"), "the browser has the key");
  await show("keys/new");
  await context.setOffline(true);
  await page.getByLabel("Key", { exact: true }).fill("copied");
  await value.fill("offline");
  await click("Save");
  await click("Replace");
  await page.getByText("1 edit waits").waitFor();
});

test("a counter adds the typed amount, or says why not", async (t) => {
  const { page, click, alert } = await open(t, "counters/id/stock");
  for (const amount of ["2.5", "0", "-3", "", "9007199254740993"]) {
    await page.getByLabel("Amount").fill(amount);
    await click("Add");
    await alert("must be a whole number");
  }
  await page.getByLabel("Amount").fill("3");
  // A series of clicks counts each that comes after a response.
  for (const clickCount of [1, 2, 3]) {
    await page.getByRole("button", { name: "Add", exact: true, disabled: false }).hover();
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
    await page.locator(".big-value", { hasText: String(3 * clickCount) }).waitFor();
  }
  assert.equal((await api.counters.get("stock")).value, 9);
});

test("a late response keeps what the person has typed since", async (t) => {
  await api.kv.put("note", "a");
  const { page, click, show, alert } = await open(t, "topics/id/chat");
  const nextWrite = await delayWrites(page);
  await page.getByLabel("Your name").fill("ada");
  for (const [view, label, read] of /** @type {const} */ ([
    [
      "topics/id/chat",
      "Message",
      async () => (await api.topics.messages("chat", { order: "oldest" })).items.map(({ body }) => body),
    ],
    ["sets/id/crew", "New member", async () => (await api.sets.members("crew")).items],
  ])) {
    await show(view);
    const field = page.getByLabel(label, { exact: true });
    await field.pressSequentially("a\nb\nc");
    await (await nextWrite()).continue();
    await (await nextWrite()).abort();
    // A set keeps its edit in the copy, and sends it later.
    if (label === "Message") {
      await alert("Not confirmed: “b”");
      await click("Send again");
    }
    await (await nextWrite()).continue();
    await until(async () => String(await read()) === "a,b", "the node has both texts");
    await page.getByRole("progressbar").waitFor({ state: "hidden" });
    assert.equal(await field.inputValue(), "c");
    await field.clear();
  }
  await show("keys/id/note");
  await page.getByLabel("Value").fill("ab");
  await click("Save");
  const write = await nextWrite();
  await page.getByLabel("Value").press("c");
  await write.continue();
  await page.getByText("text/plain; charset=utf-8 · 2 B").waitFor();
  await page.keyboard.type("1");
  await click("Save");
  await (await nextWrite()).continue();
  await hasText("note", "abc1");
});

test("the views of topics follow what other people post and delete", async (t) => {
  const { page, context, errors } = await open(t, "topics/id/live");
  await page.getByText("No messages yet").waitFor();
  const post = (/** @type {string} */ body) => api.topics.post("live", { author: "bo", body });
  const shows = (/** @type {string} */ bodies) =>
    until(async () => String(await page.locator(".message .note-text").allTextContents()) === bodies, `the view has ${bodies}`);
  const [one, two] = [await post("one"), await post("two"), await post("three")];
  await shows("one,two,three");
  const row = page.getByRole("option", { name: "live" });
  await row.waitFor();
  await api.topics.delete("live", two.id);
  await shows("one,three");
  await cluster.nodes[0].kill();
  await context.setOffline(true);
  await cluster.nodes[0].start();
  await until(async () => (await fetch(`${url}/readyz`)).ok, "the node is back");
  await api.topics.delete("live", one.id);
  await post("four");
  await context.setOffline(false);
  await shows("three,four");
  await api.topics.deleteTopic("live");
  await shows("");
  await row.waitFor({ state: "detached" });
  assert.deepEqual(errors, []);
});

test("a search begins at the top of its list, and says when nothing matches", async (t) => {
  const writes = Array.from({ length: 200 }, (_, index) => ({
    collection: "counters",
    op: "increment",
    key: `row-${100 + index}`,
  }));
  await api.request("POST", "/v1/batch", { json: { writes } });
  const { page } = await open(t, "counters");
  const list = page.getByRole("listbox");
  await list.press("End");
  await page.getByRole("option", { name: "row-299" }).waitFor();
  await page.getByRole("searchbox").fill("row-1");
  await page.getByRole("option", { name: "row-100" }).waitFor();
  assert.equal(await list.evaluate((box) => box.scrollTop), 0);
  await list.focus();
  await page.locator(".row.active").waitFor();
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "row-100" }).waitFor();
  await page.getByRole("searchbox").fill("nothing");
  await page.getByText("No name begins with these letters").waitFor();
});

test("a new form gets the focus, and typing is never a shortcut", async (t) => {
  await api.counters.increment("kept");
  const { page, show, dialog } = await open(t, "counters");
  const hasFocus = (/** @type {string} */ label) => page.getByLabel(label, { exact: true }).and(page.locator(":focus")).waitFor();
  for (const [view, first, second] of [
    ["keys", "Key"],
    ["sets", "Name", "New member"],
    ["topics", "Name", "Your name"],
  ]) {
    await show(view);
    await page.locator("[data-new]").dblclick();
    await hasFocus(first);
    if (!second) continue;
    await page.keyboard.type("room 12\n");
    await hasFocus(second);
  }
  // The focus is on a button of a form, and then on one that has gone.
  await api.kv.put("typed", "a");
  await show("keys/id/typed");
  await page.getByLabel("Value").fill("b");
  await page.getByRole("button", { name: "Cancel" }).press("1");
  await page.keyboard.type("\n1n");
  assert.equal(await page.evaluate(() => location.hash), "#/keys/id/typed");
  await page.getByRole("heading", { name: "typed" }).click();
  await page.keyboard.press("1");
  await page.waitForURL(/#\/contacts$/);

  // An Enter key that stays down does not confirm a question.
  await show("counters/id/kept");
  await page.getByRole("button", { name: "Delete" }).focus();
  await page.keyboard.down("Enter");
  await dialog.locator(":focus").waitFor();
  await page.keyboard.down("Enter");
  await page.keyboard.up("Enter");
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("button", { name: "Delete" }).and(page.locator(":focus")).waitFor();
  assert.equal((await api.counters.get("kept")).value, 1);
});

test("while an item loads, typing is no shortcut, and its form does not interrupt a search", async (t) => {
  const { page } = await open(t, "sets/new");
  await page.getByLabel("Name", { exact: true }).fill("slow");
  const loading = Promise.withResolvers();
  await page.route("**/v1/sets/slow/**", (route) => loading.promise.then(() => route.continue()));
  await page.keyboard.press("Enter");
  await page.getByLabel("Name", { exact: true }).waitFor({ state: "detached" });
  await page.keyboard.type("15");
  assert.equal(await page.evaluate(() => location.hash), "#/sets/id/slow");
  await page.getByRole("searchbox").fill("a");
  loading.resolve(undefined);
  await page.getByLabel("New member").waitFor();
  await page.keyboard.type("b");
  assert.equal(await page.getByRole("searchbox").inputValue(), "ab");
});

test("an error says what has happened, in the words of the page", async (t) => {
  await api.contacts.put("ada", { name: "Ada" });
  await api.kv.put("number", "1");
  const { page, context, click, alert, show } = await open(t, "keys/id/number");
  const nextWrite = await delayWrites(page);
  await click("Add");
  await (await nextWrite()).abort();
  await alert("No node has responded. Check whether the change is there");
  await click("Add");
  const problem = { type: "urn:problem-type:grapevine:insufficient-storage", detail: "ENOSPC" };
  await (await nextWrite()).fulfill({ status: 507, json: problem });
  await alert("The disk of the node is full. Check whether");
  await page.unrouteAll();

  await page.evaluate(() => void Promise.reject(new TypeError("x is not a function")));
  await page.getByText("Something went wrong in this page").waitFor();
  await page.evaluate(() => void Promise.reject(new DOMException("Write permission denied.", "NotAllowedError")));
  await page.getByText("The browser does not allow this").waitFor();

  await show("contacts/id/ada");
  await until(async () => (await copiedKeys(page)).includes("ada"), "the browser has the contact");
  const buffer = await page.screenshot({ clip: { x: 0, y: 0, width: 9, height: 9 } });
  await context.setOffline(true);
  await page.getByLabel("Choose a photo").setInputFiles({ name: "ada.png", mimeType: "image/png", buffer });
  await alert("This device is offline, so nothing was sent");
});

// This test closes the cluster, so it is the last.
test("a token for one key shows and changes that item", async (t) => {
  api.token = (await api.tokens.createFirst()).token;
  await api.counters.increment("my-counters", 41);
  await api.sets.add("my-sets", "bo");
  await api.topics.post("my-topics", { author: "bo", body: "hello" });
  /** @type {Record<string, (page: Page) => Promise<unknown>>} */
  const steps = {
    counters: async (page) => {
      await page.getByRole("button", { name: "Add" }).click();
      await page.getByText("42").waitFor();
    },
    kv: async (page) => {
      await page.getByLabel("Value").fill("first");
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByText("· 5 B").waitFor();
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
      await page.getByText("This key has no value").waitFor();
    },
    sets: async (page) => {
      await page.getByLabel("New member").pressSequentially("cy\n");
      await page.getByText("2 members").waitFor();
    },
    topics: async (page) => {
      await page.getByText("hello").waitFor();
      await page.getByText("Live", { exact: true }).waitFor();
      await page.getByLabel("Message").pressSequentially("ahoy\n");
      await page.getByRole("log").getByText("ahoy").waitFor();
    },
  };
  for (const [collection, use] of Object.entries(steps)) {
    const key = `my-${collection}`;
    const { token } = await api.tokens.create({ name: "till", role: "write", collection, key });
    const { page, context } = await visit(browser, url, { width: 375 });
    t.after(() => context.close());
    await page.getByLabel("Access token").fill(token);
    await page.getByRole("button", { name: "Sign in" }).click();
    // The token for one set or topic has a prefix, so it may list.
    if (["sets", "topics"].includes(collection)) await page.getByRole("option", { name: key }).click();
    await page.getByRole("heading", { name: key }).waitFor();
    await use(page);
    assert.equal(await page.getByRole("alert").count(), 0, collection);
    assert.deepEqual(await barriers(page), [], collection);
  }
});
