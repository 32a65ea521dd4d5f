// Upgrades two hubs, a shop with a scope, two ships at sea and five browsers of the last release, while writes go on. It follows
// the manual. $OLD_GRAPEVINE is the old program. `tests/system/cluster/test_upgrade.py` builds it, and runs this file.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Grapevine } from "../../../../clients/javascript/src/client.js";
import { Cluster, program, until } from "../../../../clients/javascript/tests/cluster.js";
import { signJwt, trustLogin } from "../../../../clients/javascript/tests/login.js";
import { copiedKeys, openNodesOnPurpose, startBrowser, untilCached, visit } from "./browser.js";

openNodesOnPurpose();

/** @typedef {import("playwright-core").Browser} Browser */
/** @typedef {import("../../../../clients/javascript/tests/cluster.js").Node} Node */

const PHOTO_BYTES = 600_000;
const FOLDER = "users/ann/lists/7/";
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

/** Starts a node, and waits until it is ready. @param {Node} node @param {string[]} [flags] */
async function start(node, flags) {
  await node.start(flags);
  await until(async () => (await fetch(`${node.url}/readyz`)).ok, `${node.name} is ready`, 60);
}

/** @param {Node[]} nodes */
const stopAll = (nodes) => Promise.all(nodes.map((node) => node.kill("SIGTERM")));

/** @param {Node} node @param {string} token @param {string} counter @param {string} key */
async function countOnce(node, token, counter, key) {
  const request = { method: "POST", headers: { "idempotency-key": key } };
  assert((await send(node, token, `/v1/counters/${encodeURIComponent(counter)}/increment`, request)).ok);
}

/**
 * Lets a ship write without its hubs, and switches it off. The office then changes the same data.
 * @param {Node} ship @param {Node[]} hubs @param {string} token @param {string[]} hubFlags
 */
async function sendToSea(ship, hubs, token, hubFlags) {
  const { name } = ship;
  const [office, crew] = [hubs[0], ship].map(({ url }) => new Grapevine({ nodes: url, token }));
  await office.maps.put(`${name}/cargo`, { title: "Tea" });
  await office.kv.put(`${name}/orders`, "Sail");
  await until(async () => (await send(ship, token, `/v1/kv/${name}/orders`)).ok, `${name} has its orders`, 60);
  await until(async () => (await send(ship, token, `/v1/maps/${name}/cargo`)).ok, `${name} has its cargo`, 60);
  await stopAll(hubs);
  await crew.maps.patch(`${name}/cargo`, { title: "Offline" });
  for (const key of ["both", "ship"]) await countOnce(ship, token, `${name}/crates`, key);
  await stopAll([ship]);
  await Promise.all(hubs.map((hub) => start(hub, hubFlags)));
  await office.maps.patch(`${name}/cargo`, { title: "Office" });
  await office.kv.delete(`${name}/orders`);
  for (const key of ["both", "office"]) await countOnce(hubs[0], token, `${name}/crates`, key);
}

/** @param {string} user */
const login = (user) => signJwt(user, { email: `${user}@example.org`, email_verified: true });

/**
 * Ann shares a folder with Bob and Eve. Offline, she then replaces Eve with Carl, while Bob works in the folder.
 * @param {Browser} browser @param {Node} hub
 */
async function shareFolder(browser, hub) {
  const ann = await openApplication(browser, hub, login("ann"), "users/ann");
  const bob = await openApplication(browser, hub, login("bob"), "users/bob");
  const share = (/** @type {string} */ user, /** @type {string} */ role) =>
    ann.evaluate(`await copy.share("${FOLDER}", "email:${user}@example.org", "${role}");`);
  await ann.evaluate(`await copy.collection("${FOLDER}").create("milk", { title: "Milk" });`);
  for (const user of ["bob", "eve"]) await share(user, "write");
  await ann.sync();
  await bob.evaluate(`await copy.follow("${FOLDER}"); await copy.collection("${FOLDER}").get("milk");`);
  assert((await send(hub, login("eve"), `/v1/maps/${FOLDER}milk`)).ok);
  for (const { context } of [ann, bob]) await context.setOffline(true);
  await share("eve", "none");
  await share("carl", "read");
  await bob.evaluate(`const items = copy.collection("${FOLDER}");
    await items.form(await items.get("milk")).save({ done: true });
    await copy.counter("${FOLDER}ticks").increment();`);
  return [ann, bob];
}

/**
 * Opens an application with a local copy. It takes the client from its node, so it has the node's version.
 * @param {Browser} browser @param {Node} node @param {string} token @param {string} name
 */
async function openApplication(browser, node, token, name) {
  const url = `${node.url}/client.js`;
  const { page, context } = await visit(browser, url, { token });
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
  const { page, context } = await visit(browser, `${node.url}/#/contacts/id/ada`, { token, serviceWorkers: "allow" });
  await untilCached(page);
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
  const hubs = [...cluster.nodes];
  const [hub] = hubs;
  const office = new Grapevine({ nodes: hub.url });
  const { token } = await office.tokens.createFirst();
  office.token = token;
  const issuer = await trustLogin(join(cluster.directory, "keys.json"));
  for (const { settings } of hubs) settings.push(...issuer, "--jwt-write=users/{sub}/", "--jwt-share=users/*/lists/*/");
  const command = (/** @type {string[]} */ ...words) =>
    run(hub.program, [...words, "--node", hub.url], { env: { ...process.env, GRAPEVINE_TOKEN: token } });
  const converge = (members = 3) => command("cluster", "wait", "--members", `${members}`, "--live", "--for", "120");
  const addLeaf = async (/** @type {string} */ name, scope = {}) =>
    cluster.join(name, (await office.cluster.invite({ kind: "leaf", ...scope })).invitation);

  // The old hubs evict the tanker. The ferry is only silent, so it stays a member.
  const tanker = await addLeaf("tanker");
  await converge();
  await sendToSea(tanker, hubs, token, ["--max-offline-s=10"]);
  const isEvicted = async () => (await office.cluster.status()).members.every(({ name }) => name !== "tanker");
  await until(isEvicted, "the tanker is evicted", 120);
  const ferry = await addLeaf("ferry");
  await converge();
  await sendToSea(ferry, hubs, token, []);
  const ships = [tanker, ferry];

  const leaf = await addLeaf("shop", { write: ["van/", "tablet/", "receipts/"] });
  const nodes = [...hubs, leaf];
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
  const sharers = await shareFolder(browser, hub);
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
    await start(node);
  }
  await shop.waitForMore();
  await converge();

  // The ships come back with the old program, and go on writing until they are upgraded.
  for (const ship of ships) {
    await start(ship);
    await countOnce(ship, token, `${ship.name}/crates`, "port");
    await stopAll([ship]);
    ship.program = program;
    await start(ship);
  }
  for (const { reload, sync } of sharers) {
    await reload();
    await sync();
  }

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
  await converge(cluster.nodes.length);

  for (const node of [...hubs, ...ships]) {
    const client = new Grapevine({ nodes: node.url, token });
    for (const { name } of ships) {
      // The ship and the office have both counted the key "both", and a late retry counts nothing.
      await countOnce(node, token, `${name}/crates`, "ship");
      assert.equal((await client.counters.get(`${name}/crates`)).value, 4, `the crates of ${name} on ${node.name}`);
      assert.equal((await send(node, token, `/v1/kv/${name}/orders`)).status, 404);
      await assertConflict(node, token, `/v1/maps/${name}/cargo`);
    }
    assert.deepEqual({ ...(await client.maps.get(`${FOLDER}milk`)) }, { title: "Milk", done: true });
    assert.equal((await client.counters.get(`${FOLDER}ticks`)).value, 1);
  }
  for (const node of hubs)
    for (const [user, status] of Object.entries({ ann: 200, bob: 200, carl: 200, eve: 403 }))
      assert.equal((await send(node, login(user), `/v1/maps/${FOLDER}milk`)).status, status, `${user} on ${node.name}`);
  assert.deepEqual(await sharers[1].evaluate("return copy.state.folders;"), { [FOLDER]: "writable" });

  for (const node of cluster.nodes) {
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
