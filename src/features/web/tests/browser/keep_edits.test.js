// The page keeps what a person typed.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, ReverseProxy, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, extendFormTimeout, startBrowser, untilCached, visit } from "../browser.js";

/** @import { Page } from "../browser.js" */

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Grapevine} */
let grapevine;
let url = "";

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  url = cluster.nodes[0].url;
  grapevine = new Grapevine({ nodes: url });
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

const field = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByRole("textbox", { name, exact: true });
const click = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByRole("button", { name, exact: true }).click();
const find = async (/** @type {string} */ q) => (await grapevine.contacts.list({ q })).items[0];
const untilCopied = (/** @type {Page} */ page, /** @type {string} */ key) =>
  until(async () => (await copiedKeys(page)).includes(key), `the browser has ${key}`);

test("a form stays open with its text if a value is wrong, and leaving it asks first", async () => {
  const { page, context } = await visit(browser, `${url}/#/contacts/new`);
  await field(page, "Name").fill("Ida Holm");
  await field(page, "Note").fill("met at the fair");
  await field(page, "Birthday").fill("1990-25-04");
  await click(page, "Save");
  await page.getByRole("alert").getByText("The birthday is not a date").waitFor();
  await field(page, "Birthday").fill("1990-04-25");
  // Only the node knows this rule.
  await extendFormTimeout(page);
  await field(page, "Phone").fill("1".repeat(200));
  await click(page, "Save");
  await page.getByRole("alert").getByText("more than 128 characters").waitFor();
  await page.getByRole("option").filter({ hasText: "Ida Holm" }).waitFor();
  await field(page, "Phone").fill("+47 22 00 00 00");
  await page.getByRole("link", { name: "Cluster" }).click();
  await click(page, "Keep editing");
  await page.waitForURL(/contacts\/new$/);
  const dialog = page.waitForEvent("dialog");
  await page.evaluate(() => void setTimeout(() => location.reload()));
  assert.equal((await dialog).type(), "beforeunload");
  await click(page, "Save");
  await page.getByRole("article").getByText("met at the fair").waitFor();
  assert.equal((await until(() => find("ida"), "the node has the contact")).birthday, "1990-04-25");
  assert.equal(await page.getByText("not saved").count(), 0);

  await page.getByRole("link", { name: "Edit" }).click();
  await field(page, "Job title").fill("Buyer");
  await page.goBack();
  await click(page, "Discard");
  await page.getByRole("article").waitFor();
  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByRole("link", { name: "Cancel" }).click();
  await page.getByRole("article").waitFor();
  assert.equal((await find("ida")).title, null);
  await context.close();
});

test("the other forms ask too, and all keep their text if a colleague deletes what they show", async () => {
  await grapevine.contacts.put("cy", { name: "Cy Lund" });
  await grapevine.kv.put("motto", "old");
  await grapevine.maps.put("ship", { port: "Oslo" });
  const { page, context, errors } = await visit(browser, url);
  await extendFormTimeout(page);
  const forms = /** @type {const} */ ([
    ["contacts/id/cy/edit", "Note", "cy", () => grapevine.contacts.delete("cy")],
    ["keys/id/motto", "Value", "motto", () => grapevine.kv.delete("motto")],
    ["maps/id/ship", "port", "ship", () => grapevine.maps.delete("ship")],
  ]);
  for (const [route, name, key, remove] of forms) {
    await page.goto(`${url}/#/${route}`);
    await untilCopied(page, key);
    await field(page, name).fill("typed");
    const row = page.getByRole(key === "ship" ? "row" : "option", { selected: true });
    await remove();
    await row.waitFor({ state: "detached" });
    await page.getByRole("link", { name: "Cluster" }).click();
    await click(page, "Keep editing");
    assert.equal(await field(page, name).inputValue(), "typed");
    await click(page, "Save");
    if (key === "motto") await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
    // An edit does not bring back a deleted map. It is a conflict until somebody keeps it.
    if (key === "ship") await page.locator(".card", { hasText: "typed" }).getByRole("button", { name: "Keep this one" }).click();
    await row.waitFor();
    await until(
      async () => !(await page.locator("main button:is(:disabled, [aria-disabled=true])").count()),
      "the form is saved",
    );
  }
  assert.equal((await grapevine.contacts.get("cy")).note, "typed");
  assert.deepEqual(
    errors.filter((error) => !error.includes("404")),
    [],
  );
  await context.close();
});

/** Opens the page, and ends its network. */
async function goOffline() {
  const visited = await visit(browser, url, { serviceWorkers: "allow" });
  await untilCached(visited.page);
  await visited.context.setOffline(true);
  return visited;
}

/** @param {Page} page @param {string} name */
async function createContact(page, name, phone = "") {
  await page.goto(`${url}/#/contacts/new`);
  await field(page, "Name").fill(name);
  await field(page, "Note").fill(`about ${name}`);
  await field(page, "Phone").fill(phone);
  await click(page, "Save");
  await page.getByRole("article").waitFor();
}

test("a contact that was typed offline a year ago arrives by itself", async () => {
  const { page, context } = await goOffline();
  await page.clock.setFixedTime(Date.now() - 365 * 86_400_000);
  await createContact(page, "Uma Falk");
  await page.clock.setFixedTime(Date.now());
  await context.setOffline(false);
  assert.equal((await until(() => find("falk"), "the contact is stored")).note, "about Uma Falk");
  await context.close();
});

test("edits that were not applied are shown whole, and can be sent again, corrected or discarded", async () => {
  const { page, context, errors } = await goOffline();
  await createContact(page, "Al Berg");
  await createContact(page, "Bo Dahl", "1".repeat(200));
  await createContact(page, "Di Eng");
  // The first request is lost. In its repeat, two of the edits were first sent a month ago.
  const at = Date.now() - 31 * 86_400_000;
  let requests = 0;
  await page.route("**/v1/merge", (route) => {
    if (requests++ === 0) return route.abort();
    const body = route.request().postDataJSON();
    for (const edit of body.edits) if (edit.contact?.name !== "Bo Dahl") Object.assign(edit, { at, first_sent: at });
    return route.continue({ postData: body });
  });
  await context.setOffline(false);
  await page.locator(".nav").getByText("3 edits were not saved").waitFor();
  await page.unroute("**/v1/merge");
  await page.reload();
  await page.locator(".nav").getByText("3 edits were not saved").click();
  const card = (/** @type {string} */ name) => page.getByRole("listitem").filter({ hasText: `about ${name}` });
  await card("Al Berg").waitFor();
  assert.deepEqual(await barriers(page), []);
  await card("Al Berg").getByRole("button", { name: "Send again" }).click();
  await until(() => find("berg"), "the contact is stored");
  await card("Di Eng").getByRole("button", { name: "Discard" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
  await card("Bo Dahl").getByRole("link", { name: "Edit" }).click();
  await field(page, "Phone").fill("+47 22 00 00 01");
  await field(page, "Job title").fill("Cook");
  await click(page, "Save");
  const { note, title } = await until(() => find("dahl"), "the corrected contact is stored");
  assert.deepEqual([note, title, await find("eng")], ["about Bo Dahl", "Cook", undefined]);
  await page.getByText(/not saved/).waitFor({ state: "detached" });
  assert.deepEqual(
    errors.filter((error) => !error.includes("404")),
    [],
  );
  await context.close();
});

test("an offline edit leaves a colleague's street, the department and the family name alone", async () => {
  const lines = ["FN:Eva Hass", "N:Haas;Eva;;;", "ORG:Acme;Sales", "ADR;TYPE=work:;;Old 1\\nBack door;Oslo;;0150;"];
  await grapevine.contacts.import(`BEGIN:VCARD\nVERSION:3.0\n${lines.join("\n")}\nEND:VCARD\n`, { type: "text/vcard" });
  const { id, addresses } = await find("eva");
  const { page, context, errors } = await visit(browser, `${url}/#/contacts/id/${id}`);
  await untilCopied(page, id);
  await context.setOffline(true);
  await page.getByText("Offline", { exact: true }).waitFor();
  await page.getByRole("link", { name: "Edit" }).click();
  assert.equal(await field(page, "Department").inputValue(), "Sales");
  assert.equal(await field(page, "Street").inputValue(), "Old 1\nBack door");
  const typed = { Name: "Eva Haas", Organization: "Acme AS", "Job title": "Buyer", "Postal code": "0151" };
  for (const [name, text] of Object.entries(typed)) await field(page, name).fill(text);
  assert.equal(await field(page, "Family name").inputValue(), "Haas");
  await click(page, "Save");
  await page.getByText("1 edit waits").waitFor();
  await grapevine.contacts.patch(id, /** @type {any} */ ({ addresses: { [addresses[0].id ?? ""]: { street: "New 2" } } }));
  await context.setOffline(false);
  await until(async () => (await grapevine.contacts.get(id)).title === "Buyer", "the edit is merged");
  const card = await (await grapevine.contacts.export({ q: "eva", format: "vcard3" })).text();
  for (const line of ["FN:Eva Haas", "N:Haas;Eva;;;", "ORG:Acme AS;Sales", "ADR;TYPE=work:;;New 2;Oslo;;0151;"])
    assert(card.split("\r\n").includes(line), `${line} in ${card}`);
  assert.equal((await grapevine.contacts.get(id)).conflicts, 0);
  assert.deepEqual(errors, []);
  await context.close();
});

test("an edit of an object in a map leaves a colleague's part of it alone", async () => {
  await grapevine.maps.put("window", { size: { width: 1, height: 1 } });
  const { page, context } = await visit(browser, `${url}/#/maps/id/window`);
  await field(page, "size").fill('{\n"width": 2, "height": 1}');
  await grapevine.maps.patch("window", { size: { height: 3 } });
  await click(page, "Save");
  await until(
    async () => /** @type {{ size: { width: number } }} */ (await grapevine.maps.get("window"))?.size.width === 2,
    "the edit is merged",
  );
  assert.deepEqual(await grapevine.maps.get("window"), { size: { width: 2, height: 3 } });
  await context.close();
});

test("behind a proxy that fails, the page shows its copy at once, and says that it is offline", async (t) => {
  await grapevine.contacts.put("fay", { name: "Fay Moe", note: "from the copy" });
  const proxy = await ReverseProxy.to(cluster.nodes[0].http);
  t.after(() => proxy.close());
  const { page, context } = await visit(browser, "about:blank", { serviceWorkers: "allow" });
  t.after(() => context.close());
  await context.route(`${url}/**`, (route) => route.abort());
  await page.goto(proxy.url);
  await page.getByText("Connected to").waitFor();
  await untilCached(page);
  await untilCopied(page, "fay");
  for (const state of /** @type {const} */ ([502, 401, 200, "silent"]))
    await t.test(`the proxy is ${state}`, async () => {
      await page.goto(`${proxy.url}/#/contacts`);
      await page.getByRole("article").waitFor({ state: "detached" });
      proxy.set(state);
      // The contact must be there before its request has ended, or has got an error.
      let hasTimedOut = false;
      page.on("requestfailed", (request) => (hasTimedOut ||= state === "silent" && request.url().endsWith("/contacts/fay")));
      await page.getByRole("option").filter({ hasText: "Fay Moe" }).click();
      await page.getByText("from the copy").waitFor();
      assert.equal(hasTimedOut, false);
      if (state !== "silent") await page.reload();
      await page.getByText("Offline", { exact: true }).waitFor({ timeout: 30_000 });
      await page.getByRole("option").filter({ hasText: "Fay Moe" }).waitFor();
      await page.getByRole("link", { name: "Edit" }).click();
      await field(page, "Nickname").fill(`Fay ${state}`);
      await click(page, "Save");
      await page.getByText("1 edit waits").waitFor();
      proxy.set("open");
      await until(async () => (await grapevine.contacts.get("fay")).nickname === `Fay ${state}`, "the edit arrives");
      await page.getByText("Connected to").waitFor();
    });
});
