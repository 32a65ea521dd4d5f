// Backups, and two sites that have only a USB stick between them.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, Link, Node, program } from "../../../../../clients/javascript/tests/cluster.js";
import { REFUSAL_PHRASES } from "../../page/texts/transfer.js";
import { barriers, startBrowser, visit } from "../browser.js";

/** @typedef {import("playwright-core").Page} Page */

/** Its directory has the secret that the sites share. @type {Cluster} */
let company;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Cluster[]} */
const sites = [];

before(async () => {
  [company, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
});
after(async () => {
  await browser?.close();
  await Promise.all(sites.map((site) => site.nodes[0]?.kill()));
  await company?.close();
});

/** Starts a node that cannot reach any other, and opens its page. @param {string} name @param {number} width @param {string[]} settings */
async function startSite(name, width, ...settings) {
  const site = new Cluster(company.directory);
  sites.push(site);
  const node = await site.add(name, "--advertise-peer", "127.0.0.1:1", ...settings);
  const visitor = await visit(browser, `${node.url}/#/transfer`, { width });
  await visitor.page.getByText(`Connected to ${name}`).waitFor();
  return { ...visitor, node, api: new Grapevine({ nodes: node.url }) };
}

/** @param {Page} page */
async function save(page, button = "Save a transfer file") {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: button }).click()]);
  await page.getByText(file.suggestedFilename()).waitFor();
  return { name: file.suggestedFilename(), buffer: await readFile(await file.path()) };
}

/** @param {Page} page @param {{ name: string, buffer: Buffer }} file @param {string | RegExp} result */
async function read(page, file, result) {
  const button = page.getByRole("button", { name: "Read a transfer file" });
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), button.click()]);
  await chooser.setFiles({ ...file, mimeType: "text/plain" });
  await page.getByText(result).waitFor();
}

test("two sites without a link get the same data, and see their conflicts", async () => {
  const office = await startSite("office", 1300);
  const ship = await startSite("ship", 360);
  await office.api.contacts.put("ada", { name: "Ada Byron", groups: ["Crew"] });
  await office.api.contacts.put("bo", { name: "Bo Lind" });
  const first = await save(office.page);
  assert.match(first.name, /^office-\d{4}-\d\d-\d\d-\d{4}\.bundle$/);
  await read(ship.page, first, "You now have the changes from office");

  await office.api.contacts.patch("ada", { title: "Cook" });
  await office.api.contacts.delete("bo");
  await ship.api.contacts.patch("ada", { title: "Purser" });
  await ship.api.contacts.put("cy", { name: "Cy Dahl" });
  await read(ship.page, first, "Nothing new");
  assert.equal((await ship.api.contacts.get("bo")).name, "Bo Lind");
  await read(office.page, await save(ship.page), "You now have the changes from ship");
  await office.page.getByText("Contacts: 1 new, 1 changed, 1 new conflict").waitFor();
  await read(ship.page, await save(office.page), "You now have the changes from office");
  const { items } = await ship.api.contacts.list();
  assert.deepEqual(
    items.map(({ id }) => id),
    ["ada", "cy"],
  );
  assert.deepEqual((await office.api.contacts.list()).items, items);

  for (const { page, errors, context } of [office, ship]) {
    const count = page.getByRole("link", { name: "Contacts Conflicts: 1" });
    await count.waitFor();
    assert.deepEqual(await barriers(page), []);
    await page.getByRole("link", { name: "Review the contacts" }).click();
    await page.getByRole("button", { name: "Keep this one" }).first().click();
    await count.waitFor({ state: "detached" });
    assert.deepEqual(errors, []);
    await context.close();
  }
});

test("a leaf joins by stick, without an admin token", async (t) => {
  const { api, node, context } = await startSite("port", 1300);
  await context.close();
  api.token = (await api.tokens.createFirst()).token;
  const { invitation } = await api.cluster.invite({ kind: "leaf", name: "yacht" });
  const data = join(company.directory, "yacht");
  const leaf = new Node("yacht", ["--data", data]);
  t.after(() => leaf.kill());
  await leaf.start(["--join", invitation, "--offline"]);
  const readToken = async () => (await readFile(join(data, "setup/token"), "utf8")).trim();
  const provisional = await readToken();
  const port = await visit(browser, `${node.url}/#/transfer`, { token: api.token });
  const yacht = await visit(browser, `${leaf.url}/#/transfer`, { token: provisional, width: 360 });
  t.after(() => Promise.all([port.context.close(), yacht.context.close()]));
  await yacht.page.getByText("Your main site makes the backups").waitFor();

  await read(port.page, await save(yacht.page), "You now have the changes from yacht");
  await port.page.getByLabel("Who will read the file?").waitFor();
  assert.deepEqual(await barriers(port.page), []);
  await api.contacts.put("ada", { name: "Ada Byron" });
  const reply = await save(port.page);
  assert.match(reply.name, /^port-for-yacht-/);
  // The import ends the provisional token.
  await read(yacht.page, reply, "This cluster needs an access token");
  const aboard = new Grapevine({ nodes: leaf.url, token: await readToken() });
  assert.equal((await aboard.contacts.get("ada")).name, "Ada Byron");
});

test("a refused file says what to do, and changes nothing", async (t) => {
  const { page, api, context } = await startSite("tanker", 360);
  const ferry = await startSite("ferry", 1300, "--cluster", "ferries");
  const stranger = await Cluster.start(1);
  t.after(() => Promise.all([stranger.close(), context.close(), ferry.context.close()]));
  const exported = async (/** @type {string} */ url) => {
    await new Grapevine({ nodes: url }).contacts.put("eve", { name: "Eve" });
    return Buffer.from(await (await fetch(`${url}/v1/bundle/export`, { method: "POST" })).arrayBuffer());
  };
  const good = await exported(company.nodes[0].url);
  const damaged = Buffer.from(good);
  damaged[good.length >> 1] ^= 1;
  const files = {
    "This is not a transfer file": Buffer.from("BEGIN:VCARD\nFN:Eve\nEND:VCARD\n"),
    "The file is incomplete": good.subarray(0, good.length >> 1),
    "The file is damaged": damaged,
    "The file is not encrypted": Buffer.from("GVBUNDLE and the rest"),
    "does not belong to your cluster": await exported(ferry.node.url),
    "a secret that this site does not have": await exported(stranger.nodes[0].url),
  };
  for (const [result, buffer] of Object.entries(files)) await read(page, { name: "stick.bundle", buffer }, result);
  assert.deepEqual((await api.contacts.list()).items, []);
});

test("the page knows the refusals by the words that a node uses", async () => {
  const files = [
    "store/bundle/format.rs",
    "admin/backups.rs",
    "admin/bundles.rs",
    "admin/leaf_bundles.rs",
    "data/request/rights.rs",
  ];
  const sources = await Promise.all(files.map((name) => readFile(new URL(`../../../../core/${name}`, import.meta.url), "utf8")));
  const code = sources.join("").replace(/\/\/.*/g, "");
  for (const phrase of Object.values(REFUSAL_PHRASES).flat()) assert(code.includes(phrase), phrase);
});

test("the file of an evicted site is refused with the steps that bring it back", async () => {
  const quay = await startSite("quay", 1300);
  const trawler = await startSite("trawler", 360);
  await read(trawler.page, await save(quay.page), /You now have|Nothing new/);
  await read(quay.page, await save(trawler.page), /You now have|Nothing new/);
  execFileSync(program, ["cluster", "forget", "trawler", "--yes", "--node", quay.node.url], { stdio: "pipe" });

  await quay.api.contacts.put("bo", { name: "Bo Lind" });
  await trawler.api.contacts.put("cy", { name: "Cy Dahl" });
  await read(quay.page, await save(trawler.page), "The other site was out of touch for too long");
  await read(trawler.page, await save(quay.page), "Contacts: 1 new");
  await read(quay.page, await save(trawler.page), "You now have the changes from trawler");
  assert.equal((await quay.api.contacts.get("cy")).name, "Cy Dahl");
});

test("a backup shows its progress, is saved only when it is complete, and restores", async (t) => {
  const { api, node, context } = await startSite("tug", 1300);
  await context.close();
  await api.contacts.put("ada", { name: "Ada Byron" });
  await fetch(`${node.url}/v1/kv/chart`, { method: "PUT", body: randomBytes(1_000_000) });
  api.token = (await api.tokens.createFirst()).token;
  const link = await Link.to(node.http, 500_000);
  // The first backup must not end before the test cuts the link.
  link.maxBytes = 900_000;
  t.after(() => link.close());
  const { page } = await visit(browser, `${link.url}/#/transfer`, { token: api.token, width: 360 });
  let downloads = 0;
  page.on("download", () => downloads++);
  await page.getByText("Connected to tug").waitFor();
  await page.getByRole("button", { name: "Download a backup" }).click();
  await page.getByText("kB so far").waitFor();
  link.set("partitioned");
  await page.getByText("nothing was saved").waitFor();
  link.maxBytes = Infinity;
  link.set("open");
  const backup = await save(page, "Download a backup");
  assert.equal(downloads, 1);
  await read(page, backup, "Nothing new");

  await node.kill();
  await writeFile(join(company.directory, backup.name), backup.buffer);
  execFileSync(program, ["restore", backup.name, "--data", "new-tug", "--secret-file", "secret"], {
    cwd: company.directory,
    stdio: "pipe",
  });
  const site = new Cluster(company.directory);
  sites.push(site);
  const restored = new Grapevine({ nodes: (await site.add("new-tug")).url, token: api.token });
  assert.equal((await restored.contacts.get("ada")).name, "Ada Byron");
});
