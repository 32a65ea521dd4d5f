// The page, as people use it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, later, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, extendFormTimeout, openNodesOnPurpose, startBrowser, untilCached, visit } from "../browser.js";

openNodesOnPurpose();

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Grapevine} */
let grapevine;
/** @type {string[]} */
let urls;

before(async () => {
  cluster = await Cluster.start(3);
  browser = await startBrowser();
  urls = cluster.nodes.map((node) => node.url);
  grapevine = new Grapevine({ nodes: urls });
  await fill(grapevine);
  await cluster.agreed();
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

/** Stores something for every view. @param {Grapevine} grapevine */
async function fill(grapevine) {
  const ada = {
    name: "Ada Lovelace",
    title: "Countess",
    phones: [{ id: "h", label: "home", number: "+44 20 7946 0000" }],
    groups: ["friends"],
  };
  await grapevine.contacts.put("ada", ada);
  await grapevine.contacts.put("ada-2", { name: "Ada Lovelace" });
  await grapevine.contacts.put("hoa", { name: "Nguyễn Thị Hoa", organization: "Clinic" });
  await grapevine.contacts.patch("ada", { nickname: "Enchantress" });
  const at = new Date(Date.now() - 3_600_000).toISOString();
  const edit = { id: crypto.randomUUID(), at, collection: "contacts", key: "ada", op: "patch", patch: { title: "Lady" } };
  await grapevine.request("POST", "/v1/merge", { json: { now: new Date().toISOString(), edits: [edit] }, repeatable: true });
  await grapevine.counters.increment("visits", 42);
  await grapevine.kv.put("greeting", "hello");
  await grapevine.kv.put("config", '{"port": 1}', { type: "application/json" });
  await grapevine.kv.put("stock", "40");
  await grapevine.maps.put("profile", { theme: "dark", size: 12, tags: ["a", "b"] });
  const patch = { theme: "light" };
  const earlier = [{ id: crypto.randomUUID(), at, collection: "maps", key: "profile", op: "patch", patch }];
  await grapevine.request("POST", "/v1/merge", { json: { now: new Date().toISOString(), edits: earlier }, repeatable: true });
  await grapevine.sets.add("online", "ada", "grace");
  await grapevine.topics.post("news", { author: "ada", body: "hello" });
}

/**
 * Waits until the browser has a copy of an entity; of a set, exactly one member.
 * @param {import("playwright-core").Page} page @param {string} collection @param {string} key
 */
function isCopied(page, collection, key) {
  const count = async (/** @type {string[]} */ [collection, key]) => {
    // The page paints before it opens its copy, and opening a missing database would create an empty one.
    if (!(await indexedDB.databases()).some(({ name }) => name === "grapevine")) return 0;
    const request = indexedDB.open("grapevine");
    await new Promise((resolve) => (request.onsuccess = resolve));
    const all = request.result
      .transaction("entities")
      .objectStore("entities")
      .count(IDBKeyRange.bound([collection, key], [collection, `${key}\uffff`]));
    await new Promise((resolve) => (all.onsuccess = resolve));
    request.result.close();
    return all.result;
  };
  return until(async () => (await page.evaluate(count, [collection, key])) === 1, `the browser has ${key}`);
}

/** Each view, and an element that it has only with its data. The view before it has none such. */
const VIEWS = {
  contacts: ".row-phone",
  "contacts/new": ".contact-form",
  "contacts/id/ada": ".contact .sides",
  "contacts/id/ada/edit": ".contact-form .chip",
  "contacts/id/ada/history": ".history .change",
  "contacts/duplicates": ".duplicates .person",
  "contacts/conflicts": ".book .sides",
  "maps/conflicts": ".maps .sides",
  "contacts/import": ".book .detail button.main",
  "counters/id/visits": ".big-value",
  "keys/id/config": ".detail textarea",
  maps: ".records .mark-conflict",
  "maps/id/profile": ".record-field",
  "maps/schema": ".maps form:not(.record) textarea",
  "sets/id/online": "ul.members li",
  "topics/id/news": ".message",
  cluster: "table.members",
  access: ".empty button.main",
  users: "form.card",
  offline: ".page-head select",
};
/** Each appearance has another width, at which everything must fit too. */
const APPEARANCES = /** @type {const} */ ([
  { width: 1300, other: 360, colorScheme: "light", locale: "en" },
  { width: 375, other: 800, colorScheme: "dark", locale: "vi" },
]);

for (const { other, ...appearance } of APPEARANCES) {
  test(`every view fits and has no barriers: ${Object.values(appearance).join(", ")}`, async () => {
    const { page, context, errors, show } = await visit(browser, urls[0], appearance);
    for (const [view, content] of Object.entries(VIEWS)) {
      await show(view);
      await page.locator(`main ${content}`).first().waitFor();
      assert.deepEqual(await barriers(page), [], view);
      for (const width of [other, appearance.width]) {
        await page.setViewportSize({ width, height: 800 });
        const needed = await page.evaluate(() => document.documentElement.scrollWidth);
        assert(needed <= width, `${view} is ${needed} pixels wide`);
      }
    }
    assert.deepEqual(errors, []);
    await context.close();
  });
}

test("the first load is below 80 kB and quick", async () => {
  const { page, context } = await visit(browser, "about:blank");
  // The first paint must not need these.
  await page.route("**/lazy_views/**", () => {});
  await page.goto(urls[0]);
  await page.getByText("Nguyễn Thị Hoa").waitFor();
  await until(() => page.evaluate(() => performance.getEntriesByName("first-contentful-paint").length), "the first paint");
  const { bytes, ms } = await page.evaluate(() => {
    const loaded = /** @type {PerformanceResourceTiming[]} */ (performance.getEntriesByType("resource"));
    const files = [...loaded.filter(({ name }) => name.includes("/web/")), ...performance.getEntriesByType("navigation")];
    const sizes = files.map((file) => /** @type {PerformanceResourceTiming} */ (file).encodedBodySize);
    return {
      bytes: sizes.reduce((sum, size) => sum + size),
      ms: performance.getEntriesByName("first-contentful-paint")[0].startTime,
    };
  });
  console.log(`# first load: ${bytes} bytes, first paint after ${Math.round(ms)} ms`);
  assert(bytes < 80_000, `${bytes} bytes`);
  await context.close();
});

test("the API page opens with the data API, and has the other operations apart", async () => {
  const { page, context, errors } = await visit(browser, `${urls[0]}/docs`);
  const { paths } = await (await fetch(`${urls[0]}/openapi.json`)).json();
  const operations = Object.values(paths).flatMap(Object.values);
  for (const section of ["data", "leases"]) {
    if (section !== "data") await page.locator(".topbar select").selectOption({ label: section });
    const { length } = operations.filter(({ tags }) => tags[0].startsWith(section));
    await until(async () => (await page.locator(".opblock").count()) === length, `the operations of ${section} are shown`);
  }
  assert.deepEqual(errors, []);
  await context.close();
});

test("a person adds, finds, edits, deletes and restores a contact with the keyboard", async () => {
  const { page, context, errors } = await visit(browser, urls[0]);
  await page.getByText("Nguyễn Thị Hoa").waitFor();
  await extendFormTimeout(page);
  await page.keyboard.press("n");
  await page.getByLabel("Name", { exact: true }).and(page.locator(":focus")).waitFor();
  await page.keyboard.type("Søren Kierkegaard");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "Søren Kierkegaard" }).waitFor();
  await page.keyboard.press("/");
  await page.keyboard.type("nguyen h");
  await page.getByRole("option").filter({ hasText: "Nguyễn Thị Hoa" }).waitFor();
  await until(async () => (await page.getByRole("option").count()) === 1, "only one contact matches");
  await page.getByRole("listbox").focus();
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Job title").fill("Doctor");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("article").getByText("Doctor").waitFor();
  const hoa = await grapevine.contacts.get("hoa");
  assert.deepEqual([hoa.title, hoa.organization, hoa.conflicts], ["Doctor", "Clinic", 0]);
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).press("Enter");
  await page.getByRole("button", { name: "Undo" }).click();
  await page.getByRole("heading", { name: "Nguyễn Thị Hoa" }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("a dropped file is imported, with a report", async () => {
  const { page, context, errors } = await visit(browser, urls[0]);
  await page.getByText("Nguyễn Thị Hoa").waitFor();
  const card = (/** @type {string} */ name) => `BEGIN:VCARD\nVERSION:3.0\nFN:${name}\nTEL:+44 20 7946 0999\nEND:VCARD\n`;
  const data = await page.evaluateHandle(
    (text) => {
      const transfer = new DataTransfer();
      transfer.items.add(new File([text], "friends.vcf"));
      return transfer;
    },
    `${card("Joan Clarke")}${card("Alan Turing")}BEGIN:VCARD\nFN:Nobody\n`,
  );
  await page.dispatchEvent("body", "dragover", { dataTransfer: data });
  await page.getByText("Drop the file").waitFor();
  // On a slow device, the preview ends before the page listens to it.
  await page.evaluate(() => {
    const start = setTimeout;
    const later = (/** @type {() => void} */ act, ms = 0) => start(act, ms + 300);
    Object.assign(globalThis, { setTimeout: later, requestAnimationFrame: later });
  });
  await page.dispatchEvent("body", "drop", { dataTransfer: data });
  await page.getByRole("button", { name: "Import 2 contacts" }).click();
  await page.getByText("The import is complete").waitFor();
  assert.match((await page.locator(".counts").textContent()) ?? "", /2 new.*1 not imported/s);
  await page.getByRole("option").filter({ hasText: "Alan Turing" }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("duplicates are merged, and a conflict is settled with one click", async () => {
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/contacts/duplicates`);
  await page.getByRole("group", { name: "Ada Lovelace" }).getByRole("link", { name: "Review and merge" }).click();
  await page.getByRole("button", { name: "Merge" }).click();
  await page.getByText("Merged into Ada Lovelace").waitFor();
  await page.goto(`${urls[0]}/#/contacts/conflicts`);
  await page.locator(".card", { hasText: "Lady" }).getByRole("button", { name: "Keep this one" }).click();
  await page.getByText("No conflicts").waitFor();
  assert.equal((await grapevine.contacts.get("ada")).title, "Lady");
  assert.deepEqual(errors, []);
  await context.close();
});

test("what one person does on one node shows on another node by itself", async () => {
  const [one, other] = await Promise.all([
    visit(browser, `${urls[0]}/#/counters`),
    visit(browser, `${urls[1]}/#/counters/id/visits`),
  ]);
  await one.page.getByRole("option").filter({ hasText: "42" }).waitFor();
  await other.page.getByRole("button", { name: "Add", exact: true }).click();
  await one.page.getByRole("option").filter({ hasText: "43" }).waitFor();
  await one.page.goto(`${urls[0]}/#/topics/id/news`);
  await other.page.goto(`${urls[1]}/#/topics/id/news`);
  await one.page.getByLabel("Your name").fill("grace");
  await one.page.getByLabel("Message").fill("<b>ahoy</b>");
  await one.page.keyboard.press("Enter");
  await other.page.getByText("<b>ahoy</b>").waitFor();
  assert.deepEqual([...one.errors, ...other.errors], []);
  await Promise.all([one.context.close(), other.context.close()]);
});

test("offline edits on both sides of one contact are merged, and the person sees what became of them", async () => {
  await grapevine.contacts.put("both", { name: "Grace Hopper" });
  const { page, context, errors } = await visit(browser, urls[0], { serviceWorkers: "allow" });
  await page.getByRole("option").filter({ hasText: "Grace Hopper" }).waitFor();
  await untilCached(page);
  await isCopied(page, "contacts", "both");
  await context.setOffline(true);
  await page.reload();
  await page.getByRole("option").filter({ hasText: "Grace Hopper" }).click();
  await page.getByText("Offline", { exact: true }).waitFor();
  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Job title").fill("Captain");
  await page.getByLabel("Nickname").fill("Amazing Grace");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("1 edit waits").waitFor();
  for (const [words, name] of [
    ["soren KIERK", "Søren Kierkegaard"],
    ["020 7946 0000", "Ada Lovelace"],
  ]) {
    await page.getByRole("searchbox").fill(words);
    await until(async () => {
      const rows = await page.getByRole("option").allTextContents();
      return rows.length === 1 && rows[0].includes(name);
    }, `${words} finds ${name}`);
  }
  await later();
  await grapevine.contacts.patch("both", { title: "Admiral", organization: "Navy" });
  // A second tab and a restart lose nothing.
  await page.close();
  const tab = await context.newPage();
  await tab.goto(`${urls[0]}/#/contacts/id/both`);
  await tab.getByText("Captain").first().waitFor();
  await context.setOffline(false);
  await tab.locator(".conflict").getByText("Captain").waitFor();
  await until(async () => {
    const { title, nickname, organization, conflicts } = await grapevine.contacts.get("both");
    return [title, nickname, organization, conflicts].join() === "Admiral,Amazing Grace,Navy,1";
  }, "both edits are merged");
  assert.deepEqual(errors, []);
  await context.close();
});

test("the next visit completes a copy of the page that was interrupted", async () => {
  const { page, context, errors } = await visit(browser, urls[0], { serviceWorkers: "allow" });
  await untilCached(page);
  // The next copy fails at one file, as on a full disk.
  const [worker] = context.serviceWorkers();
  await worker.evaluate(async () => {
    for (const name of await caches.keys()) await caches.delete(name);
    const { put } = Cache.prototype;
    Cache.prototype.put = async function (name, response) {
      if (!String(name).endsWith("/main.js")) return put.call(this, name, response);
      Cache.prototype.put = put;
      Object.assign(globalThis, { hasFailed: true });
      throw new Error("the disk is full");
    };
  });
  await page.reload();
  await until(() => worker.evaluate(() => "hasFailed" in globalThis), "the copy fails");
  await page.reload();
  await untilCached(page);
  await context.setOffline(true);
  await page.reload();
  await page.getByText("Offline", { exact: true }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("nothing that was stored can run", async () => {
  const attack = `"><img src=x onerror=alert(1)><script>alert(1)</script>`;
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"><script>alert(1)</script></svg>`;
  const texts = { name: attack, title: attack, organization: attack, nickname: attack, groups: [attack], note: attack };
  const urlsOfIt = [{ id: "u", label: attack, url: "javascript:alert(1)" }];
  await grapevine.contacts.put("evil", { ...texts, urls: urlsOfIt, phones: [{ id: "p", label: attack, number: attack }] });
  await grapevine.contacts.setPhoto("evil", new Blob([svg], { type: "image/svg+xml" }));
  await grapevine.contacts.patch("evil", { note: `${attack} again` });
  await grapevine.counters.increment(attack);
  await grapevine.kv.put("evil.html", `<script>alert(1)</script>`, { type: "text/html" });
  await grapevine.kv.put("evil.svg", svg, { type: "image/svg+xml" });
  await grapevine.kv.put(attack, attack, { type: "application/json" });
  await grapevine.maps.put(attack, { [attack]: attack });
  await grapevine.sets.add(attack, attack);
  await grapevine.topics.post("evil", { author: attack, body: attack });
  const { page, context, errors, show } = await visit(browser, urls[0]);
  const name = encodeURIComponent(attack);
  const views = [
    "contacts/id/evil",
    "contacts/id/evil/history",
    "contacts/id/evil/edit",
    `contacts/group/${name}`,
    `counters/id/${name}`,
  ];
  for (const view of [
    ...views,
    "keys/id/evil.html",
    "keys/id/evil.svg",
    `keys/id/${name}`,
    `maps/id/${name}`,
    `sets/id/${name}`,
    "topics/id/evil",
    `contacts/id/${name}`,
  ]) {
    await show(view);
    assert.equal(await page.locator("a[href^='javascript']").count(), 0, view);
  }
  // The addresses themselves, as somebody may open them.
  for (const path of ["/v1/kv/evil.html", "/v1/kv/evil.svg", "/v1/contacts/evil/photo"]) await page.goto(urls[0] + path);
  const ran = errors.filter((error) => error.startsWith("a script ran"));
  assert.deepEqual(ran, []);
  await context.close();
});

test("the cluster page shows the route and the traffic of each member", async () => {
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/cluster`);
  const row = page.getByRole("row", { name: /node-2/ });
  await row.getByText("direct").waitFor();
  await row.getByText(/B in.*B out/).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("a page goes on when its node is killed under a live topic", async () => {
  const { page, context, errors } = await visit(browser, `${urls[2]}/#/topics/id/news`, { serviceWorkers: "allow" });
  await page.getByText("Live", { exact: true }).waitFor();
  await until(
    () => page.evaluate(() => JSON.parse(localStorage.getItem("failover") ?? "{}").urls?.length === 3),
    "the page knows the others",
  );
  await untilCached(page);
  await cluster.nodes[2].kill();
  await new Grapevine({ nodes: urls[0] }).topics.post("news", { author: "joan", body: "after the crash" });
  await page.getByText("after the crash").waitFor();
  await page.getByLabel("Your name").fill("ada");
  await page.getByLabel("Message").fill("still here");
  await page.keyboard.press("Enter");
  await until(async () => {
    const { items } = await new Grapevine({ nodes: urls[1] }).topics.messages("news", { order: "newest", limit: 5 });
    return items.some(({ body }) => body === "still here");
  }, "the message reaches another node");
  // The field is empty at once. Until the response has come, a reload would ask first.
  await page.getByRole("progressbar", { name: "Sending" }).waitFor({ state: "detached" });
  assert.equal(await page.getByLabel("Message").inputValue(), "");
  // Its own address is dead, but the browser has the page, and the page knows the other nodes.
  await page.goto(`${urls[2]}/#/contacts/id/ada/edit`);
  await page.reload();
  await page.getByLabel("Organization").fill("Analytical Engines");
  await page.getByRole("button", { name: "Save" }).click();
  await until(
    async () => (await grapevine.contacts.get("ada")).organization === "Analytical Engines",
    "the edit reaches another node",
  );
  assert.deepEqual(errors, []);
  await context.close();
});

test("a closed cluster asks for a token, and the page shows what the token allows", async () => {
  const closed = await Cluster.start(1);
  const [{ url }] = closed.nodes;
  const first = await visit(browser, `${url}/#/access`);
  await first.page.getByRole("button", { name: "Create the first token" }).click();
  const token = await first.page.locator(".secret code").textContent();
  const admin = new Grapevine({ nodes: url, token: token ?? "" });
  await admin.counters.increment("visits");
  const limited = await admin.tokens.create({ role: "read", collection: "counters" });

  const { page, context } = await visit(browser, url);
  await page.getByLabel("Access token").fill("wrong");
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("alert").waitFor();
  assert.deepEqual(await barriers(page), []);
  await page.getByLabel("Access token").fill(limited.token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("option").filter({ hasText: "visits" }).waitFor();
  assert.deepEqual(await page.locator(".nav li").allTextContents(), ["Data"]);
  await page.getByRole("option").click();
  await page.locator(".big-value", { hasText: "1" }).waitFor();
  assert.equal(await page.locator(".detail button, [data-new]").count(), 0, "nothing to change it with");
  await page.locator(".nav .connection").click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Access token").waitFor();
  assert.equal(await page.evaluate(async () => localStorage.getItem("token")), null);
  await Promise.all([context.close(), first.context.close()]);
  await closed.close();
});

test("the visit counter of the examples works as it stands", async () => {
  const folder = new URL("../../../../../examples/", import.meta.url);
  const server = createServer(async ({ url = "/" }, response) => {
    const html = await readFile(new URL(`.${url}`, folder), "utf8").catch(() => "");
    response.setHeader("Content-Type", "text/html").end(html.replaceAll("http://127.0.0.1:7801", urls[0]));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const site = `http://localhost:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
  const { page, context } = await visit(browser, `${site}/visits.html`);
  await page.getByText(/opened \d+ times/).waitFor();
  await context.close();
  server.close();
});

test("an edit sends only what the person changed, though somebody else edits the contact meanwhile", async () => {
  await grapevine.contacts.put("donald", { name: "Donald Knuth", title: "Student" });
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/contacts/id/donald/edit`);
  await page.getByLabel("Nickname").fill("Don");
  await extendFormTimeout(page);
  await grapevine.contacts.patch("donald", { title: "Professor" });
  await page.getByRole("option").filter({ hasText: "Professor" }).waitFor();
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("article").getByText("Professor").waitFor();
  const { title, nickname, conflicts } = await grapevine.contacts.get("donald");
  assert.deepEqual([title, nickname, conflicts], ["Professor", "Don", 0]);
  assert.deepEqual(errors, []);
  await context.close();
});

test("two people change a map, one of them offline, and settle the field that both changed", async () => {
  await grapevine.maps.put("ship", { name: "Northern Light", crew: 12 });
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/maps/id/ship`);
  const crew = page.getByLabel("crew", { exact: true });
  await crew.waitFor();
  await page.getByRole("button", { name: "Add", exact: true }).first().click();
  await until(async () => (await crew.inputValue()) === "13", "the number is counted");
  await isCopied(page, "maps", "ship");
  await context.setOffline(true);
  await page.getByText("Offline", { exact: true }).waitFor();
  await page.getByLabel("name", { exact: true }).fill("Southern Light");
  await page.keyboard.press("Enter");
  await page.getByLabel("New field").fill("port");
  await page.getByLabel("Value").fill("Bergen");
  await page.keyboard.press("Enter");
  await page.getByText("2 edits wait").waitFor();
  await later();
  await grapevine.maps.patch("ship", { name: "Eastern Light" });
  await context.setOffline(false);
  await page.locator(".card", { hasText: "Southern Light" }).getByRole("button", { name: "Keep this one" }).click();
  await until(async () => {
    const { name, crew, port } = (await grapevine.maps.get("ship")) ?? {};
    return [name, crew, port].join() === "Southern Light,13,Bergen";
  }, "all changes are there");
  assert.equal((await grapevine.maps.conflicts("ship")).items.length, 0);
  assert.deepEqual(errors, []);
  await context.close();
});

test("the members of a set are added and removed, also offline", async () => {
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/sets/id/online`);
  await page.getByRole("button", { name: "Remove: grace" }).click();
  await page.getByText("1 member").waitFor();
  await isCopied(page, "sets", "online");
  await context.setOffline(true);
  await page.getByLabel("New member").fill("joan");
  await page.keyboard.press("Enter");
  await page.getByText("2 members").waitFor();
  await context.setOffline(false);
  await until(async () => (await grapevine.sets.members("online")).items.join() === "ada,joan", "the set is merged");
  assert.deepEqual(errors, []);
  await context.close();
});

test("an open item is deleted and leaves its list, and the page reads no missing item", async () => {
  const key = "obsolete";
  await grapevine.kv.put(key, "text");
  await grapevine.counters.increment(key);
  await grapevine.maps.put(key, { name: "text" });
  await grapevine.sets.add(key, "ada");
  await grapevine.topics.post(key, { author: "ada", body: "hello" });
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/sets/id/missing`);
  await page.getByText("0 members").waitFor();
  // The page learns of the change before it gets the response.
  await page.route(`**/v1/kv/${key}`, async (route) => {
    if (route.request().method() !== "DELETE") return route.continue();
    const response = await route.fetch();
    await page.getByRole("option").filter({ hasText: key }).waitFor({ state: "detached" });
    await route.fulfill({ response });
  });
  for (const view of ["keys", "counters", "maps", "sets", "topics"]) {
    await page.goto(`${urls[0]}/#/${view}/id/${key}`);
    const row = page.getByRole(view === "maps" ? "row" : "option").filter({ hasText: key });
    await row.waitFor();
    await page.getByRole("button", { name: view === "topics" ? "Delete topic" : "Delete", exact: true }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await page.waitForURL(`${urls[0]}/#/${view}`);
    await row.waitFor({ state: "detached" });
  }
  assert.deepEqual(errors, []);
  await context.close();
});

test("a number under a key is counted", async () => {
  const { page, context, errors, show } = await visit(browser, urls[0]);
  await show("keys/id/stock");
  await page.getByRole("button", { name: "Add", exact: true }).click();
  await until(async () => (await (await grapevine.kv.get("stock"))?.text()) === "41", "the number is counted");
  assert.deepEqual(errors, []);
  await context.close();
});

test("an empty list shows its first row by itself", async () => {
  const { page, context, errors } = await visit(browser, `${urls[0]}/#/counters`);
  await page.getByRole("listbox").waitFor();
  await page.getByRole("searchbox").fill("newest");
  await page.getByRole("listbox").waitFor({ state: "detached" });
  await grapevine.counters.increment("newest");
  await page.getByRole("option").filter({ hasText: "newest" }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("a long list keeps its rows while they are read again", async () => {
  const cards = Array.from({ length: 1_500 }, (_, number) => `BEGIN:VCARD\nVERSION:4.0\nFN:Person ${number}\nEND:VCARD\n`);
  await grapevine.contacts.import(new Blob(cards), { type: "text/vcard" });
  const { page, context, errors } = await visit(browser, "about:blank");
  const { promise: isOver, resolve: end } = Promise.withResolvers();
  let [isHolding, heldCount] = [false, 0];
  // The route comes before the page, so that it meets no request that is already under way.
  await page.route(/\/v1\/contacts\?/, async (route) => {
    if (isHolding && ++heldCount) await isOver;
    await route.continue();
  });
  await page.goto(urls[0]);
  const list = page.getByRole("listbox");
  await until(() => list.evaluate((box) => box.scrollHeight > 1_000 * 56), "the rows are read");
  isHolding = true;
  await grapevine.contacts.patch("hoa", { nickname: "Hoa" });
  await until(() => heldCount > 0, "the page reads the list again");
  const visible = await list.evaluate(async (box) => {
    box.scrollTop = 500 * 56;
    const drawn = () => [...box.querySelectorAll("[role=option]")].some((row) => row.getAttribute("aria-posinset") === "501");
    while (!drawn()) await new Promise(requestAnimationFrame);
    return [...box.querySelectorAll("[role=option]")].map((row) => row.textContent?.trim());
  });
  end();
  assert.ok(visible.length > 0 && visible.every(Boolean), JSON.stringify(visible));
  assert.deepEqual(errors, []);
  await context.close();
});
