// The view of users and quotas.
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster } from "../../../../../clients/javascript/tests/cluster.js";
import { startSharing } from "../../../../../clients/javascript/tests/sharing.js";
import { barriers, startBrowser, visit } from "../browser.js";

test("an admin sets a quota, blocks a user and purges a prefix", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url }] = cluster.nodes;
  const admin = new Grapevine({ nodes: url });
  admin.token = (await admin.tokens.createFirst()).token;
  const { token } = await admin.tokens.create({ name: "Eve's phone", rights: [{ role: "write", prefix: "users/eve/" }] });
  const eve = new Grapevine({ nodes: url, token });
  await eve.kv.put("users/eve/note", "x".repeat(50_000));

  const { page, errors } = await visit(browser, `${url}/#/access`, { token: admin.token });
  await page.getByRole("link", { name: "Users and quotas" }).click();
  await page.getByLabel("Prefix", { exact: true }).fill("users/eve/");
  await page.getByLabel("Quota in MB").fill("2");
  await page.getByRole("button", { name: "Set the quota" }).click();
  const prefix = page.getByRole("row", { name: "users/eve/" });
  await prefix.getByText("2 MB").waitFor();

  const user = page.getByRole("row", { name: "Eve's phone" });
  await user.getByRole("button", { name: "Block" }).click();
  await user.getByRole("button", { name: "Unblock" }).waitFor();
  await assert.rejects(eve.kv.list(), { status: 401 });
  assert.deepEqual(await barriers(page), []);

  await prefix.getByRole("button", { name: "Purge" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Purge" }).click();
  await page.getByText("Deleted items: 1").waitFor();
  assert.deepEqual((await admin.kv.list()).items, []);
  assert.deepEqual(errors, []);
});

test("a purge names the shared folders, and asks again for them", async (t) => {
  const [site, browser] = await Promise.all([startSharing(), startBrowser()]);
  t.after(() => Promise.all([browser.close(), site.cluster.close()]));
  const admin = site.admin();
  await admin.maps.put("users/ann/boards/7", { members: { "sub:bob": "write" } });
  const { page } = await visit(browser, `${site.cluster.urls[0]}/#/access`, { token: admin.token });
  await page.getByRole("link", { name: "Users and quotas" }).click();
  const dialog = page.getByRole("dialog");
  for (const answer of ["Cancel", "Purge"]) {
    await page.getByRole("row", { name: "users/ann/" }).getByRole("button", { name: "Purge" }).click();
    await dialog.getByRole("button", { name: "Purge" }).click();
    await dialog.getByText("users/ann/boards/7/").waitFor();
    assert(await admin.maps.get("users/ann/boards/7"));
    await dialog.getByRole("button", { name: answer }).click();
  }
  await page.getByText("Deleted items: 1").waitFor();
});

test("a stranger's picture cannot read the admin's token, even in a tab of its own", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url }] = cluster.nodes;
  const admin = new Grapevine({ nodes: url });
  admin.token = (await admin.tokens.createFirst()).token;
  const script = "<script>document.documentElement.id = localStorage.token</script>";
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">${script}</svg>`;
  const type = "image/svg+xml";
  const file = `evil/~files/${randomUUID()}`;
  const sha256 = createHash("sha256").update(svg).digest("hex");
  for (const key of ["evil.svg", `${file}/000000`]) await admin.kv.put(key, svg, { type });
  await admin.maps.put("evil", { photo: { file, size: svg.length, type, sha256 } });
  await admin.contacts.put("evil", { name: "Eve" });
  await admin.contacts.setPhoto("evil", new Blob([svg], { type }));

  const { page, context, show } = await visit(browser, url, { token: admin.token });
  for (const view of ["keys/id/evil.svg", "maps/id/evil", "contacts/id/evil"]) {
    await show(view);
    const image = page.locator("main img").last();
    await image.evaluate((element) => /** @type {HTMLImageElement} */ (element).decode());
    const tab = await context.newPage();
    await tab.goto(String(await image.getAttribute("src")));
    assert.deepEqual(await tab.evaluate(() => [document.documentElement.id, origin]), ["", "null"], view);
    await tab.close();
  }
});
