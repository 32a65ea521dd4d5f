// The page sends its access token only to its own node, and to those that the operator allows.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "../browser.js";

/** @type {import("playwright-core").Browser} */
let browser;

before(async () => {
  browser = await startBrowser();
});
after(() => browser?.close());

for (const allowed of ["none", "the office", "all members"]) {
  test(`a stolen laptop gets no new token from the page, with failover to ${allowed}`, async (t) => {
    const cluster = await Cluster.start(2);
    t.after(() => cluster.close());
    const [office, laptop] = cluster.nodes;
    const settings = allowed === "none" ? [] : ["--failover-url", allowed === "the office" ? office.url : "*"];
    const home = await cluster.add("home", ...settings);
    const admin = new Grapevine({ nodes: home.url });
    admin.token = (await admin.tokens.createFirst()).token;
    await admin.cluster.converged({ wait: 20 });

    const { page, context } = await visit(browser, home.url, { token: admin.token });
    t.after(() => context.close());
    /** @type {Set<string>} The origin and the access token of each request. */
    const sent = new Set();
    page.on("request", (request) =>
      sent.add(`${new URL(request.url()).origin} ${request.headers().authorization?.split(" ")[1]}`),
    );
    await page.goto(`${home.url}/#/cluster`);
    await page.getByText(laptop.http).waitFor();

    await laptop.kill();
    const isGone = (/** @type {{ name: string, alive: boolean }} */ member) => member.name === laptop.name && !member.alive;
    await until(async () => (await admin.cluster.status()).members.some(isGone), "the laptop is gone");
    await admin.cluster.remove((await admin.cluster.status()).members.find(isGone)?.replica ?? "");
    const stolen = admin.token;
    admin.token = /** @type {{ token: string }} */ (await admin.request("POST", "/v1/tokens/revoke-all", { json: {} })).token;
    await admin.cluster.converged({ wait: 20 });
    await page.getByLabel("Access token").fill(admin.token);
    await page.getByRole("button", { name: "Sign in" }).click();
    await page.getByText("Connected to").waitFor();

    // With all nodes down, the page tries every address that it knows.
    await Promise.all([home.kill(), office.kill()]);
    await page.getByText("Connected to").waitFor({ state: "hidden" });
    assert.ok(sent.has(`${home.url} ${admin.token}`));
    assert.ok(!sent.has(`${laptop.url} ${admin.token}`), "the laptop has the new token");
    assert.ok(allowed === "all members" || !sent.has(`${laptop.url} ${stolen}`), "an announced address has the token");
    assert.equal(sent.has(`${office.url} ${admin.token}`), allowed !== "none");
  });
}
