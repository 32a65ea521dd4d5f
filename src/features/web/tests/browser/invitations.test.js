// The Cluster view invites leaves, and locks them out.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, visit } from "../browser.js";

test("an admin invites two shops, revokes the invitation, and locks out a live shop and a forgotten one", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url, peer }] = cluster.nodes;
  const admin = new Grapevine({ nodes: url });
  admin.token = (await admin.tokens.createFirst()).token;
  const { page, context, errors } = await visit(browser, `${url}/#/cluster`, { token: admin.token, width: 360 });
  await context.grantPermissions(["clipboard-read"]);
  const click = (/** @type {string} */ name, parent = page.locator("main")) => parent.getByRole("button", { name }).click();
  const dialog = page.getByRole("dialog");

  await click("Invite a node");
  await page.getByLabel("Number of machines").fill("3");
  await page.getByLabel("Its access token").selectOption("read");
  await page.getByLabel("Addresses of the hubs").fill(peer);
  await click("Create the invitation");
  await click("Copy the command");
  const command = await until(() => page.evaluate(() => navigator.clipboard.readText()), "the command is copied");
  const [, invitation] = /^grapevine serve --join (\S+)$/.exec(command) ?? assert.fail(command);
  assert.deepEqual(await barriers(page), []);
  assert(await page.locator("main").evaluate((main) => main.scrollWidth <= main.clientWidth));
  await click("Done");
  await page.getByText(invitation).waitFor({ state: "detached" });

  await cluster.join("shop1", invitation);
  const forgotten = await cluster.join("shop2", invitation);
  await page.getByText("2 of 3 joined").waitFor();
  await click("Revoke");
  await click("Revoke", dialog);
  await page.getByText("Used, expired or revoked: 1").click();

  const row = (/** @type {string} */ name) => page.getByRole("row", { name });
  for (const name of ["shop1", "shop2"]) await row(name).waitFor();
  await until(async () => (await admin.cluster.converged({ wait: 5 })).converged, "the hub has stored both members", 60);
  await forgotten.kill();
  await click("Lock out", row("shop1"));
  await click("Lock out", dialog);
  await page.getByText("Lock out any that you do not know: shop2").waitFor();
  await row("shop1").waitFor({ state: "detached" });

  await click("Forget", row("shop2"));
  await click("Forget", dialog);
  await row("shop2").waitFor({ state: "detached" });
  await click("Lock out a leaf");
  await page.getByLabel("Name of the leaf").fill("shop2");
  await click("Lock out");
  await click("Lock out", dialog);
  await page.getByText("shop2 (locked out)").waitFor();
  const [{ role, state, joined }] = (await admin.cluster.invitations()).items;
  assert.deepEqual([role, state, joined.map(({ revoked }) => revoked)], ["read", "revoked", [true, true]]);

  const scoped = await admin.cluster.invite({ kind: "leaf", read: ["catalog/"], write: ["shops/{name}/"] });
  await cluster.join("shop3", scoped.invitation);
  for (const line of ["reads catalog/", "writes shops/shop3/"]) await row("shop3").getByText(line).waitFor();
  assert.deepEqual(errors, []);
});
