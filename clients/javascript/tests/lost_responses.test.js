// One person never conflicts with themselves: whatever the network does, the edits of one copy end
// as in a plain dictionary. SEED and HISTORIES choose other random histories.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { later, Playground, until } from "./cluster.js";
import { editCurrent, refusals } from "./device.js";
import { COLLECTIONS, Dictionary, plainValue, seededChoice } from "./dictionary.js";

const SEED = Number(process.env.SEED ?? 0);
const HISTORIES = Number(process.env.HISTORIES ?? 5);
const STEPS = 8;
const isObject = (value) => value?.constructor === Object;

const realFetch = globalThis.fetch;
/** @type {Map<string, Device>} */
const devices = new Map();
globalThis.fetch = (input, init) => {
  const url = new URL(String(input));
  return devices.get(url.hostname)?.forward(url, init) ?? realFetch(input, init);
};

/** A local copy with one key, behind a load balancer and a bad network. */
class Device {
  /** @type {string[]} What has happened, for the message of a failure. */
  log = [];
  /** @type {RequestInit[]} The requests that are still on their way. */
  delayed = [];
  /** True if a node may go on without an earlier edit, because only that node refuses it. */
  isRefusedSomewhere = false;
  #fault = "offline";
  #node = "";
  /** @type {LocalCopy} */
  copy = /** @type {any} */ (undefined);

  /** @param {string} collection */
  constructor(collection, prefix = "") {
    this.key = prefix + uuid();
    this.collection = collection;
    this.model = new Dictionary(collection);
    devices.set(this.key, this);
  }

  async reload() {
    this.log.push("reload");
    this.copy?.close();
    const client = new Grapevine({ nodes: `http://${this.key}`, rounds: 1 });
    this.copy = await LocalCopy.open(client, { name: this.key, collections: [this.collection], prefix: this.key });
  }

  /** @param {any} edit */
  async edit(edit) {
    this.log.push(JSON.stringify(edit));
    this.model.apply(edit);
    await editCurrent(this.copy, { collection: this.collection, key: this.key, ...edit });
  }

  /** Synchronizes once, and goes offline again. @param {string} node */
  async sync(node, fault = "none") {
    await this.copy.sync().catch(() => {});
    [this.#node, this.#fault] = [node, fault];
    const error = await this.copy.sync().catch((error) => (error.isTemporary ? error.kind : Promise.reject(error)));
    this.#fault = "offline";
    this.log.push(`sync with ${node}, fault: ${fault}, error: ${error}`);
    return !error;
  }

  /** Lets the oldest delayed request arrive. @param {string} node */
  async deliver(node) {
    const request = this.delayed.shift();
    if (!request) return;
    const response = await realFetch(`${node}/v1/merge`, { ...request, signal: null });
    this.log.push(`late at ${node}: ${await response.text()}`);
  }

  /** @param {URL} url @param {RequestInit} [request] */
  async forward({ pathname, search }, request = {}) {
    const fault = this.#fault;
    const isMerge = pathname === "/v1/merge";
    if (isMerge && fault === "slow request") this.delayed.push(request);
    const isLost = isMerge ? fault.endsWith("request") : pathname === "/v1/changes" && fault === "lost download";
    if (isLost || fault === "offline" || pathname === "/v1/watch") throw new TypeError(fault);
    const response = await realFetch(this.#node + pathname + search, request);
    if (isMerge) this.log.push(`  ${await response.clone().text()}`);
    if (isMerge && fault === "lost response") throw new TypeError(fault);
    return response;
  }

  async checkCopy() {
    const value = plainValue(this.collection, await this.copy.get(this.collection, this.key));
    this.#assertEqual([value, await refusals(this.copy)], [this.model.value, []]);
  }

  /** Checks the value and the conflicts on a node. @param {string} node */
  async checkNode(node) {
    const url = `${node}/v1/${this.collection}/${this.key}`;
    const read = async () => {
      const response = await realFetch(this.collection === "sets" ? `${url}/members` : url);
      const text = await response.text();
      const json = this.collection === "kv" ? { text } : JSON.parse(text);
      const body = this.collection === "maps" ? { fields: json } : json;
      const hasConflicts = ["maps", "contacts"].includes(this.collection);
      const conflicts = hasConflicts ? await (await realFetch(`${url}/conflicts`)).json() : {};
      // "Limits" in `merging.md`: a value stays as a conflict if a node that lacks it turns it into an object.
      const isLimit = ({ value, shown }) => this.isRefusedSomewhere && !isObject(value) && isObject(shown.value);
      const listed = (conflicts.items ?? []).filter((conflict) => !isLimit(conflict));
      return [plainValue(this.collection, response.status === 404 ? undefined : body), listed];
    };
    // Nodes cancel duplicates in the background.
    const expected = [this.model.value, []];
    await until(async () => isDeepStrictEqual(await read(), expected), "").catch(() => {});
    this.#assertEqual(await read(), expected);
  }

  /** @param {unknown} actual @param {unknown} expected */
  #assertEqual(actual, expected) {
    const message = [...this.log, `${JSON.stringify(actual)} is not ${JSON.stringify(expected)}`];
    assert.deepEqual(actual, expected, message.join("\n"));
  }
}

for (const layout of [[], ["--replication-factor", "2"]])
  describe(layout.length ? "with a layout" : "without a layout", () => {
    /** @type {Playground} */
    let cluster;
    before(async () => {
      cluster = await Playground.start("--token-wait-ms", "50", ...layout);
    });
    after(async () => {
      for (const device of devices.values()) device.copy.close();
      await cluster.close();
    });

    /** Repairs the network, and compares everything with the models. @param {Device[]} all */
    async function finish(all) {
      await cluster.heal();
      await Promise.all(all.map((device) => until(() => device.sync(cluster.urls[0]), "the copy is sent")));
      for (const device of all) while (device.delayed.length) await device.deliver(cluster.urls[1]);
      await cluster.heal();
      for (const device of all) {
        for (const node of cluster.urls) await device.checkNode(node);
        await until(() => device.sync(cluster.urls[2]), "the copy is current");
        await device.checkCopy();
        device.copy.close();
      }
    }

    test("random histories end as in a plain dictionary", async () => {
      const faults = ["none", "lost request", "slow request", "lost response", "lost response", "lost download"];
      const histories = Array.from({ length: HISTORIES }, (_, index) => {
        const device = new Device(COLLECTIONS[(SEED + index) % COLLECTIONS.length]);
        device.log.push(`SEED=${SEED + index}`);
        return { device, choose: seededChoice(SEED + index) };
      });
      /** @param {(typeof histories)[0]} history */
      const run = async ({ device, choose }) => {
        for (let step = 0; step < STEPS; step++) {
          if (!device.copy || choose([true, false, false])) await device.reload();
          for (let left = choose([1, 1, 2]); left > 0; left--) await device.edit(device.model.randomEdit(choose));
          if (choose([true, false])) await device.deliver(choose(cluster.urls));
          await device.sync(choose(cluster.urls), choose(faults));
          // Until the nodes have corrected it, a count that two of them have applied shows twice.
          if (device.collection !== "counters") await device.checkCopy();
        }
      };
      for (const cut of ["node-1", undefined, "node-2"]) {
        await (cut ? cluster.cut(cut) : cluster.heal());
        for (const { device } of histories) device.log.push(`cut: ${cut} of ${cluster.urls}`);
        await Promise.all(histories.map(run));
      }
      await finish(histories.map(({ device }) => device));
    });

    /** Separates all nodes. Each gets a schema that refuses other words. @param {string} prefix @param {string[][]} words */
    async function separate(prefix, words) {
      for (const name of ["node-1", "node-2"]) await cluster.cut(name);
      for (const [index, nodes] of cluster.urls.entries()) {
        const field = { not: { enum: ["", ...words[index]] } };
        await new Grapevine({ nodes }).schemas.put(prefix, { properties: { a: field, b: field } });
      }
    }

    /** @param {string} prefix @param {Device[]} all */
    async function finishWithoutSchema(prefix, all) {
      await cluster.heal();
      await new Grapevine({ nodes: cluster.urls[0] }).schemas.delete(prefix);
      await finish(all);
    }

    test("random histories with refusals and separated nodes end as in a plain dictionary", {
      skip: layout.length > 0,
    }, async () => {
      const faults = ["none", "none", "lost request", "lost response", "lost response", "lost download"];
      await separate("strict-", [["four"], ["four", "three"], ["four"]]);
      const all = Array.from({ length: HISTORIES }, () => new Device("maps", "strict-"));
      const histories = all.map(async (device, index) => {
        const choose = seededChoice(SEED + index);
        device.isRefusedSomewhere = true;
        device.log.push(`SEED=${SEED + index} with ${cluster.urls}`);
        await device.reload();
        for (let step = 0; step < STEPS; step++) {
          await device.edit(device.model.randomEdit(choose));
          for (let left = choose([0, 1, 1, 2]); left > 0; left--) await device.sync(choose(cluster.urls), choose(faults));
        }
        if (choose([true, false])) await device.edit({ op: "delete" });
        await device.sync(choose(cluster.urls));
      });
      await Promise.all(histories);
      await finishWithoutSchema("strict-", all);
    });

    test("a deletion or a removal cancels the edits of its copy on other nodes", { skip: layout.length > 0 }, async () => {
      const [a, b] = cluster.urls;
      const patch = (patch) => ({ op: "patch", patch });
      const stories = [
        // A has the creation. B refuses it, so the correction gets a new id.
        [patch({ a: "bad", b: "x" }), [a, "lost response"], [b], patch({ a: "good" }), [b, "lost response"], [b]],
        // A has the corrected creation, and B refuses the next save.
        [patch({ a: "" }), [a], patch({ a: "bad", b: "x" }), [a, "lost response"], patch({ b: "" }), [b], patch({ b: "y" })],
        // A has confirmed the creation, but B refuses its repeat.
        [patch({ a: "bad", b: "x" }), [a, "lost download"]],
      ];
      // B has a deletion only as a repeat, and refuses the creation that A got after it.
      const recreated = [patch({ a: "x" }), [a], { op: "delete" }, [b], patch({ a: "bad" }), [a], patch({ b: "y" }), [b]];
      await separate("story-", [[], ["bad"], []]);
      const all = [];
      const ended = stories.flatMap((story) => [{ op: "delete" }, patch({ a: null })].map((last) => [...story, last, [b]]));
      for (const story of [...ended, recreated]) {
        const device = new Device("maps", "story-");
        all.push(device);
        await device.reload();
        for (const step of story) await (step.op ? device.edit(step) : device.sync(...step));
      }
      await finishWithoutSchema("story-", all);
    });

    test("the deletion of an own record that somebody has replaced is a concurrent one", async () => {
      await cluster.heal();
      const [node] = cluster.urls;
      const { maps } = new Grapevine({ nodes: node });
      const device = new Device("maps");
      await device.reload();
      await device.edit({ op: "patch", patch: { a: "mine" } });
      await device.sync(node, "lost download");
      await cluster.heal();
      await maps.put(device.key, { b: "theirs" });
      await cluster.heal();
      await device.edit({ op: "delete" });
      await until(() => device.sync(node), "the deletion is sent");
      device.model.value = { b: "theirs" };
      await device.checkCopy();
      await finish([device]);
    });

    /** Returns a key that the first two nodes store, so that each can apply an edit while the first is cut off. */
    async function sharedKey() {
      const client = new Grapevine({ nodes: cluster.urls[0] });
      for (;;) {
        const key = uuid();
        if (!layout.length) return key;
        /** @type {import("../src/api.js").KeyLocation} */
        const { replicas } = await client.request("GET", "/v1/cluster/locate", { query: { key } });
        if (replicas.every(({ name }) => name !== "node-3")) return key;
      }
    }

    test("an edit follows its predecessors from earlier requests", { skip: layout.length > 0 }, async () => {
      const device = new Device("maps");
      await device.reload();
      for (let number = 0; number < 520; number++) await device.edit({ op: "patch", patch: { [number]: number } });
      await device.sync(cluster.urls[0], "lost response");
      await device.reload();
      await device.edit({ op: "delete" });
      await finish([device]);
    });

    test("an edit that two nodes have applied is one conflict if it loses", { skip: layout.length > 0 }, async () => {
      const [first, second] = cluster.urls.map((url) => new Grapevine({ nodes: url }));
      for (const collection of ["contacts", "maps"]) {
        const key = uuid();
        const path = `/v1/${collection}/${key}`;
        await first.request("PUT", path, { json: { name: "Hedy Lamarr", title: "Inventor" } });
        await cluster.heal();
        await cluster.cut("node-1");
        const edit = { id: uuid(), at: Date.now() - 60_000, collection, key, op: "patch", patch: { title: "Actress" } };
        for (const node of [first, second]) await node.request("POST", "/v1/merge", { json: { now: Date.now(), edits: [edit] } });
        await cluster.heal();
        /** @type {{ items: { value: string }[] }} */
        const { items } = await second.request("GET", `${path}/conflicts`);
        assert.deepEqual(
          items.map(({ value }) => value),
          ["Actress"],
        );
      }
    });

    test("choosing a value keeps the conflict of an edit that two nodes have applied", async () => {
      const [first, second] = cluster.urls.map((nodes) => new Grapevine({ nodes }));
      const key = await sharedKey();
      await second.maps.put(key, { title: "Pump" });
      const [{ version }] = (await second.maps.list({ prefix: key })).items;
      await cluster.heal();
      await cluster.cut("node-1");
      const sites = [{ $replace: { a: "ann" } }, { $replace: { a: "bob", b: "bob" } }, { b: "cy" }];
      for (const [index, site] of sites.entries()) {
        await later();
        const edit = { id: uuid(), at: 0, collection: "maps", key, op: "patch", patch: { site }, version };
        for (const node of index === 1 ? [first, second] : [second])
          await node.request("POST", "/v1/merge", { json: { now: 0, edits: [edit] } });
      }
      await cluster.heal();
      const { items } = await second.maps.conflicts(key);
      await second.maps.choose(key, items.find(({ value }) => JSON.stringify(value).includes("ann"))?.id ?? assert.fail());
      await cluster.heal();
      for (const { maps } of [first, second])
        assert.deepEqual(
          (await maps.conflicts(key)).items.map(({ value }) => value),
          [{ a: "bob", b: "bob" }],
        );
    });

    test("a deletion that two nodes have applied takes no field of the record that replaces it", async () => {
      const [first, second] = cluster.urls.map((nodes) => new Grapevine({ nodes }));
      const key = await sharedKey();
      const readVersion = async () => (await second.maps.list({ prefix: key })).items[0].version;
      /** @param {Grapevine} node @param {object} edit */
      const merge = (node, edit) =>
        node.request("POST", "/v1/merge", { json: { now: 0, edits: [{ at: 0, collection: "maps", key, ...edit }] } });
      await second.maps.put(key, { title: "old" });
      await cluster.heal();
      await cluster.cut("node-1");
      // The first node lacks this write, so its copy of the deletion leaves a cancellation.
      await second.maps.patch(key, { text: "old" });
      const deletion = { id: uuid(), op: "delete", version: await readVersion() };
      for (const node of [first, second]) await merge(node, deletion);
      await second.maps.put(key, { title: "new", text: "a" });
      const version = await readVersion();
      await cluster.heal();
      await merge(second, { id: uuid(), op: "patch", patch: { text: "b" }, creates: [], version });
      await cluster.heal();
      assert.deepEqual(await second.maps.get(key), { title: "new", text: "b" });
    });

    test("a plain HTTP client can send its edits again, to any node", async () => {
      await cluster.cut("node-1");
      const histories = Array.from({ length: HISTORIES }, async (_, index) => {
        const device = new Device(COLLECTIONS[(SEED + index) % COLLECTIONS.length]);
        const { collection, key, model } = device;
        const choose = seededChoice(SEED + index);
        /** @type {object[]} */
        const edits = [];
        const send = async (/** @type {string} */ node) => {
          const call = { json: { now: Date.now(), edits } };
          const result = await new Grapevine({ nodes: node, rounds: 1 }).request("POST", "/v1/merge", call).catch(String);
          device.log.push(`${node}: ${JSON.stringify([edits.at(-1), result])}`);
          return /** @type {import("../src/api.js").MergeResults} */ (result).results;
        };
        for (let left = choose([2, 3, 6]); left > 0; left--) {
          const edit = model.randomEdit(choose);
          model.apply(edit);
          const at = Date.now();
          edits.push({ id: uuid(), at, ...(collection === "kv" && { not_after: at }), collection, key, ...edit });
          await send(choose(cluster.urls));
        }
        await until(() => send(cluster.urls[1]), "the edits have results");
        await device.reload();
        return device;
      });
      await finish(await Promise.all(histories));
    });
  });
