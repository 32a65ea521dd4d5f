// Users with JWTs on three nodes, for the tests of shared folders.
import "fake-indexeddb/auto";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { Playground, until } from "./cluster.js";
import { signJwt, trustLogin } from "./login.js";
import { temporaryPath } from "./sqlite.js";

/** @import { TestContext } from "node:test" */

const realFetch = globalThis.fetch;
/** @type {Map<string, User>} */
const users = new Map();
globalThis.fetch = (input, init) => {
  const url = new URL(String(input));
  return users.get(url.hostname)?.forward(url, init) ?? realFetch(input, init);
};

/** A cluster in which users share their boards. @param {string[]} settings */
export async function startSharing(...settings) {
  const sharing = [
    "--jwt-write=users/{sub}/,clubs/{clubs}/",
    "--jwt-share=users/*/boards/*/",
    "--jwt-share-claims=sub,email,teams,iss",
  ];
  const login = await trustLogin(temporaryPath());
  // A cluster that accepts JWTs gives nobody a first token.
  const cluster = await Playground.start(...settings);
  const { token } = await new Grapevine({ nodes: cluster.urls[0] }).tokens.createFirst();
  cluster.headers = { Authorization: `Bearer ${token}` };
  await cluster.heal();
  const wait = settings.some((setting) => setting.startsWith("--token-wait-ms")) ? [] : ["--token-wait-ms=50"];
  await cluster.restart(...wait, ...login, ...sharing, ...settings);
  const admin = (node = 0) => new Grapevine({ nodes: cluster.urls[node], token });
  return { cluster, admin };
}

/** A person with one device, behind a load balancer and a bad network. */
export class User {
  device = uuid();
  node = 0;
  /** `none`, `offline`, `lost response` or `no stream`. */
  fault = "none";
  /** The URLs of the requests, and the keys in the pages. @type {string[]} */
  traffic = [];
  /** @type {LocalCopy} */
  copy = /** @type {any} */ (undefined);
  /** @type {AbortController[]} */
  #connections = [];

  /** @param {TestContext} t @param {Playground} cluster @param {{ sub?: string }} [claims] */
  constructor(t, cluster, claims) {
    this.name = claims?.sub ?? this.device;
    this.cluster = cluster;
    this.token = signJwt(this.name, claims);
    this.client = new Grapevine({
      nodes: `http://${this.device}`,
      token: this.token,
      allowPlaintext: true,
      rounds: 1,
      timeoutMs: 60_000,
    });
    users.set(this.device, this);
    t.after(() => this.copy?.close());
  }

  get member() {
    return `sub:${this.name}`;
  }

  board(id = "7") {
    return `users/${this.name}/boards/${id}/`;
  }

  /** Opens the copy, or reloads the page. @param {import("../src/client.js").CopyOptions} [options] */
  async open(options) {
    this.copy?.close();
    this.copy = await LocalCopy.open(this.client, { name: this.device, collections: ["maps", "counters"], ...options });
    return this;
  }

  /** Breaks the open connections. */
  connect(node = this.node, fault = "none") {
    [this.node, this.fault] = [node, fault];
    for (const connection of this.#connections.splice(0)) connection.abort();
  }

  /** Sends a request past the client. @param {string} method @param {string} path @param {unknown} [body] */
  async request(method, path, body, headers = {}) {
    const response = await realFetch(this.cluster.urls[this.node] + path, {
      method,
      headers: { Authorization: `Bearer ${this.token}`, "Content-Type": "application/json", ...headers },
      body: body === undefined ? undefined : JSON.stringify(body),
    });
    const text = await response.text();
    return { status: response.status, text, json: () => JSON.parse(text) };
  }

  /** @param {string} prefix @param {string | undefined} state */
  untilFolder(prefix, state, seconds = 20) {
    return until(() => this.copy.state.folders[prefix] === state, `the folder is ${state}`, seconds);
  }

  /** @param {string} prefix */
  async keys(prefix) {
    return (await this.copy.list("maps", prefix)).map(({ key }) => key.slice(prefix.length));
  }

  /** @param {URL} url @param {RequestInit} [request] */
  async forward({ pathname, search }, request = {}) {
    const { fault } = this;
    if (fault === "offline" || (fault === "no stream" && pathname === "/v1/watch")) throw new TypeError(fault);
    this.traffic.push(decodeURIComponent(pathname + search));
    const ending = new AbortController();
    this.#connections.push(ending);
    request.signal?.addEventListener("abort", () => ending.abort());
    if (request.signal?.aborted) ending.abort();
    const response = await realFetch(this.cluster.urls[this.node] + pathname + search, { ...request, signal: ending.signal });
    if (fault === "lost response" && request.method !== "GET") throw new TypeError(fault);
    return response;
  }
}

/**
 * Ann revokes Bob from her board 7, and an edit that has not seen this gives him `read`. Her board 8 has no conflict.
 * @param {User} ann
 */
export async function hideRevocation(ann) {
  const { maps } = ann.client;
  const [key, other] = ["7", "8"].map((id) => ann.board(id).slice(0, -1));
  for (const guard of [key, other]) await maps.put(guard, { title: "Plan", members: { "sub:bob": "write" } });
  const [{ version }] = (await maps.list({ prefix: key })).items;
  await maps.patch(key, { members: { "sub:bob": "none" } });
  const edit = { id: uuid(), at: 0, collection: "maps", key, op: "patch", patch: { members: { "sub:bob": "read" } }, version };
  await ann.request("POST", "/v1/merge", { now: 0, edits: [edit] });
  return key;
}
