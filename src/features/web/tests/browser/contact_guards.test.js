// The address book does what the person meant: once, to what is on the screen, and without losing typed text.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, extendFormTimeout, startBrowser, visit } from "../browser.js";
import { delayResponse } from "../delay.js";

/** @import { Locator, Page } from "playwright-core" */

const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
after(() => Promise.all([browser.close(), cluster.close()]));
const [{ url }] = cluster.nodes;
const api = new Grapevine({ nodes: url });
api.token = (await api.tokens.createFirst()).token;

const button = (/** @type {Page | Locator} */ parent, /** @type {string} */ name) =>
  parent.getByRole("button", { name, exact: true });
const field = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByRole("textbox", { name, exact: true });
const untilFocused = (/** @type {Locator} */ element) => element.and(element.page().locator(":focus")).waitFor();
const namesOf = async (/** @type {string} */ q) => (await api.contacts.list({ q })).items.map(({ name }) => name);

/** @param {import("node:test").TestContext} t @param {string} view */
async function open(t, view, keepsCopy = true) {
  const token = keepsCopy ? api.token : undefined;
  const { page, context } = await visit(browser, `${url}/#/contacts/${view}`, { token });
  t.after(() => context.close());
  if (!keepsCopy) {
    await page.getByLabel("Access token").fill(String(api.token));
    await button(page, "Sign in").click();
  }
  await extendFormTimeout(page);
  return page;
}

test("an undo takes back the change on the screen, and only once", async (t) => {
  await api.contacts.put("ida", { name: "Ida", title: "Mate" });
  await api.contacts.patch("ida", { title: "Cook" });
  const page = await open(t, "id/ida/history");
  const title = async () => (await api.contacts.get("ida")).title;
  const slow = await delayResponse(page, "**/undo");
  await button(page, "Undo this change").dblclick();
  await slow.written;
  await page.keyboard.press("Enter");
  slow.respond();
  await page.getByText("The change was undone").waitFor();
  await button(page, "Redo the change").waitFor();
  assert.deepEqual([await title(), (await api.contacts.history("ida")).items.length], ["Mate", 2]);
  await button(page, "Redo the change").click();
  await page.getByText("The change is back").waitFor();
  assert.equal(await title(), "Cook");

  // A colleague is faster: before the page has checked the history, and after that.
  for (const [path, newer] of [
    [/contacts\/ida$/, "Pilot"],
    [/undo$/, "Captain"],
  ]) {
    await page.reload();
    await page
      .locator(".history ins")
      .first()
      .getByText(String(await title()))
      .waitFor();
    await page.route(path, async (route) => {
      await api.contacts.patch("ida", { title: String(newer) });
      await route.continue();
    });
    await button(page, "Undo this change").click();
    await page.getByRole("alert").getByText("nothing was undone").waitFor();
    assert.equal(await title(), newer);
    await page.unrouteAll({ behavior: "wait" });
  }
});

for (const keepsCopy of [true, false]) {
  const device = keepsCopy ? "with a copy" : "without a copy";
  const name = keepsCopy ? "Uma" : "Vera";

  test(`${device}, the form shows an error at its field, and keeps what is typed during a save`, async (t) => {
    const page = await open(t, "new", keepsCopy);
    /** @param {Locator} input @param {string} text @param {string} message */
    const refuse = async (input, text, message) => {
      await input.fill(text);
      await button(page, "Save").click();
      await untilFocused(input);
      assert.equal(await page.locator(`[id="${await input.getAttribute("aria-describedby")}"]`).innerText(), message);
      assert.equal(await page.locator("form").getByRole("alert").count(), 1);
    };
    await field(page, "Name").fill(name);
    // The first row stays empty, so the node counts the rows differently.
    await button(page, "Add a phone number").click();
    const phone = field(page, "Phone").last();
    await untilFocused(phone);
    await refuse(phone, "1".repeat(200), "“Phone” has more than 128 characters.");
    assert.deepEqual(await barriers(page), []);
    await phone.fill("112");
    await button(page, "Add a postal address").click();
    await untilFocused(field(page, "Street"));
    await refuse(field(page, "Town"), "Os\u007flo", "“Town” has an invisible character, such as a tab. Type the text again.");
    await page.locator(".address").getByText("Remove").click();
    await untilFocused(button(page, "Add a postal address"));

    const slow = await delayResponse(page, "**/v1/merge");
    await field(page, "Note").fill("met at");
    await button(page, "Save").dblclick();
    await slow.written;
    await field(page, "Note").fill("met at the fair");
    slow.respond();
    await page.getByText("What you have typed since is not saved yet").waitFor();
    await button(page, "Save").click();
    await page.getByRole("article").getByText("met at the fair").waitFor();
    const { items } = await api.contacts.list({ q: name });
    assert.deepEqual(
      items.map(({ note, conflicts, phones }) => [note, conflicts, phones.length]),
      [["met at the fair", 0, 1]],
    );

    await page.getByRole("link", { name: "Edit" }).click();
    await refuse(field(page, "Phone"), "1\t2", "“Phone” has an invisible character, such as a tab. Type the text again.");
    await field(page, "Phone").fill("113");
    await page.getByText("Parts of the name").click();
    await refuse(
      field(page, "Given name"),
      "a\tb",
      "“Given name” has an invisible character, such as a tab. Type the text again.",
    );
  });
}

test("a deletion leaves the selected contacts that the search hides", async (t) => {
  for (const name of ["Sel Ann", "Sel Bob", "Sel Cy"]) await api.contacts.create({ name });
  const page = await open(t, "");
  await page.getByRole("searchbox").fill("sel");
  await page.getByText("3 contacts", { exact: true }).waitFor();
  await button(page, "Select").click();
  await untilFocused(page.getByRole("listbox"));
  await button(page, "Select all").click();
  await page.getByText("3 selected").waitFor();
  await page.getByRole("searchbox").fill("nobody");
  await button(page, "Delete").click();
  await page.getByText("The search hides all selected contacts").waitFor();
  await page.getByRole("searchbox").fill("bob");
  await button(page, "Delete").click();
  await page.getByRole("dialog", { name: "Delete 1 contact?" }).getByText("Sel Bob. The search hides 2 contacts").waitFor();
  await button(page.getByRole("dialog"), "Delete").dblclick();
  await page.getByText("Deleted 1 contact").waitFor();
  assert.deepEqual(await namesOf("sel"), ["Sel Ann", "Sel Cy"]);
});

test("a merge that fails halfway is taken back, and a late one leaves the open view alone", async (t) => {
  const ids = ["m1", "m2", "m3", "m4"];
  for (const id of ids) await api.contacts.put(id, { name: `Twin ${id}` });
  const page = await open(t, `merge/${ids.join("/")}`);
  await page.route("**/merge/m3", (route) => route.abort());
  await button(page, "Merge").click();
  await page.getByRole("alert").waitFor();
  assert.equal((await namesOf("twin")).length, 4);

  await page.unrouteAll();
  const slow = await delayResponse(page, "**/merge/m4");
  await button(page, "Merge").dblclick();
  await slow.written;
  await page.getByRole("link", { name: "Trash" }).click();
  await page.getByRole("heading", { name: "Trash" }).waitFor();
  slow.respond();
  await page.getByText("Merged into Twin m1").waitFor();
  assert.match(page.url(), /trash$/);
});

test("a photo is removed after a question, and the views tell the truth without a network", async (t) => {
  const { version } = await api.contacts.put("pia", { name: "Pia" });
  const page = await open(t, "id/pia/history");
  const photo = { name: "pia.png", mimeType: "image/png", buffer: await page.screenshot() };
  const hasPhoto = async () => Boolean((await api.contacts.get("pia")).photo);
  await page.getByLabel("Choose a photo").setInputFiles(photo);
  await button(page, "Remove the photo").click();
  await page.getByRole("dialog").getByText("You can undo this in the history").waitFor();
  assert(await hasPhoto());
  await button(page, "Remove").click();
  await page.locator(".history li").nth(1).waitFor();
  assert(!(await hasPhoto()));
  await button(page, "Undo this change").click();
  await until(hasPhoto, "the photo is back");

  await page.getByRole("link", { name: "Conflicts" }).click();
  await page.getByText("No conflicts").waitFor();
  await page.route(/contacts.*conflicts|conflicts\?/, (route) =>
    route.request().url().includes("/v1/") ? route.abort() : route.continue(),
  );
  await api.contacts.patch("pia", { title: "Mate" });
  const now = new Date().toISOString();
  const edit = { id: crypto.randomUUID(), at: now, version, collection: "contacts", key: "pia", op: "patch" };
  await api.request("POST", "/v1/merge", { json: { now, edits: [{ ...edit, patch: { title: "Cook" } }] } });
  await page.getByRole("link", { name: "Conflicts: 1" }).first().waitFor();
  await page.getByRole("alert").waitFor();
  assert.equal(await page.getByText("No conflicts").count(), 0);
  await page.getByRole("option", { name: "Pia" }).click();
  await page.getByText("This contact has conflicts, which cannot be shown now").waitFor();

  await until(async () => (await copiedKeys(page)).includes("pia"), "the browser has the contact");
  await page.context().setOffline(true);
  await page.getByLabel("Choose a photo").setInputFiles(photo);
  await page.getByRole("alert").getByText("nothing was sent").waitFor();
});

test("a token for one contact lists and edits it", async (t) => {
  await api.contacts.put("kai", { name: "Kai" });
  const { token } = await api.tokens.create({ name: "kai", role: "write", collection: "contacts", key: "kai" });
  const { page, context } = await visit(browser, url);
  t.after(() => context.close());
  await page.getByLabel("Access token").fill(token);
  await button(page, "Sign in").click();
  await page.getByRole("option", { name: "Kai" }).click();
  await page.getByRole("link", { name: "Edit" }).click();
  await field(page, "Job title").fill("Cook");
  await button(page, "Save").click();
  await until(async () => (await api.contacts.get("kai")).title === "Cook", "the node has the edit");
});

test("an import that ends leaves the focus in the search", async (t) => {
  const page = await open(t, "import");
  const buffer = Buffer.from("name,birthday\nYan,3/4/1975\n");
  await page.locator("input[type=file]").setInputFiles({ name: "crew.csv", mimeType: "text/csv", buffer });
  await page.getByText("choose day first or month first").waitFor();
  const slow = await delayResponse(page, "**/v1/contacts/import?*");
  await button(page, "Import 1 contact").dblclick();
  await slow.written;
  await page.getByRole("searchbox").fill("0");
  slow.respond();
  await button(page, "Undo: crew.csv").waitFor();
  await page.keyboard.type("20");
  assert.equal(await page.getByRole("searchbox").inputValue(), "020");
  assert.deepEqual(await namesOf("yan"), ["Yan"]);
});
