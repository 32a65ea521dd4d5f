// A node under the path /gv/ of nginx, with the settings in deploy/nginx. `.ci/nightly balancer` runs this file.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { chmod, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../clients/javascript/src/client.js";
import { Cluster, program, until, unusedAddress } from "../../../../clients/javascript/tests/cluster.js";
import { openNodesOnPurpose, startBrowser, untilCached, visit } from "./browser.js";

openNodesOnPurpose();

/** @type {Cluster} */
let cluster;
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {import("node:child_process").ChildProcess} */
let nginx;
/** A client that does not use the proxy. @type {Grapevine} */
let direct;
let url = "";

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  const { directory, nodes } = cluster;
  direct = new Grapevine({ nodes: nodes[0].http });
  const address = await unusedAddress();
  url = `http://${address}/gv`;
  const shipped = await readFile(new URL("../../../../deploy/nginx/grapevine.conf", import.meta.url), "utf8");
  // A request that loses the path must fail.
  const server = shipped
    .replace("listen 8080;", `listen ${address}; if ($uri !~ ^/gv) { return 404; }`)
    .replaceAll(/\w+:7801/g, nodes[0].http);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  const main = `daemon off; pid nginx.pid; events {} http { access_log off; ${paths.join(" ")}\n${server} }`;
  await writeFile(join(directory, "nginx.conf"), main);
  // If root starts nginx, its workers run as another user.
  await chmod(directory, 0o711);
  nginx = spawn("nginx", ["-p", directory, "-e", "stderr", "-c", "nginx.conf"], { stdio: "inherit" });
  await until(async () => (await fetch(`${url}/ping`).catch(() => undefined))?.ok, "nginx responds");
});
after(async () => {
  nginx?.kill();
  await browser?.close();
  await cluster?.close();
});

test("the page edits a contact, names its CardDAV address, and opens without a network", async () => {
  await direct.contacts.put("eva", { name: "Eva Haas" });
  const { page, context, errors } = await visit(browser, `${url}#/contacts/id/eva`, { serviceWorkers: "allow" });
  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Job title").fill("Buyer");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("link", { name: "Edit" }).waitFor();
  await until(async () => (await direct.contacts.get("eva")).title === "Buyer", "the node has the edit");
  await untilCached(page, "/gv/");
  const databases = await page.evaluate(async () => (await indexedDB.databases()).map(({ name }) => name));
  assert.deepEqual(databases, ["grapevine/gv", "grapevine/gv accounts"]);
  await context.setOffline(true);
  await page.reload();
  await page.getByRole("option", { name: "Eva Haas" }).waitFor();
  await page.goto(`${url}/#/setup`);
  await page.reload();
  await page.getByText(`${url}/dav/`).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("the page of the API description and client.js find their node", async () => {
  const { page, context, errors } = await visit(browser, `${url}/docs?urls.primaryName=admin#/admin:%20health/ping`);
  page.setDefaultTimeout(60_000);
  await page.locator(".try-out__btn").click();
  await Promise.all([page.waitForResponse(`${url}/ping`), page.locator("button.execute").click()]);
  assert.deepEqual(await page.evaluate(`import("${url}/client.js").then(({ Grapevine }) => new Grapevine().nodes)`), [url]);
  assert.deepEqual(errors, []);
  await context.close();
});

test("a page with a host name and a port can write", async () => {
  // With a loopback address, the node would accept a page from any port.
  const named = await startBrowser("--host-resolver-rules=MAP grapevine 127.0.0.1", "--no-proxy-server");
  try {
    const { page } = await visit(named, url.replace("127.0.0.1", "grapevine"));
    assert.equal(await page.evaluate(async () => (await fetch("v1/kv/named", { method: "PUT", body: "x" })).status), 204);
  } finally {
    await named.close();
  }
});

test("the command line and the JavaScript client keep the path, and keys arrive unchanged", async () => {
  const key = "a//b %2F?é";
  execFileSync(program, ["kv", "put", key, "hello", "--node", `${url}/`]);
  for (const client of [direct, new Grapevine({ nodes: `${url}/` })])
    assert.equal(await (await client.kv.get(key))?.text(), "hello");
});

test("the longest Location, content type and cursor of keys pass", async () => {
  const headers = { "Content-Type": "application/json", "Idempotency-Key": "k".repeat(255) };
  const body = JSON.stringify({ author: "ann", body: "hello" });
  const posted = await fetch(`${url}/v1/topics/${"é".repeat(64)}/messages`, { method: "POST", headers, body });
  assert.equal((await (await fetch(new URL(posted.headers.get("Location") ?? "", url))).json()).body, "hello");

  const [prefix, type] = ["é".repeat(511), "text/".padEnd(255, "x")];
  for (const end of ["01", "02"])
    await fetch(`${url}/v1/kv/${prefix}${end}`, { method: "PUT", headers: { "Content-Type": type }, body });
  assert.equal((await fetch(`${url}/v1/kv/${prefix}01`)).headers.get("Content-Type"), type);
  const { kv } = new Grapevine({ nodes: url });
  const { next } = await kv.list({ prefix, limit: 1 });
  assert.equal((await kv.list({ prefix, cursor: next })).items[0].key, `${prefix}02`);
});

test("an address book finds and reads a group card of 1,000 members", async () => {
  const card = (/** @type {string[]} */ ...lines) => ["BEGIN:VCARD", "VERSION:3.0", ...lines, "END:VCARD", ""].join("\r\n");
  const headers = { "Content-Type": "text/vcard" };
  const ids = Array.from({ length: 1_000 }, () => crypto.randomUUID());
  const people = ids.map((id) => card(`UID:${id}`, `FN:${id}`)).join("");
  await direct.request("POST", "/v1/contacts/import", { headers, body: people, timeoutMs: 120_000 });
  const members = ids.map((id) => `X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:${id}`);
  const body = card("UID:crew", "FN:Crew", "X-ADDRESSBOOKSERVER-KIND:group", ...members);
  const group = `${url}/dav/contacts/crew.vcf`;
  assert.equal((await fetch(group, { method: "PUT", headers, body })).status, 201);

  const stored = await fetch(group);
  assert.equal(stored.status, 200);
  assert.match(stored.headers.get("ETag") ?? "", /^.{1,128}$/);
  assert.equal((await stored.text()).match(/MEMBER:/g)?.length, ids.length);
  const moved = await fetch(`${url}/.well-known/carddav`, { redirect: "manual" });
  assert.equal(moved.headers.get("Location"), "/gv/dav/");
  const listed = await fetch(`${url}/dav/contacts/`, { method: "PROPFIND", headers: { Depth: "1" } });
  assert((await listed.text()).includes(">/gv/dav/contacts/crew.vcf<"));
  const multiget = `<addressbook-multiget xmlns="urn:ietf:params:xml:ns:carddav" xmlns:d="DAV:">
    <d:prop><address-data/></d:prop><d:href>/gv/dav/contacts/crew.vcf</d:href></addressbook-multiget>`;
  const report = await fetch(`${url}/dav/contacts/`, { method: "REPORT", body: multiget });
  assert.match(await report.text(), /FN:Crew/);
});
