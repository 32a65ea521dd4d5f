// Pages and streams with a filter send at most the keys of the other records.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { after, before, describe, test } from "node:test";
import { Grapevine } from "../src/client.js";
import { Cluster, Link, program, until } from "./cluster.js";

/** @import { ChangesPage } from "../src/api.js" */
/** @import { Change } from "../src/client.js" */

/** @param {Change} change */
const summary = ({ key, left, deleted, value }) =>
  `${key.slice(2)}${left ? " left" : ""}${deleted ? " deleted" : ""}${value ? " whole" : ""}`;

/**
 * @param {import("node:test").TestContext} t
 * @param {Grapevine} client
 * @param {Parameters<Grapevine["watch"]>[0]} filter
 * @returns {Promise<string[]>}
 */
function follow(t, client, filter) {
  /** @type {string[]} */
  const events = [];
  return new Promise((resolve, onError) => {
    const onState = (/** @type {boolean} */ isConnected) => isConnected && resolve(events);
    const subscription = client.watch(filter, (change) => events.push(summary(change)), { onState, onError });
    t.after(() => subscription.close());
  });
}

for (const hasLayout of [false, true])
  describe(hasLayout ? "with a layout" : "without a layout", () => {
    /** @type {Cluster} */
    let cluster;
    /** @type {Grapevine} */
    let office;
    const newClient = () => new Grapevine({ nodes: cluster.nodes[0].url });
    before(async () => {
      cluster = await Cluster.start(hasLayout ? 2 : 1);
      office = newClient();
      const command = ["cluster", "rebalance", "--replication-factor", "1", "--yes", "--node", office.nodes[0]];
      if (hasLayout) execFileSync(program, command, { stdio: "pipe" });
    });
    after(() => cluster.close());

    test("a first reading has only matches, and a later one the keys of the others", async () => {
      const query = { collection: "maps", prefix: "a/", where: '{"team":"red"}', limit: 1 };
      /** @type {string | undefined} */
      let since;
      const read = async () => {
        const items = [];
        for (;;) {
          /** @type {ChangesPage} */
          const page = await office.request("GET", "/v1/changes", { query: { ...query, since } });
          since = page.token;
          items.push(...page.items.map(summary));
          if (!page.next) return items.sort();
        }
      };
      for (const [id, team] of ["red", "red", "blue", "blue"].entries()) await office.maps.put(`a/${id}`, { team });
      assert.deepEqual(await read(), ["0 whole", "1 whole"]);
      await office.maps.delete("a/0");
      for (const [id, team] of ["blue", "red", "green"].entries()) await office.maps.patch(`a/${id + 1}`, { team });
      assert.deepEqual(await read(), ["0 deleted", "1 left", "2 whole", "3 left"]);
      for (const wrong of [{ collection: "kv" }, { where: "[]" }, { where_by_prefix: '{"team":"red"}' }])
        await assert.rejects(office.request("GET", "/v1/changes", { query: { ...query, ...wrong } }), { status: 400 });
    });

    test("each subscriber of one stream hears only of its own records", async (t) => {
      await office.maps.put("b/1", { team: "red" });
      const client = newClient();
      const filters = [{ team: "red" }, { team: "blue" }, undefined];
      const [red, blue, all] = await Promise.all(filters.map((where) => follow(t, client, { prefix: "b/", where })));
      for (const [index, patch] of [{ note: 1 }, { team: "blue" }, { note: 2 }, { team: "green" }].entries()) {
        await office.maps.patch("b/1", patch);
        await until(() => all.length > index, "the change arrives");
      }
      assert.deepEqual(red, ["1 whole", "1 left", ...(hasLayout ? ["1 left"] : [])]);
      assert.deepEqual(blue, ["1 whole", "1 whole", "1 left"]);
    });

    test("a record leaves after a reconnect, and after its field has expired", async (t) => {
      const link = await Link.to(cluster.nodes[0].http);
      t.after(() => link.close());
      for (const key of ["c/1", "c/2"]) await office.maps.put(key, { team: "red" });
      const red = await follow(t, new Grapevine({ nodes: link.url }), { prefix: "c/", where: { team: "red" } });
      await office.request("PUT", "/v1/maps/c%2F2", { json: { team: "red" }, query: { ttl: 1 } });
      link.set("partitioned");
      for (const team of ["blue", "green"]) await office.maps.patch("c/1", { team });
      link.set("open");
      await until(async () => red.includes("1 left") && !(await office.maps.get("c/2")), "one leaves, one expires");
      await office.maps.put("c/2", { note: 1 });
      await until(() => red.includes("2 left") || red.includes("2 deleted"), "the expired record leaves");
    });

    if (hasLayout) return;

    test("a client can follow more filters than fit into one request", async (t) => {
      const client = newClient();
      const all = await Promise.all(
        Array.from({ length: 110 }, (_, team) => follow(t, client, { prefix: "d/", where: { team } })),
      );
      for (const team of [0, 109]) {
        await office.maps.put("d/1", { team });
        await until(() => all[team].length, "the record enters");
      }
      await until(() => all.flat().length === 3, "the changes arrive");
      assert.deepEqual([all[0], all[109]], [["1 whole", "1 left"], ["1 whole"]]);
    });

    test("the command line says that a record has left", async (t) => {
      const command = spawn(program, ["watch", "--prefix", "e/", "--where", "team=red", "--node", office.nodes[0]]);
      t.after(() => command.kill());
      let output = "";
      command.stdout.on("data", (bytes) => {
        output += bytes;
      });
      await until(async () => {
        for (const team of ["red", "blue"]) await office.maps.put("e/1", { team });
        return output.includes("maps e/1  does not match");
      }, "the record leaves");
      assert.doesNotMatch(output, /"blue"/);
    });
  });
