// The network goes away during the first visit, before the service worker has the files of the page.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { copiedKeys, startBrowser, visit } from "../browser.js";

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
let url = "";

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  url = cluster.nodes[0].url;
  await new Grapevine({ nodes: url }).contacts.put("eva", { name: "Eva Haas" });
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

/** Opens the contact. `slow` is a module whose first request gets no response yet. @param {string} slow */
async function visitSlowly(slow) {
  const { page, context } = await visit(browser, "about:blank");
  // A blocked service worker never becomes ready, as on a slow network.
  /** @type {import("playwright-core").Route[]} */
  const routes = [];
  await page.route(`**/lazy_views/contacts/${slow}.js`, (route) => (routes.push(route) > 1 ? route.continue() : undefined));
  await page.goto(`${url}/#/contacts/id/eva`);
  await page.getByText("Connected to").waitFor();
  await page.getByRole("option").waitFor();
  return { page, context, route: await until(() => routes[0], `${slow} is requested`) };
}

for (const slow of ["contact_details", "contact_form"]) {
  test(`a contact in the copy can be edited without a network, though ${slow} was slow`, async () => {
    const { page, context, route } = await visitSlowly(slow);
    assert.deepEqual(await copiedKeys(page), []);
    await route.continue();
    await until(async () => (await copiedKeys(page)).includes("eva"), "the browser has the contact");
    await context.setOffline(true);
    await page.getByRole("link", { name: "Edit" }).click();
    // A browser that closes may still send its edit. The same title again would be no edit.
    await page.getByLabel("Job title").fill(`Buyer of ${slow}`);
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("1 edit waits").waitFor();
    await context.close();
  });
}

test("a view that the network did not deliver says so, and opens when the network is back", async () => {
  const { page, context, route } = await visitSlowly("contact_details");
  await context.setOffline(true);
  await route.abort("internetdisconnected");
  await page.getByRole("alert").getByText("not loaded yet").waitFor();
  await context.setOffline(false);
  await page.getByRole("link", { name: "Edit" }).waitFor({ timeout: 30_000 });
  await context.close();
});

test("the page lists and searches on its node before the copy has loaded", async () => {
  const { page, context } = await visit(browser, "about:blank");
  await page.route("**/client/copy/**", () => {});
  await page.goto(url);
  await page.getByRole("option", { name: "Eva Haas" }).waitFor();
  await page.getByRole("searchbox").fill("nobody");
  await page.getByRole("option").waitFor({ state: "detached" });
  assert.equal(await page.getByRole("alert").count(), 0);
  await context.close();
});
