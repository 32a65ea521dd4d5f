// A copy never stalls and never misfiles an edit (invariant 40). Two users share a device with two
// tabs, and accidents happen in random order. After each, the copy must match a model, with an empty
// queue. SEED and HISTORIES choose other histories.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { openDatabase } from "../src/copy/database.js";
import { Playground, until } from "./cluster.js";
import { Dictionary, seededChoice } from "./dictionary.js";

const SEED = Number(process.env.SEED ?? 0);
const HISTORIES = Number(process.env.HISTORIES ?? 1);
const MAX_ENTITIES = 17;
/** A bad line breaks during any transfer with more characters. */
const LINE_CHARS = 50_000;

const realFetch = globalThis.fetch;
/** @type {Playground} */
let cluster;
let adminToken = "";

before(async () => {
  cluster = await Playground.start("--token-wait-ms", "50");
  adminToken = (await new Grapevine({ nodes: cluster.urls[0] }).tokens.createFirst()).token;
  cluster.headers = { Authorization: `Bearer ${adminToken}` };
});
after(() => cluster.close());

class Device {
  root = `${uuid()}/`;
  /** The records that all nodes must have in the end. @type {Map<string, unknown>} */
  model = new Map();
  /** The keys of the edits that each user must find refused. @type {Record<string, string[]>} */
  refused = { ann: [], bob: [] };
  /** @type {Record<string, string>} */
  tokens = {};
  /** @type {{ client: Grapevine, copy: LocalCopy }[]} */
  tabs = [];
  /** @type {string[]} */
  log = [];
  user = "ann";
  isInTeam = true;
  node = 0;
  fault = "none";

  /** @param {number} seed */
  constructor(seed) {
    this.choose = seededChoice(seed);
  }

  get token() {
    return this.tokens[`${this.user} ${this.isInTeam}`];
  }

  get copy() {
    return this.tabs[0].copy;
  }

  get colleague() {
    return new Grapevine({ nodes: cluster.urls[this.node], token: adminToken });
  }

  async start() {
    for (const name of ["ann", "bob"])
      for (const owners of [[name], [name, "team"]]) {
        const rights = owners.map((owner) => ({ role: "write", prefix: `${this.root}${owner}/` }));
        /** @type {{ token: string }} */
        const { token } = await this.colleague.request("POST", "/v1/tokens", { json: { name, rights } });
        this.tokens[`${name} ${owners.length > 1}`] = token;
      }
    await cluster.heal();
    await this.reload();
  }

  close() {
    for (const { copy } of this.tabs.splice(0)) copy.close();
  }

  async reload() {
    this.close();
    while (this.tabs.length < 2) {
      const client = new Grapevine({ nodes: "http://balancer", token: this.token, allowPlaintext: true, rounds: 1 });
      const options = { name: this.root, collections: ["maps"], prefix: this.root, maxEntities: MAX_ENTITIES };
      this.tabs.push({ client, copy: await LocalCopy.open(client, options) });
    }
  }

  setToken(token = this.token) {
    for (const { client } of this.tabs) client.token = token;
  }

  /** @param {URL} url @param {RequestInit} [request] */
  async forward({ pathname, search }, request = {}) {
    const { fault } = this;
    const breaks = (/** @type {unknown} */ body) => fault === "bad line" && String(body).length > LINE_CHARS;
    if (fault === "offline" || pathname === "/v1/watch" || breaks(request.body)) throw new TypeError(fault);
    if (fault === "firewall") return new Response("<h1>Forbidden</h1>", { status: 403 });
    const response = await realFetch(cluster.urls[this.node] + pathname + search, request);
    const body = await response.text();
    if (fault === "lost response") throw new TypeError(fault);
    // The headers arrive before the line breaks.
    const broken = new ReadableStream({ pull: (controller) => controller.error(new TypeError(fault)) });
    return new Response(breaks(body) ? broken : body, response);
  }

  /** @param {string} id @param {unknown} fields */
  #expect(id, fields) {
    this.log.push(`  ${id}: ${JSON.stringify(fields)?.slice(0, 80)}`);
    if (fields) this.model.set(id, fields);
    else this.model.delete(id);
  }

  /** Edits a record of the user. @param {any} [edit] */
  async edit(name = this.choose(["1", "2"]), edit = undefined) {
    const id = `${this.user}/${name}`;
    const record = Object.assign(new Dictionary("maps"), { value: this.model.get(id) });
    edit ??= record.randomEdit(this.choose);
    record.apply(edit);
    await this.copy.edit({ collection: "maps", key: this.root + id, ...edit });
    this.#expect(id, record.value);
  }

  /** Lets a colleague write or delete a record. @param {string} id @param {Record<string, unknown>} [fields] */
  async write(id, fields) {
    const { maps } = this.colleague;
    await (fields ? maps.put(this.root + id, fields) : maps.delete(this.root + id));
    this.#expect(id, fields);
  }

  async attempt() {
    for (const { copy } of this.tabs) await copy.sync().catch(() => {});
  }

  /** Checks progress: the queue empties, and each tab gets the records that its user may read. */
  async settle() {
    const owners = this.isInTeam ? [this.user, "team"] : [this.user];
    const isVisible = (/** @type {string} */ id) =>
      owners.includes(id.split("/")[0]) || this.refused[this.user].includes(this.root + id);
    const records = Object.fromEntries([...this.model].filter(([id]) => isVisible(id)));
    const expected = {
      records,
      listed: Object.keys(records).length,
      refused: this.refused[this.user],
      error: undefined,
    };
    for (const { copy } of this.tabs) {
      /** @type {unknown} */
      let actual;
      const matches = async () => {
        const error = await copy.sync().catch(String);
        const rows = (await copy.list("maps")).map(({ key, value }) => [key.slice(this.root.length), value.fields]);
        const refused = (await copy.pending()).map(({ key, refusal }) => refusal && key);
        const listed = (await copy.collection(this.root).list({ order: "title" })).length;
        actual = { records: Object.fromEntries(rows), listed, refused, error };
        return isDeepStrictEqual(actual, expected);
      };
      await until(matches, "the copy catches up").catch(() => {});
      assert.deepEqual(actual, expected);
    }
  }

  async switchUser() {
    await this.choose(this.tabs).copy.clear();
    this.user = this.user === "ann" ? "bob" : "ann";
    this.fault = "none";
    this.setToken();
    await this.settle();
  }
}

/** @type {Record<string, (device: Device) => Promise<unknown>>} */
const ACCIDENTS = {
  async "the node dies with writes that the others lack"(device) {
    await cluster.heal();
    await cluster.cut(`node-${device.node + 1}`);
    await device.write("team/last", { text: uuid() });
    await device.edit();
    await device.settle();
    device.node = (device.node + 1) % cluster.urls.length;
    await device.write("team/next", { text: uuid() });
    await device.settle();
    assert(device.copy.state.isBehind);
  },
  async "the user signs out with an unsent edit"(device) {
    // A cleared copy cannot show the writes that only a dead node has.
    await cluster.heal();
    device.fault = "offline";
    await device.edit();
    await device.switchUser();
  },
  async "the token is empty"(device) {
    device.setToken("");
    await device.edit().catch((error) => assert.equal(error.kind, "signed-out"));
    device.setToken();
  },
  async "a firewall responds"(device) {
    device.fault = "firewall";
    await device.edit();
    await device.attempt();
  },
  async "responses are lost"(device) {
    device.fault = "lost response";
    await device.edit();
    await device.attempt();
  },
  async "a deleted record is updated"(device) {
    await device.write("team/deleted", { title: "Van", status: "open" });
    await device.settle();
    const records = device.copy.collection(device.root);
    const form = records.form((await records.get("team/deleted")) ?? assert.fail());
    await device.write("team/deleted");
    await device.settle();
    await form.save({ status: "done" });
    const [change] = (await device.copy.pending()).filter(({ state }) => state === "set_aside");
    assert.deepEqual(change.edits[0].fields, { title: "Van", status: "done" });
    await device.copy.discard(change);
  },
  async "the line breaks during large transfers"(device) {
    device.fault = "bad line";
    const fields = { photo: "x".repeat(LINE_CHARS / 4) };
    const names = ["a", "b", "c", "d", "e", "f"];
    await Promise.all(names.map((name) => device.edit(name, { op: "put", fields })));
    await device.settle();
  },
  async "titles cannot be compared"(device) {
    for (const id of ["team/odd", "team/odder"]) await device.write(id, { title: { toString: 1 } });
  },
  async "the copy is too large for a while"(device) {
    await cluster.heal();
    const ids = Array.from({ length: MAX_ENTITIES + 1 }, (_, index) => `team/${index}`);
    await Promise.all(ids.map((id) => device.write(id, { title: id })));
    await until(() => device.attempt().then(() => device.copy.state.partial.length), "the copy is too large");
    await Promise.all(ids.map((id) => device.write(id)));
  },
  async "the user leaves the team for a while"(device) {
    await cluster.heal();
    await device.write("team/secret", { title: "Van" });
    await device.settle();
    device.fault = "offline";
    const key = `${device.root}team/unsent`;
    await device.copy.edit({ collection: "maps", key, op: "put", fields: { title: "Bus" } });
    device.refused[device.user].push(key);
    device.model.set("team/unsent", { title: "Bus" });
    device.isInTeam = false;
    device.setToken();
    device.fault = "none";
    await device.settle();
    // The first user has the database with the name of the copy.
    const database = await openDatabase(device.root);
    const keys = await database.read(["entities"], ({ entities }) => entities.keys());
    database.close();
    assert.doesNotMatch(String(keys), /team/);
    device.refused[device.user].pop();
    device.isInTeam = true;
    device.setToken();
  },
};

for (let seed = SEED; seed < SEED + HISTORIES; seed++)
  test(`a copy makes progress after each accident, with SEED=${seed}`, async (context) => {
    const device = new Device(seed);
    context.after(() => device.close());
    globalThis.fetch = (input, init) => {
      const url = new URL(String(input));
      return url.hostname === "balancer" ? device.forward(url, init) : realFetch(input, init);
    };
    try {
      await device.start();
      await device.settle();
      for (const names = Object.keys(ACCIDENTS); names.length;) {
        const [name] = names.splice(device.choose([...names.keys()]), 1);
        device.log.push(name);
        await ACCIDENTS[name](device);
        if (device.choose([true, false, false])) await device.reload();
        device.fault = "none";
        await device.settle();
        await device.edit();
      }
      // Each user reads everything again, so the nodes must match the model too.
      await cluster.heal();
      await device.switchUser();
      await device.switchUser();
    } catch (error) {
      context.diagnostic(device.log.join("\n"));
      throw error;
    }
  });
