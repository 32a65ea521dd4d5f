// The import on the page: the preview, its choices, and the undo. `SCREENSHOTS` names a folder for a picture of each step.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, visit } from "../browser.js";

/** @import { Page } from "../browser.js" */

/** @type {import("playwright-core").Browser} */
let browser;

before(async () => {
  browser = await startBrowser();
});
after(() => browser?.close());

const PHONE = { width: 375, height: 1_100 };

/** Defines a test with an empty node and a phone. @param {string} name @param {(page: Page, client: Grapevine, errors: string[]) => Promise<void>} act */
function importTest(name, act) {
  test(name, async (testContext) => {
    const cluster = await Cluster.start(1);
    testContext.after(() => cluster.close());
    const { url } = cluster.nodes[0];
    const { page, context, errors } = await visit(browser, `${url}/#/contacts/import`, PHONE);
    testContext.after(() => context.close());
    await act(page, new Grapevine({ nodes: url }), errors);
    assert.deepEqual(errors, []);
  });
}

/** @param {Page} page @param {Record<string, string | Buffer>} contents By file name. */
function choose(page, contents) {
  const files = Object.entries(contents).map(([name, content]) => ({ name, mimeType: "", buffer: Buffer.from(content) }));
  return page.locator("input[type=file]").setInputFiles(files);
}

/** Checks that the step is accessible and fits a desktop and a phone. @param {Page} page @param {string} step */
async function checkLayout(page, step) {
  const folder = process.env.SCREENSHOTS;
  for (const width of [1300, PHONE.width]) {
    await page.setViewportSize({ ...PHONE, width });
    if (folder) await page.screenshot({ path: `${folder}/import-${step}-${width}.png` });
    assert.deepEqual(await barriers(page), []);
    assert(await page.locator(".detail").evaluate((view) => view.scrollWidth <= view.clientWidth), `${step} fits ${width}`);
  }
}

/** @param {Page} page @param {string} name */
const button = (page, name) => page.getByRole("button", { name, exact: true });
/** @param {Page} page @param {string} name */
const list = (page, name) => page.getByRole("list", { name });
/** @param {Grapevine} client */
const names = async (client) => (await client.contacts.list()).items.map(({ name }) => name);
/** @param {string} name */
const card = (name) => `BEGIN:VCARD\nVERSION:3.0\nFN:${name}\nEND:VCARD`;

/** @param {Page} page @param {string} count */
async function submit(page, count) {
  await button(page, `Import ${count}`).click();
  await page.getByText("The import is complete").waitFor();
}

const CREW = "Name,Job Title,Phone\nAnna Berg,Purser,020 7946 0001\nBob Lind,Cook,020 7946 0002\nCy Dahl,Mate,020 7946 0003\n";

importTest("the preview writes nothing, and the import uses its charset and columns", async (page, client, errors) => {
  const rows =
    "Tripulante;Aparato;Email;Camarote\nJosé Muñoz;+34 600 000 001;jose@example.org;4\nMaría Peña;+34 600 000 002;;5\n;;;6\n";
  await choose(page, { "tripulación.csv": Buffer.from(rows, "latin1") });
  await page.getByText("The file has another character set").waitFor();
  await checkLayout(page, "charset");
  await page.getByLabel("Character set").selectOption("windows-1252");
  await page.getByText("Some columns were not recognized").waitFor();
  assert.match(errors.splice(0).join("\n"), /^.*status of 422.*$/, "the browser logs the one refusal");
  await page.getByText("guessed from their values: Tripulante, Aparato").waitFor();
  assert.equal(await page.getByLabel("Email", { exact: true }).inputValue(), "email");
  await page.getByLabel("Tripulante").selectOption({ label: "Name" });
  await page.getByLabel("Aparato").selectOption({ label: "Phone (Work)" });
  await list(page, "The first contacts").getByText("+34 600 000 002").waitFor();
  await page.getByText(/If letters look wrong.*José, Muñoz/).waitFor();
  await checkLayout(page, "preview");
  await page.getByLabel("Character set").selectOption("windows-1250");
  await page.getByLabel("Email", { exact: true }).selectOption({ label: "Do not import" });
  await list(page, "The first contacts").getByText("José Muńoz").waitFor();
  assert.deepEqual(await names(client), []);
  await submit(page, "2 contacts");
  await button(page, "Undo: tripulación.csv").waitFor();
  await page.getByText("2 contacts", { exact: true }).waitFor({ state: "attached" });
  await checkLayout(page, "done");
  const [{ name, phones, emails }] = (await client.contacts.list()).items;
  assert.deepEqual([name, phones[0].label, emails], ["José Muńoz", "work", []]);
});

importTest("a repeated import keeps edits and deletions, unless the person restores the file", async (page, client) => {
  await client.contacts.import(CREW, { type: "text/csv" });
  const [anna, bob] = (await client.contacts.list()).items;
  await client.contacts.patch(anna.id, { title: "Captain" });
  await client.contacts.delete(bob.id);
  await choose(page, { "crew.csv": CREW });
  assert(await button(page, "Nothing to import").isDisabled());
  assert.deepEqual(await list(page, "Skipped").getByRole("listitem").allInnerTexts(), ["Anna Berg", "Bob Lind"]);
  await checkLayout(page, "repeat");
  await page.getByLabel("Restore the file’s state").check();
  await submit(page, "2 contacts");
  assert.deepEqual(await names(client), ["Anna Berg", "Bob Lind", "Cy Dahl"]);
  assert.equal((await client.contacts.get(anna.id)).title, "Purser");
});

importTest("an undo after a reload lists later edits, and the file imports again", async (page, client) => {
  await choose(page, { "crew.csv": CREW });
  await page.getByLabel("Group for the new contacts").fill("Deck");
  await list(page, "The first contacts").getByText("Deck").first().waitFor();
  await submit(page, "3 contacts");
  await page.getByText("Group for the new contacts: Deck").waitFor();
  assert.deepEqual((await client.contacts.summary()).groups, [{ name: "Deck", contacts: 3 }]);
  await client.contacts.patch((await client.contacts.list()).items[0].id, { title: "Captain" });
  await page.reload();
  await button(page, "Undo: crew.csv").click();
  await button(page, "Undo the import").click();
  await list(page, "Kept").getByText("Anna Berg").waitFor();
  await list(page, "Recent imports").getByText("1 contact").waitFor();
  await checkLayout(page, "undone");
  assert.deepEqual(await names(client), ["Anna Berg"]);
  await list(page, "Kept").getByRole("link", { name: "Anna Berg" }).click();
  await page.getByRole("heading", { name: "Anna Berg" }).waitFor();
  await page.goBack();
  await list(page, "Kept").waitFor();
  await choose(page, { "crew.csv": CREW });
  await page.getByRole("button", { name: /^Import \d/ }).click();
  await page.getByText("The import is complete").waitFor();
  assert.deepEqual(await names(client), ["Anna Berg", "Bob Lind", "Cy Dahl"]);
});

importTest("several vCard files are one import, and other files follow in turn", async (page, client) => {
  await choose(page, { "a.vcf": card("Al"), "book.xlsx": "PK", "b.vcf": `\uFEFF${card("Bo")}`, "c.csv": "Ai,Số\nCy,1\n" });
  await submit(page, "2 contacts");
  await button(page, "Next file: book.xlsx").click();
  await page.getByRole("alert").getByText("save it as CSV").waitFor();
  await button(page, "Skip this file").click();
  await button(page, "Nothing to import").waitFor();
  await checkLayout(page, "unknown-columns");
  await page.getByLabel("Ai", { exact: true }).selectOption("name");
  await submit(page, "1 contact");
  assert.deepEqual(await names(client), ["Al", "Bo", "Cy"]);
  await choose(page, { "d.csv": "Courriel\ndi@example.org\n" });
  await button(page, "Nothing to import").waitFor();
  await button(page, "Continue without names").click();
  await submit(page, "1 contact");
});

importTest("an import without a connection says so, and can be repeated", async (page, client) => {
  await choose(page, { "crew.csv": CREW });
  await button(page, "Import 3 contacts").waitFor();
  /** @type {import("playwright-core").Route[]} */
  const routes = [];
  await page.route("**/v1/contacts/import?*", (route) => (routes.push(route) > 1 ? route.continue() : undefined));
  await button(page, "Import 3 contacts").click();
  assert.equal(await page.getByRole("progressbar").getAttribute("max"), "3");
  await (await until(() => routes[0], "the import is sent")).abort("internetdisconnected");
  await page.getByRole("alert").getByText("may be incomplete").waitFor();
  await checkLayout(page, "interrupted");
  await button(page, "Check again").click();
  await submit(page, "3 contacts");
  assert.equal((await names(client)).length, 3);
});
