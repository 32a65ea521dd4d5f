// Each button that writes has one effect, however impatiently a person clicks it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { extendFormTimeout, startBrowser, visit } from "../browser.js";

/** @import { Locator, Page, Request } from "playwright-core" */

/** Requests with a body that only read. */
const PREVIEW = /dry_run=true|\/preview|\/check\b/;

/** Returns the number of writes in a request. A backup counts too, because it is much work. @param {Request} request */
function countWrites(request) {
  const { pathname } = new URL(request.url());
  if (pathname === "/v1/merge") return request.postDataJSON().edits.length;
  return Number(pathname === "/v1/backup" || (request.method() !== "GET" && !PREVIEW.test(request.url())));
}

/** Makes the node of a page slow, and clicks its buttons. */
class ImpatientPerson {
  /** @type {string[]} */
  writes = [];
  #gate = Promise.resolve();

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
  }

  async start() {
    await this.page.route("**/v1/**", async (route) => {
      const request = route.request();
      const count = countWrites(request);
      this.writes.push(...Array(count).fill(`${request.method()} ${request.url()}`));
      if (count) await this.#gate;
      await route.continue();
    });
  }

  /** Double-clicks, and returns a function for one more click of the same series. @param {Locator} button */
  async doubleClick(button) {
    await button.dblclick();
    return async () => {
      await this.page.mouse.down({ clickCount: 3 });
      await this.page.mouse.up({ clickCount: 3 });
    };
  }

  /**
   * Double-clicks a button, and the one that confirms its question. While the node has not responded, clicks the button again.
   * A last click of the series lands after the response, on whatever is there then.
   * @param {Locator} button
   * @param {Locator | (() => Promise<unknown>)} result Appears, or becomes true, after the response.
   * @param {{ confirm?: string }} [options]
   */
  async write(button, result, { confirm } = {}) {
    const dialog = this.page.getByRole("dialog");
    const { promise, resolve: respond } = /** @type {PromiseWithResolvers<void>} */ (Promise.withResolvers());
    this.#gate = promise;
    const element = (await button.elementHandle()) ?? assert.fail("no button");
    const repeats = (await button.getAttribute("data-repeats")) !== null;
    try {
      let clickAgain = await this.doubleClick(button);
      if (confirm) clickAgain = await this.doubleClick(dialog.getByRole("button", { name: confirm }));
      await until(() => this.writes.length > 0, "the page writes");
      await element.evaluate((button) => button.isConnected && /** @type {HTMLElement} */ (button).click());
      await this.#nextFrame();
      assert.equal(await dialog.count(), 0, "the page asks again");
      respond();
      await (typeof result === "function" ? until(result, "the write has its effect") : result.waitFor());
      await until(
        () => element.evaluate((button) => !button.isConnected || !button.matches(":disabled, [aria-disabled=true]")),
        "the action ends",
      );
      // The plus of a counter counts each click that comes after the response.
      if (!repeats) await clickAgain();
      await this.#nextFrame();
      assert.equal(await dialog.count(), 0, "a late click has pressed another button");
      assert.equal(this.writes.length, 1, this.writes.join("\n"));
    } finally {
      respond();
      this.writes.length = 0;
    }
  }

  #nextFrame() {
    return this.page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  }
}

test("every button that writes has one effect after a double click on a slow node", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url, peer }] = cluster.nodes;
  const api = new Grapevine({ nodes: url });
  const { page, context, show } = await visit(browser, url);
  const person = new ImpatientPerson(page);
  await person.start();
  await extendFormTimeout(page);
  const write = person.write.bind(person);
  const button = (/** @type {string | RegExp} */ name, parent = page.locator("main")) =>
    parent.getByRole("button", { name, exact: true });
  const text = (/** @type {string | RegExp} */ text) => page.getByText(text).first();
  const field = (/** @type {string} */ label) => page.getByLabel(label, { exact: true });
  const isGone = (/** @type {Locator} */ locator) => async () => (await locator.count()) === 0;
  const toastUndo = button("Undo", page.locator(".told"));
  let hasFailed = false;
  /** The parts share a page, so they end after a failure. @param {string} name @param {() => Promise<unknown>} steps */
  const part = (name, steps) =>
    t.test(name, { skip: hasFailed }, async () => {
      hasFailed = true;
      await steps();
      hasFailed = false;
    });
  /** Writes a value that loses against the stored one. @param {string} collection @param {string} key @param {object} patch */
  const addConflict = (collection, key, patch) => {
    const edit = {
      id: crypto.randomUUID(),
      at: new Date(Date.now() - 3_600_000).toISOString(),
      collection,
      key,
      op: "patch",
      patch,
    };
    return api.request("POST", "/v1/merge", { json: { now: new Date().toISOString(), edits: [edit] } });
  };

  await part("counters and keys", async () => {
    await show("counters/id/visits");
    const value = (/** @type {string} */ number) => page.locator(".big-value").getByText(number, { exact: true });
    await write(button("Subtract"), value("-1"));
    await write(button("Set to 0"), value("0"), { confirm: "Set to 0" });
    await write(button("Add"), value("1"));
    await write(button("Delete"), text("No counter selected"), { confirm: "Delete" });
    await show("keys/new");
    await field("Key").fill("stock");
    await page.getByLabel("Value").fill("7");
    await write(button("Save"), value("7"));
    await write(button("Add"), value("8"));
    await page.getByLabel("Value").fill("20");
    await write(button("Save"), value("20"));
    await write(button("Delete"), text("No key selected"), { confirm: "Delete" });
  });

  await part("sets and topics", async () => {
    await api.sets.add("crew", "bo", "cy");
    await show("sets/id/crew");
    await field("New member").fill("ada");
    await write(button("Add"), text("3 members"));
    await write(button("Remove: ada"), text("2 members"));
    await write(toastUndo, text("3 members"));
    await write(button("Delete"), text("No set selected"), { confirm: "Delete" });
    await api.topics.post("news", { author: "bo", body: "first" });
    await show("topics/id/news");
    await field("Your name").fill("ada");
    await field("Message").fill("second");
    await write(button("Send"), page.getByRole("log").getByText("second"));
    await write(button("Delete", page.locator(".message", { hasText: "first" })), isGone(text("first")), { confirm: "Delete" });
    await write(button("Delete topic"), text("No topic selected"), { confirm: "Delete" });
  });

  await part("a contact, its history and the trash", async () => {
    await show("contacts/new");
    await field("Name").fill("Ada");
    const heading = page.getByRole("heading", { name: "Ada" });
    await write(button("Save"), heading);
    const [{ id }] = (await api.contacts.list()).items;
    await show(`contacts/id/${id}/edit`);
    await field("Job title").fill("Countess");
    await write(button("Save"), page.getByRole("article").getByText("Countess"));
    await show(`contacts/id/${id}/history`);
    await write(button("Undo this change"), text("was undone"));
    assert.equal((await api.contacts.get(id)).title, null);
    await write(button("Redo the change"), text("The change is back"));
    await api.contacts.patch(id, { nickname: "Enchantress" });
    await addConflict("contacts", id, { nickname: "Lady" });
    await api.contacts.setPhoto(id, new Blob(['<svg xmlns="http://www.w3.org/2000/svg"/>'], { type: "image/svg+xml" }));
    await show(`contacts/id/${id}`);
    await write(button("Keep this one").last(), isGone(button("Keep this one")));
    await write(button("Remove the photo"), isGone(button("Remove the photo")), { confirm: "Remove" });
    await write(button("Delete"), toastUndo, { confirm: "Delete" });
    await write(toastUndo, heading);
    await api.contacts.delete(id);
    await write(button("Bring it back"), heading);
    await api.contacts.delete(id);
    await show("contacts/trash");
    await write(button("Restore: Ada"), text("Restored Ada"));
    await api.contacts.delete(id);
    await button("Restore: Ada").waitFor();
    await write(button("Restore all"), text("Restored 1 contact"), { confirm: "Restore all" });
  });

  await part("merges, groups and selections", async () => {
    for (const id of ["bo", "bo-2"]) await api.contacts.put(id, { name: "Bo", groups: id === "bo" ? ["Crew"] : [] });
    await show("contacts/merge/bo/bo-2");
    await write(button("Merge"), text("Merged into Bo"));
    await write(toastUndo, text("The merge was undone"));
    await show("contacts/rename/Crew");
    await field("Name").fill("Staff");
    await write(button("Rename"), text("The group was renamed"));
    await show("contacts");
    const select = () =>
      page
        .getByRole("option", { name: "Bo" })
        .last()
        .click({ modifiers: ["Control"] });
    await select();
    await button("Change groups").click();
    await field("New group").fill("Deck");
    await write(button("Add", page.getByRole("dialog")), text("Added 1 contact to Deck"));
    await show("contacts/group/Deck");
    await until(async () => (await page.getByRole("option").count()) === 1, "the list has the group");
    await select();
    await write(button("Delete"), text("Deleted 1 contact"), { confirm: "Delete" });
    await write(toastUndo, page.getByRole("option", { name: "Bo" }));
  });

  await part("an import", async () => {
    await show("contacts/import");
    const buffer = Buffer.from("BEGIN:VCARD\nVERSION:3.0\nFN:Joan Clarke\nEND:VCARD\n");
    await page.locator("main input[type=file]").setInputFiles({ name: "joan.vcf", mimeType: "text/vcard", buffer });
    await write(button("Import 1 contact"), text("The import is complete"));
    await write(button("Undo: joan.vcf"), page.getByRole("status").getByText("1 moved to the trash"), { confirm: "Undo" });
  });

  await part("maps and schemas", async () => {
    await api.maps.put("ships/1", { crew: 12, name: "Aurora", port: "Bergen" });
    await addConflict("maps", "ships/1", { name: "Borealis" });
    await show("maps/id/ships%2F1");
    const shows = (/** @type {string} */ label, /** @type {string} */ value) => async () =>
      (await field(label).inputValue()) === value;
    await write(button("Keep this one").last(), shows("name", "Borealis"));
    await write(button("Add"), shows("crew", "13"));
    await write(button("Subtract"), shows("crew", "12"));
    await field("port").fill("Oslo");
    await write(button("Save"), button("Remove: port"));
    await button("Remove: port").click();
    await write(button("Save"), isGone(field("port")));
    await write(button("Delete"), isGone(field("crew")), { confirm: "Delete" });
    await show("maps/schema/ships%2F");
    await page.getByLabel("JSON Schema").fill('{"type": "object"}');
    await write(button("Save"), isGone(page.getByLabel("JSON Schema")));
    await show("maps/schema/ships%2F");
    await write(button("Delete"), isGone(page.getByLabel("JSON Schema")), { confirm: "Delete" });
  });

  await part("an edit that a node has refused", async () => {
    await api.schemas.put("boats/", { properties: { name: { type: "string", maxLength: 3 } } });
    await api.maps.put("boats/1", { name: "Ida" });
    await show("maps/id/boats%2F1");
    await field("name").fill("Ida of Bergen");
    await write(button("Save"), text("1 edit was not saved"));
    await api.schemas.delete("boats/");
    await show("offline");
    await write(button("Send again"), text("Nothing waits"));
  });

  await part("tokens, users and quotas", async () => {
    await show("access");
    await write(button("Create the first token"), page.locator(".secret code"));
    api.token = String(await page.locator(".secret code").textContent());
    await field("Name").fill("till");
    const row = (/** @type {string} */ name) => page.getByRole("row", { name });
    await write(button("Add"), row("till"));
    await write(button("Revoke", row("till")), isGone(row("till")), { confirm: "Revoke" });
    await show("contacts/connect");
    await field("Name of the device").fill("phone");
    await write(button("Create a token"), text("It is not shown again"));
    const { token } = await api.tokens.create({ name: "Eve’s phone", rights: [{ role: "write", prefix: "users/eve/" }] });
    await new Grapevine({ nodes: url, token }).kv.put("users/eve/note", "x".repeat(50_000));
    await show("users");
    await field("Prefix").fill("users/eve/");
    await field("Quota in MB").fill("2");
    await write(button("Set the quota"), row("users/eve/").getByText("2 MB"));
    await write(button("Block", row("Eve’s phone")), button("Unblock", row("Eve’s phone")));
    await write(button("Unblock", row("Eve’s phone")), button("Block", row("Eve’s phone")));
    await field("User").fill("mallory");
    await write(button("Block", page.locator("form")), row("mallory"));
    await write(button("Purge", row("users/eve/")), text("Deleted items: 1"), { confirm: "Purge" });
  });

  await part("transfer files and backups", async () => {
    await show("transfer");
    await write(button("Download a backup"), text(/\.backup/));
    await write(button("Save a transfer file"), text(/\.bundle/));
  });

  await part("invitations and members", async () => {
    await show("cluster");
    await button("Invite a node").click();
    await page.getByLabel("Number of machines").fill("3");
    await page.getByLabel("Addresses of the hubs").fill(peer);
    await write(button("Create the invitation"), button("Copy the command"));
    const [, invitation] = /--join (\S+)/.exec(await text(/--join/).innerText()) ?? assert.fail("no command");
    await button("Done").click();
    const [, away] = [await cluster.join("shop1", invitation), await cluster.join("shop2", invitation)];
    await until(async () => (await api.cluster.converged({ wait: 5 })).converged, "the hub has stored both members", 60);
    await away.kill();
    await text("2 of 3 joined").waitFor();
    await write(button(/^Revoke/), text("Used, expired or revoked: 1"), { confirm: "Revoke" });
    const row = (/** @type {string} */ name) => page.getByRole("row", { name });
    await write(button(/^Lock out/, row("shop1")), isGone(row("shop1")), { confirm: "Lock out" });
    await write(button(/^Forget/, row("shop2")), isGone(row("shop2")), { confirm: "Forget" });
  });
  await context.close();
});
