// Upgrades two hubs, a shop with a scope and three browsers of the last release by docs/operations/upgrade.md, while writes go on.
// $OLD_GRAPEVINE is the old program. `tests/system/cluster/test_upgrade.py` builds it, and runs this file.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Grapevine } from "../../../../clients/javascript/src/client.js";
import { Cluster, program, until } from "../../../../clients/javascript/tests/cluster.js";
import { copiedKeys, openNodesOnPurpose, startBrowser, visit } from "./browser.js";

openNodesOnPurpose();

/** @typedef {import("playwright-core").Browser} Browser */
/** @typedef {import("../../../../clients/javascript/tests/cluster.js").Node} Node */

const PHOTO_BYTES = 600_000;
const run = promisify(execFile);

// A node serves its provider for Yjs, but not Yjs itself.
const { stdout: YJS } = await run("npx", ["rolldown", "node_modules/yjs/dist/yjs.mjs", "--platform", "browser"], {
  cwd: join(import.meta.dirname, "../../../../examples/checklist"),
});

/** @param {Node} node @param {string} token @param {string} path @param {RequestInit} [request] */
function send(node, token, path, request = {}) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json", ...request.headers };
  return fetch(node.url + path, { ...request, headers });
}

/**
 * Opens an application with a local copy. It takes the client from its node, so it has the node's version.
 * @param {Browser} browser @param {Node} node @param {string} token @param {string} name
 */
async function openApplication(browser, node, token, name) {
  const url = `${node.url}/client.js`;
  const { page, context } = await visit(browser, url, { token, serviceWorkers: "block" });
  await context.route("**/library.js", (route) => route.fulfill({ body: YJS, contentType: "text/javascript" }));
  await context.route(/\/client\/yjs/, async (route) => {
    const body = (await (await route.fetch()).text()).replace('from "yjs"', 'from "/library.js"');
    await route.fulfill({ body, contentType: "text/javascript" });
  });
  const evaluate = (/** @type {string} */ code) => page.evaluate(`(async () => { ${code} })()`);
  const open = `const { Grapevine, LocalCopy } = await import("${url}");
    globalThis.copy = await LocalCopy.open(new Grapevine({ token: localStorage.token }), { prefix: ["${name}/"] });
    globalThis.orders = copy.collection("${name}/orders/");
    const [folder] = document.body.textContent.match(/\\/web\\/[^/]+\\/client/);
    const [{ YjsProvider }, Y] = await Promise.all([import(folder + "/yjs.js"), import("/library.js")]);
    const doc = new Y.Doc();
    globalThis.note = doc.getText();
    globalThis.provider = new YjsProvider(copy, "${name}/note/", doc, { sendDelayMs: 0 });
    await provider.whenLoaded;`;
  await evaluate(open);
  const reload = async () => {
    await page.goto("about:blank");
    await context.setOffline(false);
    await page.goto(url);
    await evaluate(open);
  };
  const sync = async () => {
    await context.setOffline(false);
    const isEmpty = "await provider.whenStored(); await copy.sync(); return copy.state.waiting === 0;";
    await until(() => evaluate(isEmpty).catch(() => false), `${name} has sent its edits`, 60);
  };
  await sync();
  return { name, context, evaluate, reload, sync };
}

/**
 * Edits an order offline, while the office changes the same field.
 * @param {Awaited<ReturnType<typeof openApplication>>} application @param {Grapevine} office @param {string} id
 */
async function editOnBothSides({ name, context, evaluate }, office, id) {
  await context.setOffline(true);
  await evaluate(`await orders.form(await orders.get("${id}")).save({ title: "Offline" });
    await copy.counter("${name}/checks").increment();`);
  await office.maps.patch(`${name}/orders/${id}`, { title: "Office" });
}

/** Edits the contact `ada` on the web page, without a network. @param {Browser} browser @param {Node} node @param {string} token */
async function editOnWebPage(browser, node, token) {
  const { page, context } = await visit(browser, `${node.url}/#/contacts/id/ada`, { token });
  await until(() => page.evaluate(async () => Boolean(await caches.match("/"))), "the page is cached");
  await until(async () => (await copiedKeys(page)).includes("ada"), "the contact is copied");
  await context.setOffline(true);
  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Job title", { exact: true }).fill("Offline");
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByText("1 edit waits").waitFor();
  await page.close();
  return context;
}

/**
 * Sends each sale to all nodes with one idempotency key, so both versions count it while they are apart.
 * @param {Node[]} nodes @param {string} token
 */
function startSelling(nodes, token) {
  /** For each sale, the names of the nodes that have acknowledged it. @type {string[][]} */
  const sales = [];
  const sell = async (/** @type {Node} */ node) => {
    const count = { method: "POST", headers: { "idempotency-key": `sale-${sales.length}` } };
    const receipt = { method: "PATCH", body: JSON.stringify({ [node.name]: true }) };
    const counted = await send(node, token, "/v1/counters/receipts%2Fcount/increment", count);
    const stored = await send(node, token, `/v1/maps/receipts%2F${sales.length}`, receipt);
    return counted.ok && stored.ok ? [node.name] : [];
  };
  let isSelling = true;
  const selling = (async () => {
    while (isSelling) {
      const names = (await Promise.all(nodes.map((node) => sell(node).catch(() => [])))).flat();
      assert(names.length >= nodes.length - 1, `only ${names} accepted a sale`);
      sales.push(names);
    }
  })();
  const waitForMore = () => {
    const goal = sales.length + 20;
    return Promise.race([selling, until(() => sales.length >= goal, "more sales", 120)]);
  };
  const stop = () => {
    isSelling = false;
    return selling;
  };
  return { sales, waitForMore, stop };
}

/** The edits are only milliseconds apart, so either can win. @param {Node} node @param {string} token @param {string} path */
async function assertConflict(node, token, path) {
  const { items } = await (await send(node, token, `${path}/conflicts`)).json();
  const values = items.map((/** @type {any} */ { value, shown }) => [value, shown.value].sort());
  assert.deepEqual(values, [["Office", "Offline"]], `${path} on ${node.name}`);
}

test("an upgrade loses no write, conflict, unsent edit, note or photo, and counts nothing twice", async (t) => {
  const old = process.env.OLD_GRAPEVINE ?? assert.fail("OLD_GRAPEVINE is not set");
  const [cluster, browser] = await Promise.all([Cluster.start(2, old), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const { nodes } = cluster;
  const [hub] = nodes;
  const office = new Grapevine({ nodes: hub.url });
  const { token } = await office.tokens.createFirst();
  office.token = token;
  const { invitation } = await office.cluster.invite({ kind: "leaf", write: ["van/", "tablet/", "receipts/"] });
  const leaf = await cluster.join("shop", invitation);
  const command = (/** @type {string[]} */ ...words) =>
    run(hub.program, [...words, "--node", hub.url], { env: { ...process.env, GRAPEVINE_TOKEN: token } });
  const converge = () => command("cluster", "wait", "--members", "3", "--live", "--for", "120");
  await office.contacts.put("ada", { name: "Ada" });
  for (const name of ["van", "tablet"]) {
    const body = JSON.stringify({ properties: { title: { type: "string" } } });
    assert((await send(hub, token, `/v1/schemas/${name}/orders/`, { method: "PUT", body })).ok);
  }
  await converge();

  // Each application has a conflict on the nodes, a refused edit, and unsent work that will cause another conflict.
  const van = await openApplication(browser, leaf, token, "van");
  const tablet = await openApplication(browser, leaf, token, "tablet");
  for (const application of [van, tablet]) {
    await application.evaluate(`for (const id of ["early", "late"]) await orders.create(id, { title: "Pump" });`);
    await application.sync();
    await converge();
    await editOnBothSides(application, office, "early");
    await application.evaluate(`note.insert(0, "Sent. "); await orders.create("refused", { title: 7, hours: 2 });`);
    await application.sync();
    assert.equal(await application.evaluate("return copy.state.refused;"), 1);
    await editOnBothSides(application, office, "late");
    await application.evaluate(`note.insert(note.length, "Unsent."); await provider.whenStored();`);
    await application.evaluate(`await orders.create("new", { title: "Lock" });
      await orders.attach("new", "photos", new Blob([new Uint8Array(${PHOTO_BYTES}).fill(7)], { type: "image/jpeg" }));`);
  }
  const desk = await editOnWebPage(browser, hub, token);
  await office.contacts.patch("ada", { title: "Office" });

  const shop = startSelling(nodes, token);
  t.after(shop.stop);
  await command("backup", "-o", join(cluster.directory, "backup"));
  await converge();
  // Old and new nodes refuse each other, so the sales of each side merge only after the last step.
  for (const node of nodes) {
    await shop.waitForMore();
    await node.kill("SIGTERM");
    await shop.waitForMore();
    node.program = program;
    await node.start();
    await until(async () => (await fetch(`${node.url}/readyz`)).ok, `${node.name} is ready`, 60);
  }
  await shop.waitForMore();

  // The van and the web page load the new client. The tablet goes on with the old one.
  await van.reload();
  for (const application of [van, tablet]) {
    await application.sync();
    const pending = await application.evaluate("await copy.flush(); return (await copy.pending()).map(({ key }) => key);");
    assert.deepEqual(pending, [`${application.name}/orders/refused`]);
    await application.evaluate(`await orders.form(await orders.get("refused")).save({ title: "Corrected" });`);
    await application.sync();
  }
  await desk.setOffline(false);
  await (await desk.newPage()).goto(hub.url);
  await until(async () => (await office.contacts.get("ada")).conflicts === 1, "the web page has sent its edit", 60);
  await shop.stop();
  await converge();

  for (const node of nodes) {
    const client = new Grapevine({ nodes: node.url, token });
    assert.equal((await client.counters.get("receipts/count")).value, shop.sales.length);
    for (const [number, names] of shop.sales.entries()) {
      const receipt = /** @type {Record<string, boolean>} */ (await client.maps.get(`receipts/${number}`));
      for (const name of names) assert(receipt[name], `${node.name} lacks sale ${number} of ${name}`);
    }
    if (node !== leaf) await assertConflict(node, token, "/v1/contacts/ada");
    for (const { name } of [van, tablet]) {
      assert.equal((await client.counters.get(`${name}/checks`)).value, 2);
      assert.deepEqual({ ...(await client.maps.get(`${name}/orders/refused`)) }, { title: "Corrected", hours: 2 });
      for (const id of ["early", "late"]) await assertConflict(node, token, `/v1/maps/${name}/orders/${id}`);
      const photo = await until(async () => {
        const { photos = {} } = await (await send(node, token, `/v1/maps/${name}/orders/new`)).json();
        const response = await send(node, token, `/v1/files/${Object.values(photos)[0]?.file}`);
        return response.ok ? response.arrayBuffer() : undefined;
      }, `the photo of ${name}`);
      assert.deepEqual(new Uint8Array(photo ?? []), new Uint8Array(PHOTO_BYTES).fill(7));
    }
  }
  for (const { name } of [van, tablet]) {
    const { evaluate } = await openApplication(browser, hub, token, name);
    assert.equal(await evaluate("return note.toString();"), "Sent. Unsent.");
  }
  t.diagnostic(`${shop.sales.length} sales`);

  // The way back is the backup.
  await hub.kill("SIGTERM");
  const restored = ["--data", join(cluster.directory, "restored"), "--secret-file", join(cluster.directory, "secret")];
  await run(old, ["restore", join(cluster.directory, "backup"), ...restored]);
});
