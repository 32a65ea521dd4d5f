// The form of a map writes only what the person means, and has a way on after each refusal.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, extendFormTimeout, startBrowser, visit } from "../browser.js";

/** @typedef {import("../browser.js").Page} Page */

const cluster = await Cluster.start(1);
after(() => cluster.close());
const browser = await startBrowser();
after(() => browser.close());
const { url } = cluster.nodes[0];
const admin = new Grapevine({ nodes: [url] });
admin.token = (await admin.tokens.createFirst()).token;
const { maps, kv, schemas } = admin;

/** @param {import("node:test").TestContext} t @param {string} view @param {Parameters<typeof visit>[2]} [options] */
async function open(t, view, options) {
  const visitor = await visit(browser, `${url}/#/${view}`, { token: admin.token, ...options });
  t.after(() => visitor.context.close());
  await extendFormTimeout(visitor.page);
  visitor.page.setDefaultTimeout(20_000);
  return visitor;
}

const field = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByLabel(name, { exact: true });
const button = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByRole("button", { name, exact: true });
const alert = (/** @type {Page} */ page, /** @type {string} */ text) => page.getByRole("alert").getByText(text).first().waitFor();
const untilSaved = (/** @type {Page} */ page) => button(page, "Cancel").waitFor({ state: "detached" });

/** Types texts into fields, and presses Save. @param {Page} page @param {Record<string, string>} texts */
async function save(page, texts = {}) {
  for (const [name, text] of Object.entries(texts)) await field(page, name).fill(text);
  await button(page, "Save").click();
}

/** Delays the responses to some requests until `release`. @param {Page} page @param {string} method @param {RegExp} path */
async function delayResponses(page, method, path) {
  const [arrival, gate] = [Promise.withResolvers(), Promise.withResolvers()];
  const requests = /** @type {string[]} */ ([]);
  await page.route(path, async (route) => {
    if (route.request().method() !== method) return route.fallback();
    requests.push(route.request().url());
    const response = await route.fetch();
    arrival.resolve(undefined);
    await gate.promise;
    await route.fulfill({ response });
  });
  return { requests, arrived: arrival.promise, release: () => gate.resolve(undefined) };
}

/** Stores an edit of a map that somebody deletes at the same time. @param {string} key @param {object} patch */
async function editWhileDeleted(key, patch) {
  const [{ version }] = (await maps.list({ prefix: key })).items;
  await maps.delete(key);
  const edit = { id: crypto.randomUUID(), at: new Date().toISOString(), collection: "maps", op: "patch", creates: [] };
  await admin.request("POST", "/v1/merge", { json: { now: edit.at, edits: [{ ...edit, key, version, patch }] } });
}

test("a value keeps its type, and a map its lifetime", async (t) => {
  const fields = { release: "new", flag: "x", quote: "x", hours: 3, price: 2, tags: ["a"], log: "a\r\nb", zip: "5003" };
  await maps.put("types", fields, { ttl: "1h" });
  const expiry = async () => (await maps.list({ prefix: "types" })).items[0].expires_at;
  const expiresAt = await expiry();
  const { page, errors } = await open(t, "maps/id/types");
  await save(page, { release: "1.10", flag: "true", quote: '"Hi"', hours: "", price: "2.50", log: "a\nb\nc" });
  await untilSaved(page);
  const saved = { release: "1.10", flag: "true", quote: '"Hi"', price: 2.5, tags: ["a"], log: "a\r\nb\r\nc", zip: "5003" };
  assert.deepEqual(await maps.get("types"), saved);
  assert.equal(await field(page, "zip").inputValue(), "5003");

  for (const [name, text, message] of [
    ["price", "2,5", "price must be a number"],
    ["price", "1e999", "price must be a number"],
    ["price", "123456789012345678901", "price must be a number"],
    ["tags", '["a", "b"', "tags must be a list"],
  ]) {
    await save(page, { [name]: text });
    await alert(page, message);
    await button(page, "Cancel").click();
  }
  for (const [name, text] of Object.entries({ version: "1.10", code: "12e3", count: "12", digits: '"12"' })) {
    await save(page, { "New field": name, Value: text });
    await untilSaved(page);
  }
  assert.deepEqual(await maps.get("types"), { ...saved, version: "1.10", code: "12e3", count: 12, digits: "12" });
  assert.deepEqual([await expiry(), errors], [expiresAt, []]);

  await field(page, "flag").fill("late");
  await maps.expire("types", "1ms");
  await page.clock.setFixedTime(String(expiresAt));
  await save(page);
  await page.getByRole("dialog").getByText("This map has expired").waitFor();
});

test("a stored value that the person has not seen is replaced only after a question", async (t) => {
  await maps.put("pump", { title: "Pump", site: { floor: 1, room: 1 } });
  const { page, errors } = await open(t, "maps/new");
  await field(page, "Key").fill("pump");
  await page.keyboard.press("Enter");
  await alert(page, "A map with this key exists");
  await page.getByRole("link", { name: "Open that map" }).click();

  await save(page, { "New field": "title", Value: "Valve" });
  await page.getByRole("dialog").getByText("title: Pump").waitFor();
  await button(page, "Keep editing").click();
  await button(page, "Cancel").click();

  await field(page, "site").fill('{"floor": 2, "room": 1}');
  await maps.patch("pump", { site: { floor: 3, room: 3 } });
  await save(page);
  await page.getByRole("dialog").getByText("site › floor: 3").waitFor();
  assert.deepEqual(await maps.get("pump"), { title: "Pump", site: { floor: 3, room: 3 } });
  await button(page, "Replace").click();
  await untilSaved(page);
  assert.deepEqual(await maps.get("pump"), { title: "Pump", site: { floor: 2, room: 3 } });
  assert.deepEqual([(await maps.conflicts("pump")).items, errors], [[], []]);
});

test("a new map has the focus in its first field, and a late response keeps the typed text", async (t) => {
  const { page, errors } = await open(t, "maps/new");
  await field(page, "Key").fill("fresh");
  await page.keyboard.press("Enter");
  await field(page, "New field").and(page.locator(":focus")).waitFor();
  for (const key of ["2", "n", "d", "Tab", "o", "n", "e", "Enter"]) await page.keyboard.press(key);
  await field(page, "2nd").waitFor();
  await untilSaved(page);

  const merges = await delayResponses(page, "POST", /\/v1\/merge/);
  await field(page, "2nd").fill("two");
  await button(page, "Save").dblclick();
  await merges.arrived;
  await field(page, "2nd").fill("one");
  merges.release();
  await until(() => button(page, "Save").isEnabled(), "the save has ended");
  assert.deepEqual([await field(page, "2nd").inputValue(), merges.requests.length], ["one", 1]);
  await save(page);
  await untilSaved(page);
  assert.deepEqual([await maps.get("fresh"), (await maps.conflicts("fresh")).items], [{ "2nd": "one" }, []]);

  await page.goto(`${url}/#/maps/schema/late%2F`);
  const puts = await delayResponses(page, "PUT", /\/v1\/schemas/);
  await field(page, "Applies to keys that begin with (* is any one segment)").waitFor();
  await page.getByLabel("JSON Schema").fill('{"title": "one"}');
  await button(page, "Save").dblclick();
  await puts.arrived;
  await page.getByLabel("JSON Schema").fill('{"title": "two"}');
  puts.release();
  await page.getByText("Saved", { exact: true }).waitFor();
  await button(page, "Delete").waitFor();
  assert.deepEqual([await page.getByLabel("JSON Schema").inputValue(), puts.requests.length], ['{"title": "two"}', 1]);
  await button(page, "Save").click();
  await page.waitForURL(/#\/maps$/);
  assert.deepEqual([await schemas.get("late/"), errors], [{ title: "two" }, []]);
});

test("a photo is downloaded once, and its field is removed only by a save", async (t) => {
  const { page, errors } = await open(t, "maps");
  const bytes = await page.screenshot({ clip: { x: 0, y: 0, width: 50, height: 50 } });
  const file = `album/~files/${crypto.randomUUID()}`;
  const photo = { file, type: "image/png", size: bytes.length, sha256: createHash("sha256").update(bytes).digest("hex") };
  await kv.put(`${file}/000000`, new Uint8Array(bytes));
  const photos = Object.fromEntries(Array.from({ length: 100 }, (_, index) => [`p${index}`, photo]));
  await maps.put("album", { cover: photo, photos });
  let downloads = 0;
  page.on("request", (request) => request.url().includes("/v1/files/") && downloads++);
  await page.goto(`${url}/#/maps/id/album`);
  for (const files of [0, 1]) await page.locator(".files").nth(files).locator("img").first().waitFor();
  assert.equal(downloads, 1);

  await button(page, "Remove: photos").click();
  await button(page, "Undo").click();
  await button(page, "Remove: cover").click();
  await page.getByText("removed when you save").waitFor();
  assert.deepEqual([await maps.get("album"), await barriers(page)], [{ cover: photo, photos }, []]);
  await save(page);
  await untilSaved(page);
  assert.deepEqual(await maps.get("album"), { photos });

  await field(page, "cover").waitFor({ state: "detached" });
  await button(page, "Remove: photos").click();
  await save(page);
  await page.getByRole("dialog").getByText("Delete the map album?").waitFor();
  await button(page, "Keep editing").click();
  assert.deepEqual([await maps.get("album"), errors], [{ photos }, []]);
});

test("the edit of a deleted map with a schema is found under any prefix, and can be kept", async (t) => {
  await schemas.put("jobs/", { required: ["title"], properties: { title: { type: "string" }, hours: { type: "number" } } });
  for (const key of ["jobs/1", "jobs/2"]) await maps.put(key, { title: "Oil", hours: 1 });
  await editWhileDeleted("jobs/1", { hours: 5 });
  const { page, context } = await open(t, "maps/conflicts?prefix=other/");
  const keep = () => page.locator(".card", { hasText: "The other value" }).getByRole("button").click();
  await keep();
  await alert(page, "Complete the form");
  assert.equal(await field(page, "hours").inputValue(), "5");
  await save(page, { title: "Oil again" });
  await untilSaved(page);
  assert.deepEqual([await maps.get("jobs/1"), (await maps.conflicts()).items], [{ title: "Oil again", hours: 5 }, []]);

  // The device that has made the edit still knows the other fields.
  await page.goto(`${url}/#/maps/id/jobs%2F2`);
  await page.getByRole("heading", { name: "jobs/2" }).waitFor();
  await until(async () => (await copiedKeys(page)).includes("jobs/2"), "the map is copied");
  await field(page, "hours").fill("7");
  await context.setOffline(true);
  await save(page);
  await untilSaved(page);
  await maps.delete("jobs/2");
  await context.setOffline(false);
  await page.locator(".connection").getByText("not saved").waitFor();
  await page.reload();
  await keep();
  await alert(page, "Complete the form");
  await save(page);
  await untilSaved(page);
  assert.deepEqual([await maps.get("jobs/2"), (await maps.conflicts()).items], [{ title: "Oil", hours: 7 }, []]);
});

test("errors name their field in words, and an offline click is not in doubt", async (t) => {
  const parts = { type: "array", items: { properties: { size: { type: "integer" } } } };
  await schemas.put("kits/", { properties: { parts } });
  await maps.put("kits/1", { parts: [], stock: 1 });
  const { page, context } = await open(t, "maps/schema/kits%2F");
  for (const [text, message] of [
    ['{\n"type": "object",\n}', "This is not valid JSON. Check the commas, quotation marks and brackets near line 3."],
    ['{"properties": {"a": {"minLength": "x"}}}', "This schema is not valid: properties › a › minLength must be"],
  ]) {
    await page.getByLabel("JSON Schema").fill(text);
    await save(page);
    await alert(page, message);
  }
  await page.goto(`${url}/#/maps/id/kits%2F1`);
  await button(page, "Discard").click();
  await field(page, "stock").waitFor();
  await context.setOffline(true);
  await button(page, "Add").click();
  await alert(page, "nothing was sent");
  await context.setOffline(false);
  await save(page, { parts: '[{"size": "big"}]' });
  await alert(page, "parts › item 1 › size must be a whole number");

  const { page: other } = await open(t, "maps/id/kits%2F1", { locale: "vi" });
  await field(other, "parts").fill('[{"size": "big"}]');
  await other.keyboard.press("Enter");
  await alert(other, "parts › mục 1 › size phải là số nguyên");
});

test("a token for one key shows its map, and edits it", async (t) => {
  await maps.put("sign", { text: "Open" });
  const { token } = await admin.tokens.create({ name: "door", role: "write", collection: "maps", key: "sign" });
  const { page } = await open(t, "", { token: undefined });
  await page.getByLabel("Access token").fill(token);
  await page.keyboard.press("Enter");
  assert.equal(await field(page, "text").inputValue(), "Open");
  await save(page, { text: "Closed" });
  await untilSaved(page);
  assert.deepEqual([await maps.get("sign"), (await maps.conflicts("sign")).items], [{ text: "Closed" }, []]);
  assert.deepEqual([await page.getByRole("alert").count(), await barriers(page)], [0, []]);
});
