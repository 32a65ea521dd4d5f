// A person clears the data of the site while an application is open. Chromium then closes its databases in its own way.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { copiedKeys, startBrowser, visit } from "../browser.js";

test("a copy downloads again and saves after the browser has cleared its storage", async (t) => {
  const cluster = await Cluster.start(1);
  const browser = await startBrowser();
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const origin = cluster.nodes[0].url;
  const { page, context } = await visit(browser, "about:blank");
  await page.route(`${origin}/app`, (route) => route.fulfill({ contentType: "text/html", body: "<title>App</title>" }));
  await page.goto(`${origin}/app`);
  await page.evaluate(`(async () => {
    const { Grapevine, LocalCopy } = await import("/client.js");
    globalThis.client = new Grapevine({ nodes: location.origin });
    globalThis.copy = await LocalCopy.open(client, { name: "app", collections: ["maps"] });
    globalThis.notes = copy.collection("notes/");
    await notes.create("1", { text: "before" });
    await copy.sync();
  })()`);
  const devTools = await context.newCDPSession(page);
  await devTools.send("Storage.clearDataForOrigin", { origin, storageTypes: "indexeddb" });
  await until(() => page.evaluate("copy.state.clearedAt"), "the copy notices it");
  const texts = await page.evaluate(`(async () => {
    const { text } = await notes.get("1");
    await notes.create("2", { text: "after" });
    await copy.sync();
    return [text, (await client.maps.get("notes/2")).text];
  })()`);
  assert.deepEqual(texts, ["before", "after"]);
});

test("the page of a node saves after the browser has closed its connections and kept the data", async (t) => {
  const cluster = await Cluster.start(1);
  const browser = await startBrowser();
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const origin = cluster.nodes[0].url;
  const { contacts } = new Grapevine({ nodes: origin });
  await contacts.put("eva", { name: "Eva Haas" });
  const { page, context } = await visit(browser, "about:blank");
  await context.addInitScript(`{
    const { transaction } = IDBDatabase.prototype;
    globalThis.connections = new Set();
    IDBDatabase.prototype.transaction = function (...given) {
      connections.add(this);
      return transaction.apply(this, given);
    };
    navigator.storage.persist = async () => !(globalThis.wasAsked = true);
  }`);
  await page.goto(`${origin}/#/contacts/id/eva`);
  await until(async () => (await copiedKeys(page)).includes("eva"), "the browser has the contact");
  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Job title").fill("Buyer");
  await page.evaluate(`for (const connection of [...connections]) {
    connection.close();
    connection.dispatchEvent(new Event("close"));
  }`);
  await page.getByRole("button", { name: "Save" }).click();
  await until(async () => (await contacts.get("eva"))?.title === "Buyer", "the node has the edit");
  assert.equal(await page.evaluate("wasAsked"), true);
});
