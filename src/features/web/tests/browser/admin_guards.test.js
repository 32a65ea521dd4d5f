// An admin's views ask before a dangerous step, keep typed text, and show an error at its field.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, visit } from "../browser.js";
import { delayResponse } from "../delay.js";

test("an admin's views", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url }] = cluster.nodes;
  const api = new Grapevine({ nodes: url });
  const first = await api.tokens.createFirst();
  api.token = first.token;
  const { page, show } = await visit(browser, url, { token: api.token });
  const button = (/** @type {string} */ name) => page.getByRole("button", { name, exact: true });
  const field = (/** @type {string} */ name) => page.getByLabel(name, { exact: true });

  await t.test("a refusal names its field, and stands at it", async () => {
    /** @param {string} label @param {string} text @param {RegExp} message */
    const refuse = async (label, text, message) => {
      await field(label).fill(text);
      await field(label).press("Enter");
      await field(label).and(page.locator("[aria-invalid]:focus")).waitFor();
      assert.match(await page.locator(`#${await field(label).getAttribute("aria-describedby")}`).innerText(), message);
      await field(label).fill("");
    };
    await show("access");
    await page.getByRole("combobox", { name: "Limited to" }).selectOption("Maps");
    await refuse("Keys that begin with", "users/ann", /^“Keys that begin with”: .* also includes longer names/);
    assert.deepEqual(await barriers(page), []);
    await show("users");
    await refuse("User", first.id, /^“User”: a token without a limit/);
    await show("cluster");
    await button("Invite a node").click();
    await refuse("Addresses of the hubs", "ftp://hub1", /^“Addresses of the hubs” must be addresses such as/);
  });

  await t.test("a slow form writes once, and keeps the next text", async () => {
    for (const [view, label, submit, path, result] of [
      ["access", "Name", "Add", "**/v1/tokens", "Copy the token now"],
      ["users", "Prefix", "Set the quota", "**/quota", "a/"],
      ["users", "User", "Block", "**/block", "Unblock"],
    ]) {
      await show(view);
      const slow = await delayResponse(page, path);
      await field(label).fill("a/");
      await page.locator("form").getByRole("button", { name: submit }).dblclick();
      await slow.written;
      await field(label).fill("next");
      slow.respond();
      await page.getByText(result).first().waitFor();
      assert.equal(await field(label).inputValue(), "next");
    }
    assert.equal((await api.tokens.list()).items.length, 2);
  });

  await t.test("a transfer file is saved only for a chosen site", async () => {
    const { invitation } = await api.cluster.invite({ kind: "leaf", name: "shop" });
    await cluster.join("shop", invitation);
    await until(async () => (await api.cluster.invitations()).items[0].joined.length, "the leaf has joined");
    await show("transfer");
    const recipient = page.getByLabel("Who will read the file?");
    await recipient.waitFor();
    await button("Save a transfer file").click();
    await recipient.and(page.locator(":invalid:focus")).waitFor();
    for (const [label, name, note] of /** @type {const} */ ([
      ["Another main site (hub)", /^node-1-\d/, "Only your own sites can read it"],
      ["shop", /^node-1-for-shop-/, "Only shop can read it"],
    ])) {
      await recipient.selectOption({ label });
      const [file] = await Promise.all([page.waitForEvent("download"), button("Save a transfer file").click()]);
      assert.match(file.suggestedFilename(), name);
      await page.getByText(note).waitFor();
    }
  });

  await t.test("an old state of the cluster is not shown as the current one", async () => {
    await show("cluster");
    await page.route("**/v1/cluster", (route) => route.abort());
    await page.getByText("The current state is unknown").waitFor();
    await page.unrouteAll();
  });

  await t.test("revoking says if a token is one's own, or the last of an admin", async () => {
    await api.tokens.create({ name: "expired admin", role: "admin", expires_in: 1 });
    const spare = await api.tokens.create({ name: "spare", role: "admin" });
    /** @param {string} row */
    const askToRevoke = async (row) => {
      await page.getByRole("row", { name: row }).getByRole("button", { name: "Revoke" }).click();
      await button("Cancel").and(page.locator(":focus")).waitFor();
      const text = await page.getByRole("dialog").innerText();
      await page.keyboard.press("Enter");
      return [text.includes("you will be signed out"), text.includes("the last valid admin token")];
    };
    await until(
      () =>
        show("users")
          .then(() => show("access"))
          .then(() => page.getByText("expired", { exact: true }).count()),
      "it has expired",
    );
    assert.deepEqual(await askToRevoke("spare"), [false, false]);
    assert.deepEqual(await askToRevoke("yours"), [true, false]);
    await api.tokens.revoke(spare.id);
    assert.deepEqual(await askToRevoke("yours"), [true, true]);
    await api.tokens.create({ name: "for a day", role: "admin", expires_in: 86_400 });
    await page.getByRole("row", { name: "yours" }).getByRole("button", { name: "Revoke" }).click();
    await page.getByRole("dialog").getByText("All other admin tokens expire").waitFor();
    await button("Cancel").click();
    assert.equal((await api.tokens.own()).id, first.id);
  });
});
