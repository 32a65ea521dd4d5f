// The Cluster view: the picture of the hubs, and the list of the leaves.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, openNodesOnPurpose, startBrowser, visit } from "../browser.js";

openNodesOnPurpose();

/** @import { Page } from "playwright-core" */
/** @import { Member } from "../../../../../clients/javascript/src/client.js" */

/** The browser resolves this name to the loopback address, so the page takes itself to be on another machine. */
const REMOTE_HOST = "hub.example";

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Grapevine} */
let admin;

before(async () => {
  const flags = [`--host-resolver-rules=MAP ${REMOTE_HOST} 127.0.0.1`, "--no-proxy-server"];
  [cluster, browser] = await Promise.all([Cluster.start(3), startBrowser(...flags)]);
  const [{ url, peer }] = cluster.nodes;
  admin = new Grapevine({ nodes: url });
  admin.token = (await admin.tokens.createFirst()).token;
  const { invitation } = await admin.cluster.invite({ kind: "leaf", uses: 2, seeds: [peer] });
  for (const name of ["shop1", "shop2"]) await cluster.join(name, invitation);
  await until(async () => (await admin.cluster.status()).members.filter(({ alive }) => alive).length === 5, "all have joined");
  await until(() => admin.cluster.converged({ wait: 5 }).catch(() => false), "the nodes agree", 60);
});
after(async () => {
  await browser?.close();
  await cluster?.close();
});

/**
 * Opens the Cluster view.
 * @param {import("node:test").TestContext} t
 * @param {{ url?: string, width?: number, change?: (members: Member[]) => Member[], more?: object }} [options]
 *   `change` replaces the members in each response, for clusters that are too costly to start. `more` replaces
 *   other properties.
 */
async function open(t, { url = cluster.nodes[0].url, width, change, more } = {}) {
  const { page, context, errors } = await visit(browser, `${url}/healthz`, { token: admin.token, width });
  t.after(() => context.close());
  if (change || more) {
    const real = await fetch(`${cluster.nodes[0].url}/v1/cluster`, { headers: { Authorization: `Bearer ${admin.token}` } });
    const status = await real.json();
    // The client accepts only responses that have this header.
    const headers = { "Grapevine-Api": String(real.headers.get("Grapevine-Api")) };
    await page.route("**/v1/cluster", (route) =>
      route.fulfill({ headers, json: { ...status, members: change?.(status.members) ?? status.members, ...more } }),
    );
  }
  await page.goto(`${url}/#/cluster`);
  await table(page, "Hubs").waitFor();
  return { page, errors };
}

const table = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByRole("region", { name, exact: true });

/** Waits until the elements have these texts. @param {import("playwright-core").Locator} elements @param {string[]} expected */
async function shows(elements, expected) {
  const texts = async () => (await elements.allTextContents()).map((text) => text.trim());
  await until(async () => String(await texts()) === String(expected), "the texts appear").catch(() => {});
  assert.deepEqual(await texts(), expected);
}

const showsLinks = (/** @type {Page} */ page, /** @type {string[]} */ links) => shows(page.locator(".graph path"), links);
const showsLeaves = (/** @type {Page} */ page, /** @type {string[]} */ names) =>
  shows(table(page, "Leaves").getByRole("rowheader"), names);

/** Returns a copy of a real member. @param {Member} member @param {string} name @param {Partial<Member>} [changes] */
const copyOf = (member, name, changes) => ({ ...member, name, replica: name, ...changes });

test("the picture has the hubs and the links of this node, and the leaves are in a list without links", async (t) => {
  const { page, errors } = await open(t);
  await shows(page.locator(".graph .name"), ["node-1", "node-2", "node-3"]);
  await showsLinks(page, ["node-1 – node-2", "node-1 – node-3"]);
  await showsLeaves(page, ["shop1", "shop2"]);
  await shows(table(page, "Hubs").getByRole("link"), ["node-2", "node-3"]);
  assert.equal(await table(page, "Leaves").getByRole("link").count(), 0);
  assert.deepEqual(await barriers(page), []);
  assert.deepEqual(errors, []);
});

test("the page of a leaf draws that leaf with the hubs", async (t) => {
  const { page } = await open(t, { url: cluster.nodes[3].url });
  await shows(page.locator(".graph .name"), ["node-1", "node-2", "node-3", "shop1"]);
  await page.locator(".graph path", { hasText: "shop1" }).first().waitFor({ state: "attached" });
});

test("a relayed hub is linked to its relay, and a hub without a connection has no link", async (t) => {
  const change = (/** @type {Member[]} */ [local, hub]) => [
    local,
    copyOf(hub, "port", { replica: "lost", route: "unreachable", alive: false }),
    copyOf(hub, "port"),
    copyOf(hub, "ship", { route: "relayed", via: ["port"] }),
    copyOf(hub, "boat", { route: "relayed", via: ["port", "ship"] }),
    copyOf(hub, "island", { route: "bundle" }),
    copyOf(hub, "camp", { route: "relayed", via: ["port", "unknown"] }),
  ];
  const { page } = await open(t, { change, width: 360 });
  await showsLinks(page, ["node-1 – port", "port – ship", "ship – boat"]);
  assert(await page.locator("main").evaluate((main) => main.scrollWidth <= main.clientWidth));
});

test("a page on another machine links to no loopback or unspecified address", async (t) => {
  const hosts = ["127.0.0.1", "localhost", "0.0.0.0", "[::1]", "[::]", "192.0.2.7", "127.example"];
  const change = (/** @type {Member[]} */ [local, hub]) => [
    local,
    ...hosts.map((host) => copyOf(hub, host, { http: `${host}:7801` })),
    copyOf(hub, "shop", { http: "192.0.2.8:7801", leaf: true }),
  ];
  const { page } = await open(t, { url: cluster.nodes[0].url.replace("127.0.0.1", REMOTE_HOST), change });
  await page.getByRole("button", { name: "Show all 8 hubs" }).click();
  await shows(page.locator("table.members a"), ["192.0.2.7", "127.example"]);
});

test("of 1,000 leaves, those with problems come first, and a refresh does not disturb the search", async (t) => {
  /** @type {Record<string, Partial<Member>>} */
  const problems = { "Shop-0500": { alive: false, route: "unreachable" }, "Shop-0900": { condition: "disk_full" } };
  const names = Array.from({ length: 1_000 }, (_, index) => `Shop-${String(index).padStart(4, "0")}`);
  const change = (/** @type {Member[]} */ members) => [
    ...members.filter(({ leaf }) => !leaf),
    ...names.map((name) => copyOf(members[3], name, problems[name])),
  ];
  const { page, errors } = await open(t, { change, width: 360 });
  await page.getByText("1,000 in all, 2 with a problem.").waitFor();
  await showsLeaves(page, ["Shop-0900", "Shop-0500", ...names.slice(0, 18)]);
  await page.getByRole("row", { name: "Shop-0900" }).getByText("disk full").waitFor();
  assert((await page.locator("main *").count()) < 1_000);
  assert(await page.locator("main").evaluate((main) => main.scrollWidth <= main.clientWidth));
  await page.getByRole("button", { name: "Next" }).click();
  await showsLeaves(page, names.slice(18, 38));

  await page.getByRole("searchbox").pressSequentially("shop-07");
  await page.getByText("1–20 of 100").waitFor();
  problems["Shop-0777"] = { stalled: true, agrees: false };
  await showsLeaves(page, ["Shop-0777", ...names.slice(700, 719)]);
  await page.keyboard.type("42");
  await showsLeaves(page, ["Shop-0742"]);
  await page.keyboard.type("x");
  await page.getByText("No leaf has such a name.").waitFor();
  assert.deepEqual(errors, []);
});

test("after dots were used twice, the view names the counters and does not call the data the same", async (t) => {
  const { page, errors } = await open(t, { more: { reused_dots: ["counters/visits"] } });
  await page.getByText("Some writes may be lost.").waitFor();
  await page.getByText("counters/visits may have lost writes.").waitFor();
  assert.equal(await page.getByText("the same", { exact: true }).count(), 0);
  assert.deepEqual(errors, []);
});

// The last test, because it stops nodes.
test("a lost hub has no link, a lost leaf comes first, and an admin forgets both", async (t) => {
  const { page, errors } = await open(t);
  await Promise.all([cluster.nodes[2].kill(), cluster.nodes[4].kill()]);
  await page.locator(".graph .offline", { hasText: "node-3" }).getByText("away").waitFor({ timeout: 60_000 });
  await showsLinks(page, ["node-1 – node-2"]);
  await showsLeaves(page, ["shop2", "shop1"]);
  for (const name of ["shop2", "node-3"]) {
    await page.getByRole("row", { name }).getByRole("button", { name: "Forget" }).click();
    const dialog = page.getByRole("dialog", { name: `Forget ${name}?` });
    await dialog.getByRole("button", { name: "Forget" }).click();
    await page.getByRole("row", { name }).waitFor({ state: "detached" });
  }
  await shows(page.locator(".graph .name"), ["node-1", "node-2"]);
  assert.deepEqual(errors, []);
});
