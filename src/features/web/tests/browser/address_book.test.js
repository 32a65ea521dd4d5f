// The address book on the page: its list, one contact, and the tools.
import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, untilCached, visit } from "../browser.js";

/** @typedef {import("playwright-core").Page} Page */

const readQrCode = createRequire(import.meta.url)("jsqr");

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** The admin who uses the page, and somebody's phone. @type {Grapevine} */
let desk;
/** @type {Grapevine} */
let phone;
let url = "";

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  url = cluster.nodes[0].url;
  const first = new Grapevine({ nodes: url, token: (await new Grapevine({ nodes: url }).tokens.createFirst()).token });
  const signIn = async (/** @type {string} */ name, /** @type {string} */ role) =>
    new Grapevine({ nodes: url, token: (await first.tokens.create({ name, role })).token });
  [desk, phone] = [await signIn("Front desk", "admin"), await signIn("Bo's phone", "write")];
  const card = `BEGIN:VCARD\nVERSION:4.0\nX-GRAPEVINE-ID:ida\nPRODID:-//Apple Inc.//EN\nFN:Ida Holm\nORG:Acme;Sales\nTITLE:Buyer
TEL;TYPE=work:+47 22 00 00 00\nEMAIL;TYPE=work:ida@example.org\nitem1.ADR;TYPE=work:;;Kaigata 1;Tromsø;;;\nitem1.X-ABADR:no
BDAY:--0405\nCATEGORIES:Buyers\nEND:VCARD\n`;
  await desk.contacts.import(card, { type: "text/vcard", group: "" });
  await desk.contacts.put("bo", { name: "Bo Lind", birthday: "1990-01-01", phones: [{ number: "+47 22 00 00 00" }] });
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

/**
 * Defines a test in which the admin opens a view.
 * @param {string} name
 * @param {Parameters<typeof visit>[2] & { view?: string }} options
 * @param {(visitor: Awaited<ReturnType<typeof visit>>) => Promise<void>} act
 */
function pageTest(name, { view = "contacts", ...options }, act) {
  test(name, async () => {
    const visitor = await visit(browser, `${url}/#/${view}`, { token: desk.token, ...options });
    try {
      await act(visitor);
      assert.deepEqual(visitor.errors, []);
    } finally {
      await visitor.context.close();
    }
  });
}

/** Waits until exactly these names are in a list. @param {Page} page @param {string[]} names */
function untilListed(page, names, list = ".list") {
  const read = () => page.locator(`${list} .row-name`).allTextContents();
  return until(async () => (await read()).map((name) => name.trim()).join() === names.join(), `the list has ${names}`);
}

/** Keeps a view for ten frames after the address has changed, as a busy browser does. @param {Page} page */
async function delayNavigation(page) {
  await page.addInitScript(() =>
    addEventListener("hashchange", async (event) => {
      if (!event.isTrusted) return;
      event.stopImmediatePropagation();
      for (let frame = 0; frame < 10; frame++) await new Promise(requestAnimationFrame);
      dispatchEvent(new Event("hashchange"));
    }),
  );
  await page.reload();
}

/** Adds contacts whose ids are their names. @param {string[]} names @param {object} [fields] */
async function add(names, fields) {
  for (const name of names) await phone.contacts.put(name, { name, ...fields });
}

/** @param {Page} page @param {string} name */
const button = (page, name) => page.getByRole("button", { name, exact: true });

pageTest(
  "the list has a count and groups, and finds by town, title and department",
  { serviceWorkers: "allow" },
  async ({ page, context }) => {
    await page.getByText("2 contacts", { exact: true }).waitFor();
    await add(["Al"], { groups: ["Buyers"] });
    await page.getByRole("link", { name: "All contacts 3" }).waitFor();
    await page.getByRole("link", { name: "Buyers 2" }).click();
    await untilListed(page, ["Al", "Ida Holm"]);
    await page.getByRole("option", { name: "Ida Holm" }).click();
    await page.getByRole("heading", { name: "Ida Holm" }).waitFor();
    await page.locator(".group-head").getByText("Buyers").waitFor();
    await page.getByText("2 contacts", { exact: true }).waitFor();
    await page.getByRole("link", { name: "Show all" }).click();
    await untilCached(page);
    for (const isOffline of [false, true]) {
      await context.setOffline(isOffline);
      for (const words of ["tromso", "buyer holm", "sales"]) {
        await page.getByRole("searchbox").fill(words);
        await untilListed(page, ["Ida Holm"]);
        await page.getByRole("searchbox").fill("");
        await untilListed(page, ["Al", "Bo Lind", "Ida Holm"]);
      }
    }
    await page.reload();
    await page.getByRole("link", { name: "Buyers 2" }).waitFor();
    const importAll = (/** @type {string[]} */ names) => {
      const main = document.querySelector("script")?.src;
      return Promise.all(names.map((name) => import(new URL(`lazy_views/${name}`, main).href).then(() => {})));
    };
    const entries = await readdir(new URL("../../page/lazy_views/", import.meta.url), { recursive: true });
    const modules = entries.filter((name) => name.endsWith(".js"));
    await page.evaluate(importAll, [...modules, "../../client/copy/sync/index.js"]);
  },
);

pageTest(
  "a contact has icons, dates and its department, and no vCard names",
  { timezoneId: "America/Lima" },
  async ({ page, show }) => {
    await show("contacts/id/ida");
    const text = await page.getByRole("article").innerText();
    assert.match(text, /Buyer · Sales · Acme.*April 5/s);
    assert.doesNotMatch(text, /--04-05|PRODID|X-ABADR/);
    for (const name of ["Phone", "E-mail", "Address"]) assert(await page.locator(`dt[title="${name}"] svg`).isVisible(), name);
    await show("contacts/id/bo");
    await page.getByText("January 1, 1990").waitFor();
  },
);

pageTest("history and conflicts name the access token and the node", { view: "contacts/id/bo/history" }, async ({ page }) => {
  const { version } = await phone.contacts.get("bo");
  await desk.contacts.patch("bo", { title: "Mate" });
  const now = new Date().toISOString();
  const edit = { id: crypto.randomUUID(), at: now, version, collection: "contacts", key: "bo", op: "patch" };
  await phone.request("POST", "/v1/merge", { json: { now, edits: [{ ...edit, patch: { title: "Cook", note: "new" } }] } });
  await page.locator(".card", { hasText: "Cook" }).getByText("by Bo's phone on node-1").waitFor();
  await page.locator(".card", { hasText: "Mate" }).getByText("by Front desk on node-1").waitFor();
  for (const author of ["Bo's phone", "Front desk"]) await page.locator(".history").getByText(`by ${author} on node-1`).waitFor();
});

pageTest(
  "a transparent logo does not turn black, and shows in the list",
  { view: "contacts/id/Al", colorScheme: "dark" },
  async ({ page }) => {
    // Noise makes a PNG too large for a contact.
    for (const [hasNoise, type, corner] of /** @type {const} */ ([
      [false, "image/png", [0, 0, 0, 0]],
      [true, "image/jpeg", [255, 255, 255, 255]],
    ])) {
      const logo = await page.evaluate((hasNoise) => {
        const canvas = Object.assign(document.createElement("canvas"), { width: 480, height: 480 });
        const pixels = new ImageData(480, 400);
        for (const index of pixels.data.keys()) pixels.data[index] = hasNoise ? Math.random() * 256 : 128;
        canvas.getContext("2d")?.putImageData(pixels, 0, 80);
        return canvas.toDataURL().split(",")[1];
      }, hasNoise);
      await page
        .getByLabel("Choose a photo")
        .setInputFiles({ name: "logo.png", mimeType: "image/png", buffer: Buffer.from(logo, "base64") });
      await until(async () => Object((await desk.contacts.get("Al")).photo).media_type === type, `the photo is ${type}`);
      const image = page.getByRole("option", { name: "Al", exact: true }).locator("img");
      const readCorner = (/** @type {HTMLImageElement} */ image) => {
        const context = new OffscreenCanvas(1, 1).getContext("2d");
        context?.drawImage(image, 0, 0);
        return image.naturalWidth && `${context?.getImageData(0, 0, 1, 1).data} on ${getComputedStyle(image).backgroundColor}`;
      };
      await until(
        async () => (await image.evaluate(readCorner)) === `${corner} on rgb(255, 255, 255)`,
        `the corner is ${corner}`,
      );
    }
  },
);

pageTest("several contacts are grouped, exported, deleted and restored at once", {}, async ({ page, context }) => {
  const names = ["Sel1", "Sel2", "Sel3", "Sel4"];
  await add(names);
  await page.getByRole("searchbox").fill("sel");
  await untilListed(page, names);
  const members = async () => (await desk.contacts.list({ group: "Crew" })).items.map(({ name }) => name).join();
  await page.locator("[data-check]").first().click();
  await page.getByRole("option", { name: "Sel3" }).click({ modifiers: ["Shift"] });
  await page.keyboard.press("ArrowUp");
  await page.keyboard.press("Space");
  await page.getByText("2 selected").waitFor();
  assert.deepEqual(await barriers(page), []);
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Export").click()]);
  assert.deepEqual((await readFile(await download.path(), "utf8")).match(/(?<=^FN:)\w+/gm), ["Sel1", "Sel3"]);
  await button(page, "Change groups").click();
  await page.getByLabel("New group").fill("Crew");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Crew 2" }).waitFor();
  await until(async () => (await members()) === "Sel1,Sel3", "the node has the group");

  await button(page, "Select").click();
  await button(page, "Select all").click();
  await page.getByText("4 selected").waitFor();
  await phone.contacts.patch("Sel4", { note: "edited meanwhile" });
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("Deleted 3 contacts. Skipped 1 contact").waitFor();
  await untilListed(page, ["Sel4"]);
  await button(page, "Undo").click();
  await untilListed(page, names);

  await page.locator("[data-check]").first().click();
  await button(page, "Change groups").click();
  await button(page, "Remove: Crew").waitFor();
  await context.setOffline(true);
  await button(page, "Remove: Crew").click();
  await page.getByText("1 edit waits").waitFor();
  await context.setOffline(false);
  await until(async () => (await members()) === "Sel3", "the edit is merged");
  assert.equal((await desk.contacts.get("Sel1")).conflicts, 0);
});

pageTest(
  "colleagues are no duplicates, and a merge has a preview and an undo",
  { view: "contacts/duplicates" },
  async ({ page }) => {
    await delayNavigation(page);
    await page.getByText("No duplicates").waitFor();
    const phones = [{ number: "+47 22 00 00 00" }, { number: "+47 900 00 000" }];
    await phone.contacts.put("ida2", { name: "I. Holm", title: "Clerk", phones });
    await page.getByRole("link", { name: "Review and merge" }).click();
    await page.getByRole("region", { name: "After the merge" }).getByText("+47 900 00 000").waitFor();
    await page.getByRole("radio", { name: "I. Holm" }).check();
    await page.getByRole("region", { name: "Not kept" }).getByText("Buyer").waitFor();
    await page.getByRole("radio", { name: "Ida Holm" }).check();
    await page.getByRole("region", { name: "Not kept" }).getByText("Clerk").waitFor();
    assert.equal(await page.getByRole("radio").count(), 2);
    assert.deepEqual(await barriers(page), []);
    const numbers = async () =>
      (await desk.contacts.list({ q: "holm" })).items.map(({ id, phones }) => `${id} ${phones.length}`).sort();
    assert.deepEqual(await numbers(), ["ida 1", "ida2 2"]);
    await button(page, "Merge").click();
    await page.getByRole("article").getByText("+47 900 00 000").waitFor();
    assert.deepEqual(await numbers(), ["ida 2"]);
    await button(page, "Undo").click();
    await page.getByText("The merge was undone").waitFor();
    assert.deepEqual(await numbers(), ["ida 1", "ida2 2"]);
  },
);

pageTest(
  "the trash lists, searches, and restores one contact or all since a time",
  { timezoneId: "Asia/Tokyo" },
  async ({ page }) => {
    const names = ["Gone1", "Gone2", "Gone3"];
    await add(names, { groups: ["Wiped"] });
    for (const name of names) await phone.contacts.delete(name);
    await page.getByRole("link", { name: "Trash" }).click();
    await page.getByText("stay here for 30 days").waitFor();
    await untilListed(page, names.toReversed(), ".trash");
    await page.getByText("by Bo's phone on node-1").first().waitFor();
    assert.deepEqual(await barriers(page), []);
    await page.getByLabel("Search the trash").fill("gone2");
    await untilListed(page, ["Gone2"], ".trash");
    await button(page, "Restore: Gone2").click();
    await page.getByRole("link", { name: "Wiped 1" }).waitFor();
    await page.getByLabel("Search the trash").fill("");
    // Tokyo is 9 hours ahead: the first time is in an hour, and the second an hour ago.
    for (const [hours, count] of [
      [10, 0],
      [8, 2],
    ]) {
      await page.getByLabel("Everything deleted since").fill(new Date(Date.now() + hours * 3_600_000).toISOString().slice(0, 16));
      await button(page, "Restore all").click();
      await page.getByRole("dialog").getByRole("button", { name: "Restore all" }).click();
      await page.locator(".told").getByText(`Restored ${count} contacts`).waitFor();
    }
    await page.getByText("The trash is empty").waitFor();
    await page.getByRole("link", { name: "Wiped 3" }).waitFor();
  },
);

pageTest("the QR code gives a phone settings that work", {}, async ({ page }) => {
  await page.getByRole("link", { name: "Connect a phone" }).click();
  await page.getByText("Only this computer can reach this address").waitFor();
  await page.getByLabel("Name of the device").fill("Ida's phone");
  await button(page, "Create a token").click();
  const readPixels = (/** @type {HTMLCanvasElement} */ canvas) => {
    const context = /** @type {OffscreenCanvasRenderingContext2D} */ (new OffscreenCanvas(250, 250).getContext("2d"));
    context.imageSmoothingEnabled = false;
    context.drawImage(canvas, 0, 0, 250, 250);
    return context.getImageData(0, 0, 250, 250).data.join();
  };
  const scan = async () => (await page.getByRole("img", { name: "QR code" }).evaluate(readPixels)).split(",").map(Number);
  const { data: address } = await until(
    async () => readQrCode(Uint8ClampedArray.from(await scan()), 250, 250),
    "the code is read",
  );
  assert.deepEqual(await barriers(page), []);
  const device = await visit(browser, address, { width: 375 });
  await device.page.getByText("Password").waitFor();
  const [server, user, password] = await device.page.locator(".account code").allTextContents();
  assert(!device.page.url().includes(password));
  assert.deepEqual([...(await barriers(device.page)), ...device.errors], []);
  await device.context.close();
  const headers = { Authorization: `Basic ${btoa(`${user}:${password}`)}`, Depth: "1" };
  assert.match(await (await fetch(server, { method: "PROPFIND", headers })).text(), /\/dav\/contacts\//);
  const { name, role, collection } = await new Grapevine({ nodes: url, token: password }).tokens.own();
  assert.deepEqual([name, role, collection], ["Ida's phone", "write", "contacts"]);
});

pageTest(
  "at 375 pixels, the connection, rejected edits and signing out are in words",
  { width: 375 },
  async ({ page, context, errors, show }) => {
    const assertReadable = async (/** @type {string | RegExp} */ text) => {
      const element = page.locator(".device").getByText(text);
      await element.waitFor();
      const isOnTop = await element.evaluate((element) => {
        const { x, y, width, height } = element.getBoundingClientRect();
        return (
          width > 30 && x + width <= innerWidth && element.contains(document.elementFromPoint(x + width / 2, y + height / 2))
        );
      });
      assert(isOnTop, String(text));
    };
    await assertReadable("Connected to node-1");
    await page.getByRole("link", { name: "Groups and tools" }).click();
    await page.getByRole("link", { name: "Buyers 2" }).click();
    await untilListed(page, ["Al", "Ida Holm"]);
    for (const view of ["menu", "merge/ida/bo", "connect", "trash", "id/bo/edit"]) {
      await show(`contacts/${view}`);
      assert(await page.locator(".detail").evaluate((detail) => detail.scrollWidth <= 375), view);
    }
    await page.getByLabel("Nickname").fill("a control character: \u007f");
    await context.setOffline(true);
    await button(page, "Save").click();
    await assertReadable("Offline");
    await assertReadable("1 edit waits");
    await context.setOffline(false);
    await assertReadable(/1 edit (?!waits)/);
    await assertReadable("Sign out");
    assert.equal(errors.join(), "");
    await button(page, "Sign out").click();
    await page.getByRole("dialog").getByRole("button", { name: "Sign out" }).click();
    await page.getByLabel("Access token").waitFor();
    // A request that was about to start gets 401.
    await context.close();
    errors.splice(0, Infinity, ...errors.filter((error) => !error.includes("401")));
  },
);
