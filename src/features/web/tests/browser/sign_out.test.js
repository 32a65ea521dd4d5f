// Signing out, or a refused token, ends the access in all tabs. Edits that are not sent wait for their user.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, startBrowser, untilCached, visit } from "../browser.js";

/** @import { Page } from "../browser.js" */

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
  await new Grapevine({ nodes: url }).contacts.put("ida", { name: "Ida Holm" });
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

const tokenFor = (/** @type {string} */ name) => admin.tokens.create({ name, role: "write" });

/** @param {Page} page */
async function signOut(page) {
  await page.goto(`${url}/#/offline`);
  await page.locator(".device").getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Sign out" }).click();
}

/** Signs in, and waits until the browser has a copy. @param {Page} page @param {string} token */
async function signIn(page, token) {
  await page.getByLabel("Access token").fill(token);
  await page.getByLabel("Keep a copy on this device").check();
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByText("Connected to").waitFor();
  await until(async () => (await copiedKeys(page)).includes("ida"), "the browser has the contact");
}

/** @param {Page} page */
async function assertSignedOut(page) {
  await page.getByLabel("Access token").waitFor();
  await until(async () => (await copiedKeys(page)).length === 0, "the copy is deleted");
  assert.equal(await page.evaluate(() => localStorage.getItem("token")), null);
  assert.doesNotMatch(await page.content(), /Ida Holm/);
}

test("the first token is not lost to the 401 of a second tab", async () => {
  const { page, context } = await visit(browser, `${url}/#/access`);
  const other = await context.newPage();
  await other.goto(url);
  await other.getByRole("option").waitFor();
  // The second tab is refused before the first one has the token.
  await page.route("**/v1/tokens/first", async (route) => {
    const response = await route.fetch();
    await other.getByLabel("Access token").waitFor();
    await route.fulfill({ response });
  });
  await page.getByRole("button", { name: "Create the first token" }).click();
  admin = new Grapevine({ nodes: url, token: (await page.locator(".secret code").textContent({ timeout: 30_000 })) ?? "" });
  await page.getByText("New token").waitFor();
  assert.equal(await page.locator(".secret code").textContent(), admin.token);
  await context.close();
});

test("signing out ends the access in a second tab, and keeps the edit that waits", async () => {
  const { page, context } = await visit(browser, `${url}/#/contacts/id/ida/edit`, { serviceWorkers: "allow" });
  await signIn(page, admin.token);
  const other = await context.newPage();
  await other.goto(`${url}/#/access`);
  await other.getByText("New token").waitFor();
  await untilCached(page);
  await context.setOffline(true);
  await page.getByLabel("Job title").fill("Buyer");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("article").waitFor();
  await signOut(page);
  for (const tab of [page, other]) await assertSignedOut(tab);
  await other.getByText("This browser keeps 1 edit").waitFor();
  assert.deepEqual(await barriers(other), []);
  await context.setOffline(false);
  assert.equal((await admin.contacts.get("ida")).title, null);
  await signIn(page, admin.token);
  await other.getByText("New token").waitFor();
  await until(async () => (await admin.contacts.get("ida")).title === "Buyer", "the edit is sent");
  await context.close();
});

test("after a revocation, the book cannot be read offline, and the text of an open form is kept", async () => {
  const { id, token } = await tokenFor("ann");
  const { page, context } = await visit(browser, `${url}/#/contacts/id/ida/edit`, { serviceWorkers: "allow" });
  await signIn(page, token);
  await untilCached(page);
  await page.getByLabel("Note").fill("half a sentence");
  await admin.tokens.revoke(id);
  await assertSignedOut(page);
  await page.getByText("This browser keeps 1 edit").waitFor();
  const cached = () =>
    fetch("/v1/contacts/ida", { cache: "only-if-cached", mode: "same-origin" }).then(
      ({ ok }) => ok,
      () => false,
    );
  assert.equal(await page.evaluate(cached), false);
  await context.setOffline(true);
  await page.reload();
  await assertSignedOut(page);
  await context.setOffline(false);
  await signIn(page, (await tokenFor("ann")).token);
  await page.locator(".nav").getByText("1 edit was not saved").click();
  await page.getByText("half a sentence").waitFor();
  await page.getByRole("button", { name: "Send again" }).click();
  await until(async () => (await admin.contacts.get("ida")).note === "half a sentence", "the draft is sent");
  await context.close();
});

test("edits can be discarded without signing in", async () => {
  const { id, token } = await admin.tokens.create({ role: "write" });
  const { page, context } = await visit(browser, `${url}/#/contacts/new`);
  await signIn(page, token);
  await page.getByLabel("Name", { exact: true }).fill("Bo");
  await admin.tokens.revoke(id);
  await page.getByRole("button", { name: "Discard" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
  await page.getByText("This browser keeps").waitFor({ state: "detached" });
  await context.close();
});

for (const event of ["a sign-out", "a revocation"]) {
  test(`after ${event}, Bob neither sees nor sends Ann's edit, and her next token sends it`, async (t) => {
    const ann = await tokenFor("ann");
    const { page, context } = await visit(browser, `${url}/#/contacts/id/ida/edit`, { serviceWorkers: "allow" });
    t.after(() => context.close());
    const save = async (/** @type {string} */ label, /** @type {string} */ text) => {
      await page.goto(`${url}/#/contacts/id/ida/edit`);
      await page.getByLabel(label).fill(text);
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByRole("article").waitFor();
    };
    const title = `Ann before ${event}`;
    await signIn(page, ann.token);
    await untilCached(page);
    await context.setOffline(true);
    await save("Job title", title);
    await (event === "a sign-out" ? signOut(page) : admin.tokens.revoke(ann.id));
    await page.reload();
    await page.getByText("1 edit").first().waitFor();
    await context.setOffline(false);
    await assertSignedOut(page);

    await signIn(page, (await tokenFor("bob")).token);
    // Edits are sent in order, so Ann's would arrive before this one.
    await save("Note", event);
    await until(async () => (await admin.contacts.get("ida")).note === event, "Bob's edit is sent");
    assert.notEqual((await admin.contacts.get("ida")).title, title);
    assert.ok(!(await page.content()).includes(title));
    await signOut(page);
    await assertSignedOut(page);

    await signIn(page, (await tokenFor("ann")).token);
    await until(async () => (await admin.contacts.get("ida")).title === title, "Ann's edit is sent");
  });
}

test("a sign-out in one tab keeps the text of a form in another", async (t) => {
  const { token } = await tokenFor("cy");
  const { page, context } = await visit(browser, `${url}/#/contacts/id/ida/edit`);
  t.after(() => context.close());
  await signIn(page, token);
  await page.getByLabel("Note").fill("in the first tab");
  await signOut(await context.newPage());
  await assertSignedOut(page);
  await page.getByText("This browser keeps 1 edit").waitFor();
  await signIn(page, token);
  await page.locator(".nav").getByText("1 edit was not saved").click();
  await page.getByText("in the first tab").waitFor();
});

test("a sign-out before the copy has loaded deletes the data, and keeps the text of a form", async (t) => {
  const [ann, bob] = [await tokenFor("ann"), await admin.tokens.create({ name: "bob", role: "read", collection: "sets" })];
  await admin.kv.put("note", "old");
  const { page, context } = await visit(browser, `${url}/#/keys/id/note`);
  t.after(() => context.close());
  const submit = async (/** @type {string} */ token) => {
    await page.getByLabel("Access token").fill(token);
    await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Sign in" }).click()]);
  };
  /** Reloads the page. Its copy loads only after a call of the result. */
  const reloadSlowly = async () => {
    await until(async () => (await copiedKeys(page)).includes("ida"), "the browser has the contact");
    const { promise, resolve } = Promise.withResolvers();
    await page.route("**/lazy_views/client.js", (route) => promise.then(() => route.continue()).catch(() => {}), { times: 1 });
    await page.reload({ waitUntil: "domcontentloaded" });
    return () => resolve(undefined);
  };
  await submit(ann.token);
  const load = await reloadSlowly();
  await page.getByLabel("Value").fill("half a sentence");
  await admin.tokens.revoke(ann.id);
  await page.getByLabel("Access token").waitFor();
  load();
  await page.getByText("This browser keeps 1 edit").waitFor();

  await submit((await tokenFor("ann")).token);
  await reloadSlowly();
  await signOut(page);
  await submit(bob.token);
  await until(async () => !(await copiedKeys(page)).includes("ida"), "Ann's copy is deleted");
});
