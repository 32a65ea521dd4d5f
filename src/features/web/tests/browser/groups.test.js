// The list of a group, and its rename, in a cluster with a layout.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, visit } from "../browser.js";

/** More than a node writes at once. */
const MEMBERS = 520;

test("a group lists phone numbers, and is renamed with all its members", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(2), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url }] = cluster.nodes;
  const api = new Grapevine({ nodes: url });
  const card = (/** @type {number} */ n) =>
    `BEGIN:VCARD\nVERSION:3.0\nFN:Sailor ${n}\nTEL;TYPE=fax:+47 21 000 ${n}\nTEL:+47 22 000 ${n}\nCATEGORIES:Crew\nEND:VCARD\n`;
  const file = Array.from({ length: MEMBERS }, (_, n) => card(100 + n)).join("");
  await api.contacts.import(file, { type: "text/vcard", group: "" });
  await api.contacts.put("ada", { name: "Ada", groups: ["Office"] });
  await api.request("POST", "/v1/cluster/rebalance", { json: { replication_factor: 1 } });
  await until(async () => (await api.cluster.layout()).settled, "the partitions have moved", 60);

  const { page } = await visit(browser, `${url}/#/contacts/group/Crew`, { width: 360 });
  await page.getByRole("option", { name: "Sailor 100 +47 22 000 100" }).waitFor();
  await page.getByRole("link", { name: "Rename" }).click();
  const name = page.getByLabel("Name", { exact: true });
  await name.fill("Office");
  await name.press("Enter");
  await page.getByText("Another group has this name").waitFor();
  assert.deepEqual(await barriers(page), []);
  await name.fill("Deck / Bridge");
  await name.press("Enter");
  await page.locator(".group-head").getByText("Deck / Bridge").waitFor({ timeout: 30_000 });
  assert.deepEqual((await api.contacts.summary()).groups, [
    { name: "Deck / Bridge", contacts: MEMBERS },
    { name: "Office", contacts: 1 },
  ]);

  api.token = (await api.tokens.createFirst()).token;
  const { token } = await api.tokens.create({ name: "kiosk", role: "write", collection: "contacts", prefix: "a*" });
  const kiosk = new Grapevine({ nodes: url, token });
  await assert.rejects(kiosk.contacts.renameGroup("Office", "Mine"), { kind: "forbidden" });
  assert.deepEqual(await kiosk.request("GET", "/v1/conflicts/count"), { contacts: 0, maps: 0 });
});
