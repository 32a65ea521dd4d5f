// @ts-check
/**
 * A client for Grapevine, a replicated store in which every node accepts writes at any time.
 *
 * It runs in browsers and in Node 20.3 or later, and needs nothing else. Every node serves it at `/client.js`.
 *
 * ```js
 * import { Grapevine } from "http://127.0.0.1:7801/client.js";
 * const grapevine = new Grapevine({ nodes: ["http://127.0.0.1:7801", "http://127.0.0.1:7802"] });
 * await grapevine.kv.put("greeting", "hello");
 * ```
 *
 * If a node fails, the client goes on with the next one. It repeats only what is safe to repeat. `LocalCopy` keeps data in
 * the browser, for reads and edits without a network.
 *
 * @module
 */

/** How long a node may take to answer, in milliseconds. */
const TIMEOUT_MS = 10_000;
/** How often the client asks all nodes before it gives up, with a pause between two rounds. */
const ROUNDS = 3;
const FIRST_PAUSE_MS = 150;
const MAX_PAUSE_MS = 5_000;
/** A node that answered this recently gets a write that must not be repeated. Others are asked for a sign of life first. */
const FRESH_MS = 1_000;
/** A stream that is silent for this long is broken: a node sends something every 15 seconds. */
const SILENCE_MS = 45_000;
/** A subscription remembers this many messages, to leave out repeated ones; a copy as many versions. */
const MAX_REMEMBERED = 10_000;
/** The most nodes that the client knows. */
const MAX_NODES = 64;
/** The problems after which a write may have happened. Other answers say that nothing was written. */
const IN_DOUBT = ["internal", "unavailable", "timeout", "insufficient-storage"];
/** What Node says when it could not connect, so that nothing was sent. */
const NOT_CONNECTED = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT"];

/**
 * @typedef {object} ClientOptions
 * @property {string | string[]} [nodes] The addresses of the nodes, such as `https://ship.example:7801`. Without them, the
 *   client uses the node that served this file, and asks it for the others.
 * @property {string} [token] The access token.
 * @property {number} [timeoutMs] How long a node may take to answer.
 * @property {number} [rounds] How often to ask all nodes before giving up.
 */

/**
 * @typedef {object} Call
 * @property {Record<string, string | number | boolean | null | undefined>} [query]
 * @property {Record<string, string>} [headers]
 * @property {unknown} [json] The body, as JSON.
 * @property {BodyInit} [body] The body, in another format. Set its `Content-Type` in `headers`.
 * @property {boolean} [repeatable] Whether sending the request twice has the same effect as sending it once. The default is
 *   true, except for `POST`.
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs]
 */

/** @template T @typedef {{ items: T[], next: string | null }} Page A part of a list. `next` is the `cursor` of the next one. */
/** @typedef {{ limit?: number, cursor?: string | null }} Paging */
/** @typedef {{ id?: string, label?: string | null }} Entry */
/** @typedef {Entry & { number: string, e164?: string | null }} Phone */
/** @typedef {Entry & { address: string }} Email */
/** @typedef {Entry & { url: string }} Url */
/** @typedef {Entry & Partial<Record<"street" | "locality" | "region" | "postal_code" | "country" | "po_box" | "extended", string | null>>} Address */
/** @typedef {Partial<Record<"family" | "given" | "additional" | "prefix" | "suffix", string | null>>} NameParts */
/** @typedef {{ href?: string, media_type?: string, bytes?: number, uri?: string, problem?: string }} Photo */
/**
 * @typedef {object} Contact
 * @property {string} id
 * @property {string} name
 * @property {NameParts | null} name_parts
 * @property {string | null} nickname
 * @property {string | null} organization
 * @property {string | null} title
 * @property {string | null} birthday
 * @property {string | null} address
 * @property {string | null} note
 * @property {Phone[]} phones
 * @property {Email[]} emails
 * @property {Url[]} urls
 * @property {Address[]} addresses
 * @property {string[]} groups
 * @property {Photo | null} photo
 * @property {string} created_at
 * @property {string} updated_at
 * @property {boolean} revived
 * @property {number} conflicts
 * @property {string[]} vcard
 * @property {string} version
 */
/** @typedef {{ value: any, deleted: boolean, replica: string, node: string | null, at: string }} FieldVersion */
/** @typedef {FieldVersion & { id: string, contact: string, field: string, element: string | null, shown: FieldVersion }} Conflict */
/** @typedef {{ field: string, element: string | null, before: any, after: any }} FieldChange */
/** @typedef {{ at: string, replica: string, node: string | null, change: "edited" | "removed" | "came_back", fields: FieldChange[] }} ContactChange */
/** @typedef {{ reason: "phone" | "email" | "name", value: string, contacts: { id: string, name: string }[], more: boolean }} Duplicates */
/** @typedef {{ index: number, id: string | null, name: string | null, status: "created" | "updated" | "unchanged" | "group" | "rejected", taken: string[], kept: string[], rejected?: { property: string, problem: string }[], problem?: string }} CardReport */
/** @typedef {{ created: number, updated: number, unchanged: number, groups: number, rejected: number, rejected_values: number, stray_lines: number, ignored_columns?: string[] }} ImportCounts */
/** @typedef {{ name: string, value: number | bigint }} Counter `value` is a `bigint` if a `number` cannot hold it exactly. */
/** @typedef {{ writer: string, value: number | bigint, counted: number | bigint }} Tally */
/** @typedef {{ key: string, content_type: string, size: number, updated_at: string, expires_at?: string }} KeyEntry */
/** @typedef {Record<string, any>} Fields A JSON object. */
/** @typedef {{ key: string, fields: Fields, conflicts: number, revived: boolean, updated_at: string, expires_at?: string, version: string }} MapEntry */
/** @typedef {{ field: string, value: any, at: string, by: string }} LostField A value that somebody set without having seen the shown one. */
/** @typedef {string | { $base64: string }} SetMember A member of a set. The second form is for bytes that are not text. */
/** @typedef {{ id: string, topic: string, author: string, body: string, at: string }} Message */
/** @typedef {{ topic: string, retain_count: number | null, retain_seconds: number | null }} TopicSettings */
/** @typedef {{ collection: string, key: string, deleted: boolean, value?: any }} Change */
/** @typedef {{ name: string, replica: string, http: string, peer: string, alive: boolean, agrees: boolean, lag: number | null, last_heard_ms: number | null, clock_offset_ms: number | null }} Member */
/**
 * @typedef {object} ClusterStatus
 * @property {{ name: string, cluster: string, replica: string | null, http: string, peer: string, root: string, clock_fault: string | null, uptime_ms: number, version: string }} node
 * @property {Member[]} members
 * @property {{ name: string, address: string, reason: string, offset_ms: number | null, since: string }[]} refused
 * @property {{ name: string, replicas: string[] }[]} namesakes
 * @property {{ partitions_collected: number, garbage: number, remembered: number, remembered_bytes: number, blocked_by: { name: string, replica: string, why: string, blocked_ms: number }[] }} collection
 * @property {{ name: string, replica: string, partition: number, lasted_ms: number }[]} divergences
 * @property {{ damaged: number, divergences: number, clashes: number }} alarms
 */
/** @typedef {{ name: string, holder: string, token: number, ttl: number, since: string, until: string, left_ms: number }} Lease `token` is the fencing token. */
/** @typedef {{ id: string, name: string, role: string, collection: string | null, prefix: string | null, key: string | null, created_at: string, expires_at: string | null }} AccessToken */

/** An error of a request. `mayHaveHappened` says whether a write may have taken effect in spite of it. */
export class GrapevineError extends Error {
  /**
   * @param {string} message
   * @param {{ kind: string, status?: number, field?: string, node?: string, mayHaveHappened?: boolean, problem?: any, cause?: unknown }} about
   */
  constructor(message, about) {
    super(message, { cause: about.cause });
    this.name = "GrapevineError";
    /** The end of the problem's `type`, such as `not-found`, or `unreachable` if no node answered. */
    this.kind = about.kind;
    /** The HTTP status, or 0. */
    this.status = about.status ?? 0;
    /** The field, parameter or header that is wrong. */
    this.field = about.field;
    this.node = about.node;
    this.mayHaveHappened = about.mayHaveHappened ?? false;
    /** The whole problem document. */
    this.problem = about.problem;
  }

  /** Whether another node, or the same one later, may give another answer. */
  get isTemporary() {
    return (this.status === 0 || this.status >= 500) && this.kind !== "not-converged";
  }
}

/** A client for a cluster. */
export class Grapevine {
  /** @type {string[]} */
  #nodes;
  /** The node that answered last gets the next request. */
  #preferred = 0;
  /** @type {Map<string, number>} When each node last answered. */
  #answered = new Map();
  /** Names the writes of this client, so that every node shows them to it. */
  #session = "";
  /** @type {Record<string, string>} The headers that name the lease under which this client writes. */
  #lease = {};
  #discovers;
  #timeoutMs;
  #rounds;

  /** @param {ClientOptions} [options] */
  constructor(options = {}) {
    const nodes = [options.nodes ?? []].flat();
    this.#discovers = nodes.length === 0;
    if (this.#discovers && !import.meta.url.startsWith("http"))
      throw new TypeError("nodes is missing: give the address of a node");
    if (this.#discovers) nodes.push(import.meta.url);
    this.#nodes = [...new Set(nodes.map((node) => new URL(node).origin))].slice(0, MAX_NODES);
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
    this.#rounds = options.rounds ?? ROUNDS;
    /** The access token. It can be changed at any time. */
    this.token = options.token ?? "";
    this.contacts = new Contacts(this);
    this.counters = new Counters(this);
    this.kv = new KeyValues(this);
    this.maps = new Maps(this);
    this.sets = new Sets(this);
    this.topics = new Topics(this);
    this.cluster = new Cluster(this);
    this.tokens = new Tokens(this);
    this.leases = new Leases(this);
  }

  /**
   * Returns a client that writes key-values and maps as the holder of a lease. From its first write on, nobody else can write
   * to a key, and a write of an earlier holder never replaces that of a later one.
   * @param {Pick<Lease, "name" | "token">} lease
   */
  underLease({ name, token }) {
    const options = { nodes: this.nodes, token: this.token, timeoutMs: this.#timeoutMs, rounds: this.#rounds };
    const client = new Grapevine(options);
    client.#session = this.#session;
    client.#lease = { "Grapevine-Lease": encodeURIComponent(name), "Grapevine-Fencing-Token": String(token) };
    return client;
  }

  /** The addresses of the nodes, beginning with the one that answered last. */
  get nodes() {
    return [...this.#nodes.slice(this.#preferred), ...this.#nodes.slice(0, this.#preferred)];
  }

  /**
   * Adds a node, in case that the others fail.
   * @param {string} address
   */
  addNode(address) {
    const { origin } = new URL(address);
    if (!this.#nodes.includes(origin) && this.#nodes.length < MAX_NODES) this.#nodes.push(origin);
  }

  /** Asks the cluster for its members, and adds them to the nodes. */
  async discover() {
    const { members } = await this.cluster.status();
    const { protocol } = new URL(this.nodes[0]);
    // Without encryption, a token goes only to nodes that somebody has named, and to this machine.
    const isSafe = (/** @type {string} */ host) => protocol === "https:" || !this.token || /^(127\.|\[::1\])/.test(host);
    for (const { http } of members) if (isSafe(http)) this.addNode(`${protocol}//${http}`);
  }

  /**
   * Sends a request, and returns the answer: JSON as a value, everything else as a `Response` that was read to its end.
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<any>}
   */
  request(method, path, call = {}) {
    return this.#send(method, path, call, async (response) => {
      const text = response.headers.get("Content-Type")?.includes("json") ? await response.text() : undefined;
      if (text !== undefined) return readJson(text);
      const body = await response.arrayBuffer();
      return response.status === 204 ? undefined : new Response(body, response);
    });
  }

  /**
   * Sends a request, and returns the answer as soon as it begins.
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<Response>}
   */
  open(method, path, call = {}) {
    return this.#send(method, path, call, async (response) => response);
  }

  /**
   * Returns all items of a list, page after page.
   * @param {string} path
   * @param {Call["query"]} [query]
   * @returns {AsyncGenerator<any, void, void>}
   */
  async *pages(path, query) {
    let cursor;
    do {
      const page = await this.request("GET", path, { query: { limit: 1000, ...query, cursor } });
      yield* page.items;
      cursor = page.next;
    } while (cursor);
  }

  /**
   * Calls `deliver` with each change that a node receives from now on. It may get the same change twice. Returns at once.
   * @param {{ collection?: string, prefix?: string, since?: string }} what `since` continues from a token of `/v1/changes`.
   * @param {(change: Change) => void} deliver
   * @param {SubscriptionOptions} [options]
   */
  watch(what, deliver, options) {
    return new Subscription(this, "/v1/watch", async () => what, deliver, options);
  }

  /**
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {Call} call
   * @param {(response: Response) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #send(method, path, call, read) {
    const repeatable = call.repeatable ?? method !== "POST";
    let inDoubt = false;
    for (let round = 1, pause = FIRST_PAUSE_MS; ; round++, pause = Math.min(pause * 2, MAX_PAUSE_MS)) {
      let failed;
      let isBehind = false;
      for (const node of this.nodes) {
        try {
          const isFresh = Date.now() - (this.#answered.get(node) ?? 0) < FRESH_MS;
          if (!repeatable && !isFresh) await this.#ask(node, "GET", "/ping", {}, (response) => response.text());
          const answer = await this.#ask(node, method, path, call, read);
          this.#preferred = this.#nodes.indexOf(node);
          if (this.#discovers) {
            this.#discovers = false;
            this.discover().catch(() => {});
          }
          return answer;
        } catch (error) {
          if (!(error instanceof GrapevineError)) throw error;
          // An earlier attempt has probably deleted it.
          if (inDoubt && method === "DELETE" && error.status === 404) return /** @type {T} */ (undefined);
          const isWrite = method !== "GET" && error.mayHaveHappened;
          if (!error.isTemporary || (isWrite && !repeatable)) throw error;
          inDoubt ||= isWrite;
          isBehind ||= error.kind === "behind" && error.field === "Grapevine-Token";
          failed = error;
        }
      }
      if (isBehind) {
        // The node with the last writes of this client is lost, or cut off. It is better to read what there is.
        this.#session = "";
      } else if (round >= this.#rounds) {
        failed ??= new GrapevineError("the client has no node", { kind: "unreachable" });
        failed.mayHaveHappened = inDoubt;
        throw failed;
      }
      await sleep(pause, call.signal);
    }
  }

  /**
   * Sends a request to one node.
   * @template T
   * @param {string} node
   * @param {string} method
   * @param {string} path
   * @param {Call} call
   * @param {(response: Response) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #ask(node, method, path, call, read) {
    const url = new URL(node + path);
    for (const [name, value] of Object.entries(call.query ?? {})) {
      if (value !== undefined && value !== null && value !== "") url.searchParams.set(name, String(value));
    }
    const headers = new Headers({ ...(method !== "GET" && this.#lease), ...call.headers });
    if (this.token) headers.set("Authorization", `Bearer ${this.token}`);
    if (this.#session) headers.set("Grapevine-Token", this.#session);
    let body = call.body;
    if (call.json !== undefined) {
      headers.set("Content-Type", "application/json");
      body = JSON.stringify(call.json);
    }
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), call.timeoutMs ?? this.#timeoutMs);
    const signal = call.signal ? AbortSignal.any([late.signal, call.signal]) : late.signal;
    try {
      // Nodes decide for themselves what a browser may cache.
      const response = await fetch(url, { method, headers, body, signal, credentials: "omit" });
      this.#answered.set(node, Date.now());
      if (!response.ok) throw await readProblem(node, response);
      this.#session = response.headers.get("Grapevine-Token") ?? this.#session;
      return await read(response);
    } catch (error) {
      if (error instanceof GrapevineError) throw error;
      if (call.signal?.aborted) throw call.signal.reason;
      const cause = /** @type {any} */ (error).cause;
      const why = late.signal.aborted ? "no answer in time" : (cause?.message ?? String(error));
      throw new GrapevineError(`${node} did not answer: ${why}`, {
        kind: "unreachable",
        node,
        mayHaveHappened: !NOT_CONNECTED.includes(cause?.code) && path !== "/ping",
        cause: error,
      });
    } finally {
      clearTimeout(timer);
    }
  }
}

/** The address book. */
class Contacts {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /**
   * @param {Paging & { q?: string, group?: string, sort?: "name" | "family" | "given", locale?: string, fields?: string }} [query]
   * @returns {Promise<Page<Contact>>}
   */
  list(query) {
    return this.#client.request("GET", "/v1/contacts", { query });
  }
  /** @param {string} id @returns {Promise<Contact>} */
  get(id) {
    return this.#client.request("GET", path("contacts", id));
  }
  /** @param {Partial<Contact>} contact @returns {Promise<Contact>} */
  create(contact) {
    return this.#client.request("POST", "/v1/contacts", { json: contact, ...once() });
  }
  /** @param {string} id @param {Partial<Contact>} contact @returns {Promise<Contact>} */
  put(id, contact) {
    return this.#client.request("PUT", path("contacts", id), { json: contact });
  }
  /** Changes some fields. An array replaces the whole array. @param {string} id @param {Partial<Contact>} patch @returns {Promise<Contact>} */
  patch(id, patch) {
    return this.#client.request("PATCH", path("contacts", id), { json: patch });
  }
  /** @param {string} id @returns {Promise<void>} */
  delete(id) {
    return this.#client.request("DELETE", path("contacts", id));
  }
  /** @param {string} id @returns {Promise<Blob>} */
  async photo(id) {
    return (await this.#client.request("GET", path("contacts", id, "photo"))).blob();
  }
  /** @param {string} id @param {Blob} image @returns {Promise<void>} */
  setPhoto(id, image) {
    return this.#client.request("PUT", path("contacts", id, "photo"), { body: image, headers: { "Content-Type": image.type } });
  }
  /** @param {string} id @returns {Promise<void>} */
  deletePhoto(id) {
    return this.#client.request("DELETE", path("contacts", id, "photo"));
  }
  /** The changes that the answering node remembers, the newest first. @param {string} id @param {Paging} [query] @returns {Promise<Page<ContactChange>>} */
  history(id, query) {
    return this.#client.request("GET", path("contacts", id, "history"), { query });
  }
  /** Takes back the newest change. @param {string} id @returns {Promise<Contact>} */
  undo(id) {
    return this.#client.request("POST", path("contacts", id, "undo"));
  }
  /** Brings a deleted contact back. @param {string} id @returns {Promise<Contact>} */
  restore(id) {
    return this.#client.request("POST", path("contacts", id, "restore"), { repeatable: true });
  }
  /** The conflicts of a contact, or of all. @param {string} [id] @param {Paging} [query] @returns {Promise<Page<Conflict>>} */
  conflicts(id, query) {
    return this.#client.request("GET", id === undefined ? "/v1/conflicts" : path("contacts", id, "conflicts"), { query });
  }
  /** Shows the value of a conflict, and settles the field. @param {string} id @param {string} conflict @returns {Promise<Contact>} */
  choose(id, conflict) {
    return this.#client.request("POST", path("contacts", id, "conflicts", conflict, "choose"));
  }
  /** Keeps the shown value, and settles the field. @param {string} id @param {string} conflict @returns {Promise<Contact>} */
  dismiss(id, conflict) {
    return this.#client.request("POST", path("contacts", id, "conflicts", conflict, "dismiss"));
  }
  /** Groups of contacts that may be the same person. @param {Paging} [query] @returns {Promise<Page<Duplicates>>} */
  duplicates(query) {
    return this.#client.request("GET", "/v1/contacts/duplicates", { query });
  }
  /** Merges the contact `other` into the contact `id`. @param {string} id @param {string} other @returns {Promise<Contact>} */
  merge(id, other) {
    return this.#client.request("POST", path("contacts", id, "merge", other), { repeatable: true });
  }
  /**
   * Imports a file of contacts. The same file again changes nothing, so a failed import can be repeated.
   * @param {Blob | string} file
   * @param {{ type: "text/vcard" | "text/csv" | (string & {}), map?: string, onCard?: (card: CardReport) => void, signal?: AbortSignal }} options
   * @returns {Promise<ImportCounts>}
   */
  async import(file, { type, map, onCard = () => {}, signal }) {
    const headers = { "Content-Type": type, Accept: "application/x-ndjson" };
    const call = { body: file, headers, query: { map }, signal, timeoutMs: 3_600_000, repeatable: true };
    const response = await this.#client.open("POST", "/v1/contacts/import", call);
    for await (const line of lines(response, signal)) {
      const report = line && JSON.parse(line);
      if (report?.problem && report.summary) throw problemError(response.url, report.problem);
      if (report?.summary) return report.summary;
      if (report) onCard(report);
    }
    throw new GrapevineError("the import stopped; send the file again", { kind: "unreachable", mayHaveHappened: true });
  }
  /** @param {{ format?: "vcard3" | "vcard4" | "csv", group?: string, q?: string }} [query] @returns {Promise<Response>} */
  export(query) {
    return this.#client.open("GET", "/v1/contacts/export", { query });
  }
}

/** Counters that every node can change at any time. */
class Counters {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<Counter>>} */
  list(query) {
    return this.#client.request("GET", "/v1/counters", { query });
  }
  /** @param {string} name @returns {Promise<Counter>} */
  get(name) {
    return this.#client.request("GET", path("counters", name));
  }
  /**
   * Adds to a counter. The client sends this once, to a node that has just answered. To be able to repeat it, give it a
   * `key`: the same key counts once. Use `uuid()` for it, because a counter remembers other keys for ever.
   * @param {string} name
   * @param {number | bigint} [by]
   * @param {{ key?: string }} [options]
   * @returns {Promise<Counter>}
   */
  increment(name, by = 1, { key } = {}) {
    return this.#count(name, "increment", by, key);
  }
  /** Subtracts from a counter: see `increment`. @param {string} name @param {number | bigint} [by] @param {{ key?: string }} [options] @returns {Promise<Counter>} */
  decrement(name, by = 1, { key } = {}) {
    return this.#count(name, "decrement", by, key);
  }
  /** @param {string} name @param {string} op @param {number | bigint} by @param {string} [key] @returns {Promise<Counter>} */
  #count(name, op, by, key) {
    // `JSON.stringify` takes no `bigint`.
    const call = { body: `{"by":${by}}`, repeatable: key !== undefined };
    const headers = { "Content-Type": "application/json", ...(key && once(key).headers) };
    return this.#client.request("POST", path("counters", name, op), { ...call, headers });
  }
  /** @param {string} name @returns {Promise<Counter>} */
  reset(name) {
    return this.#client.request("POST", path("counters", name, "reset"));
  }
  /** @param {string} name @returns {Promise<void>} */
  delete(name) {
    return this.#client.request("DELETE", path("counters", name), { repeatable: false });
  }
  /** The counts that devices reported. @param {string} name @param {Paging} [query] @returns {Promise<Page<Tally>>} */
  tallies(name, query) {
    return this.#client.request("GET", path("counters", name, "tallies"), { query });
  }
  /** Reports the absolute count of a device. It is safe to repeat. @param {string} name @param {string} writer @param {number} value @returns {Promise<Tally>} */
  tally(name, writer, value) {
    return this.#client.request("PUT", path("counters", name, "tallies", writer), { json: { value } });
  }
}

/** Values of any type under keys. */
class KeyValues {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<KeyEntry>>} */
  list(query) {
    return this.#client.request("GET", "/v1/kv", { query });
  }
  /** Returns a value as a `Response`, with `text()`, `json()` and `blob()`; or undefined if there is none. @param {string} key @returns {Promise<Response | undefined>} */
  get(key) {
    return ifFound(this.#client.open("GET", path("kv", key)));
  }
  /**
   * Stores a value. `ttl` is its lifetime in seconds.
   * @param {string} key
   * @param {string | Blob | BufferSource} value
   * @param {{ type?: string, ttl?: number }} [options]
   * @returns {Promise<void>}
   */
  put(key, value, { type, ttl } = {}) {
    const natural = typeof value === "string" ? "text/plain; charset=utf-8" : value instanceof Blob ? value.type : "";
    const headers = { "Content-Type": type || natural || "application/octet-stream" };
    return this.#client.request("PUT", path("kv", key), { body: value, headers, query: { ttl } });
  }
  /** Adds to a value that is a whole number. `by` may be negative. The client sends this once. @param {string} key @param {number} [by] @returns {Promise<{ key: string, value: number | bigint }>} */
  add(key, by = 1) {
    return this.#client.request("POST", path("kv", key), { json: { by } });
  }
  /** @param {string} key @returns {Promise<void>} */
  delete(key) {
    return this.#client.request("DELETE", path("kv", key));
  }
}

/** Maps: JSON objects whose fields merge one by one. */
class Maps {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<MapEntry>>} */
  list(query) {
    return this.#client.request("GET", "/v1/maps", { query });
  }
  /** Returns the fields, or undefined if there is no such map. @param {string} key @returns {Promise<Fields | undefined>} */
  get(key) {
    return ifFound(this.#client.request("GET", path("maps", key)));
  }
  /** Replaces all fields. `ttl` is the lifetime in seconds. @param {string} key @param {Fields} fields @param {{ ttl?: number }} [options] @returns {Promise<Fields>} */
  put(key, fields, { ttl } = {}) {
    return this.#client.request("PUT", path("maps", key), { json: fields, query: { ttl } });
  }
  /** Changes some fields; `null` deletes one. Returns all fields. @param {string} key @param {Fields} patch @returns {Promise<Fields>} */
  patch(key, patch) {
    return this.#client.request("PATCH", path("maps", key), { json: patch });
  }
  /** Sets one field, and settles its conflicts. @param {string} key @param {string} field @param {unknown} value @returns {Promise<any>} */
  set(key, field, value) {
    return this.#client.request("PUT", path("maps", key, "fields", field), { json: value });
  }
  /** Adds to a field that is a whole number. `by` may be negative. The client sends this once. @param {string} key @param {string} field @param {number} [by] @returns {Promise<{ key: string, field: string, value: number | bigint }>} */
  add(key, field, by = 1) {
    return this.#client.request("POST", path("maps", key, "fields", field, "increment"), { json: { by } });
  }
  /** @param {string} key @returns {Promise<void>} */
  delete(key) {
    return this.#client.request("DELETE", path("maps", key));
  }
  /** @param {string} key @returns {Promise<Page<LostField>>} */
  conflicts(key) {
    return this.#client.request("GET", path("maps", key, "conflicts"));
  }
}

/** Sets of members, which every node can add and remove at any time. */
class Sets {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<{ key: string, size: number }>>} */
  list(query) {
    return this.#client.request("GET", "/v1/sets", { query });
  }
  /** @param {string} key @returns {Promise<{ key: string, size: number }>} */
  get(key) {
    return this.#client.request("GET", path("sets", key));
  }
  /** @param {string} key @param {Paging} [query] @returns {Promise<Page<SetMember>>} */
  members(key, query) {
    return this.#client.request("GET", path("sets", key, "members"), { query });
  }
  /** @param {string} key @param {string} member @returns {Promise<boolean>} */
  async has(key, member) {
    return (await ifFound(this.#client.request("GET", path("sets", key, "members", member)))) !== undefined;
  }
  /** Adds members. `changed` is the number of new ones. @param {string} key @param {...SetMember} members @returns {Promise<{ key: string, changed: number }>} */
  add(key, ...members) {
    return this.#client.request("POST", path("sets", key, "add"), { json: { members }, repeatable: true });
  }
  /** Removes members. The client sends this once, because somebody may add them again meanwhile. @param {string} key @param {...SetMember} members @returns {Promise<{ key: string, changed: number }>} */
  remove(key, ...members) {
    return this.#client.request("POST", path("sets", key, "remove"), { json: { members } });
  }
  /** Removes all members. @param {string} key @returns {Promise<void>} */
  delete(key) {
    return this.#client.request("DELETE", path("sets", key), { repeatable: false });
  }
}

/** Topics: lists of messages, in the same order on every node. */
class Topics {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging} [query] @returns {Promise<Page<TopicSettings>>} */
  list(query) {
    return this.#client.request("GET", "/v1/topics", { query });
  }
  /** @param {string} topic @param {Paging & { since?: string, order?: "oldest" | "newest" }} [query] @returns {Promise<Page<Message>>} */
  messages(topic, query) {
    return this.#client.request("GET", path("topics", topic, "messages"), { query });
  }
  /** Posts a message, once even if a node fails. @param {string} topic @param {{ author: string, body: string }} message @returns {Promise<Message>} */
  post(topic, message) {
    return this.#client.request("POST", path("topics", topic, "messages"), { json: message, ...once() });
  }
  /** @param {string} topic @param {string} id @returns {Promise<void>} */
  delete(topic, id) {
    return this.#client.request("DELETE", path("topics", topic, "messages", id));
  }
  /** How many messages the topic keeps, and for how long. @param {string} topic @param {{ retain_count: number | null, retain_seconds: number | null }} settings @returns {Promise<TopicSettings>} */
  configure(topic, settings) {
    return this.#client.request("PUT", path("topics", topic), { json: settings });
  }
  /**
   * Calls `deliver` with each new message, and before that with those since a time, if `since` is given. If a node fails, the
   * subscription goes on with another one, without a gap and without a repeat. Returns at once.
   * @param {string} topic
   * @param {(message: Message) => void} deliver
   * @param {SubscriptionOptions & { since?: string | number | Date }} [options]
   */
  listen(topic, deliver, options = {}) {
    /** @type {Map<string, true>} */
    const known = new Map();
    let since = options.since === undefined ? undefined : new Date(options.since).toISOString();
    // A stream without a position can only be continued from a time. So this one begins with the time of the newest message.
    const begin = async () => {
      if (since === undefined) {
        const { items } = await this.messages(topic, { order: "newest", limit: 100 });
        items.forEach((message) => remember(known, message.id, true));
        since = items[0]?.at ?? new Date(0).toISOString();
      }
      return { since };
    };
    const deliverNew = (/** @type {Message} */ message) => {
      if (known.has(message.id)) return;
      remember(known, message.id, true);
      since = message.at;
      deliver(message);
    };
    return new Subscription(this.#client, path("topics", topic, "stream"), begin, deliverNew, options);
  }
}

/** The nodes. */
class Cluster {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @returns {Promise<ClusterStatus>} */
  status() {
    return this.#client.request("GET", "/v1/cluster");
  }
  /** Removes a member that will not come back. @param {string} replica @returns {Promise<void>} */
  remove(replica) {
    return this.#client.request("DELETE", path("cluster", "members", replica));
  }
}

/** Access tokens. */
class Tokens {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging} [query] @returns {Promise<Page<AccessToken>>} */
  list(query) {
    return this.#client.request("GET", "/v1/tokens", { query });
  }
  /** The token of this client: it says what the client may do. @returns {Promise<AccessToken>} */
  own() {
    return this.#client.request("GET", "/v1/tokens/self");
  }
  /** The answer is the only one that has the secret, as `token`. @param {{ name?: string, role: string, collection?: string, prefix?: string, key?: string, expires_in?: number }} draft @returns {Promise<AccessToken & { token: string }>} */
  create(draft) {
    return this.#client.request("POST", "/v1/tokens", { json: draft });
  }
  /** Creates the first token. From then on, every request needs one. @returns {Promise<AccessToken & { token: string }>} */
  createFirst() {
    return this.#client.request("POST", "/v1/tokens/first");
  }
  /** @param {string} id @returns {Promise<void>} */
  revoke(id) {
    return this.#client.request("DELETE", path("tokens", id));
  }
}

/** Leases: one holder at a time, in the whole cluster. Somebody has to name the voters of the cluster once. */
class Leases {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<Lease>>} */
  list(query) {
    return this.#client.request("GET", "/v1/leases", { query });
  }
  /** Fails with the kind `not-found` if nobody holds the lease. @param {string} name @returns {Promise<Lease>} */
  get(name) {
    return this.#client.request("GET", path("leases", name));
  }
  /**
   * Acquires a lease for `ttl` seconds. Waits at most `wait` seconds while somebody else has it.
   * @param {string} name
   * @param {string} holder
   * @param {{ ttl?: number, wait?: number, signal?: AbortSignal }} [options]
   * @returns {Promise<Lease>}
   */
  acquire(name, holder, { ttl = 15, wait = 0, signal } = {}) {
    const timeoutMs = (wait + 10) * 1_000;
    return this.#client.request("POST", path("leases", name, "acquire"), {
      json: { holder, ttl, wait },
      ...once(),
      timeoutMs,
      signal,
    });
  }
  /** Gives a lease its full time again, from before this call. @param {Lease} lease @param {AbortSignal} [signal] @returns {Promise<Lease>} */
  renew({ name, token, ttl }, signal) {
    const call = { json: { token }, repeatable: true, timeoutMs: (ttl * 1_000) / 6, signal };
    return this.#client.request("POST", path("leases", name, "renew"), call);
  }
  /** @param {Pick<Lease, "name" | "token">} lease @returns {Promise<void>} */
  release({ name, token }) {
    return this.#client.request("POST", path("leases", name, "release"), { json: { token }, repeatable: true });
  }
  /**
   * Waits until `holder` has the lease, and renews it from then on.
   * @param {string} name
   * @param {string} holder
   * @param {{ ttl?: number, signal?: AbortSignal }} [options] `signal` ends the waiting.
   * @returns {Promise<Leadership>}
   */
  async elect(name, holder, { ttl = 15, signal } = {}) {
    for (;;) {
      try {
        const lease = await this.acquire(name, holder, { ttl, wait: 60, signal });
        // The time of the lease began at an unknown moment of the request.
        const renewed = performance.now();
        await this.renew(lease, signal);
        return new Leadership(this.#client, lease, renewed);
      } catch (error) {
        if (!(error instanceof GrapevineError) || !(error.isTemporary || error.kind === "lease-not-held")) throw error;
        if (error.isTemporary) await sleep(FIRST_PAUSE_MS, signal);
      }
    }
  }
}

/** A lease that is held, and renewed in the background. */
export class Leadership {
  #leases;
  #ending = new AbortController();

  /** @param {Grapevine} client @param {Lease} lease @param {number} renewed When the lease was renewed last. */
  constructor(client, lease, renewed) {
    this.#leases = client.leases;
    this.lease = lease;
    /** Writes key-values and maps as the holder of the lease. */
    this.client = client.underLease(lease);
    /** Aborted when you have to stop: the lease is lost, or released. */
    this.signal = this.#ending.signal;
    this.#renew(renewed).catch((error) => this.#ending.abort(error));
  }

  /** Releases the lease, so that the next one gets it at once. */
  async resign() {
    this.#ending.abort(new Error("the lease was released"));
    await this.#leases.release(this.lease);
  }

  /** Renews the lease until it is lost. @param {number} renewed */
  async #renew(renewed) {
    const ttlMs = this.lease.ttl * 1_000;
    while (!this.signal.aborted) {
      const lost = () => this.#ending.abort(new Error("the lease could not be renewed in time"));
      // A third of the time is left to stop the work.
      const timer = setTimeout(lost, renewed + (ttlMs * 2) / 3 - performance.now());
      try {
        await sleep(renewed + ttlMs / 3 - performance.now(), this.signal);
        renewed = await this.#renewOnce();
      } finally {
        clearTimeout(timer);
      }
    }
  }

  /** Returns when the renewal was sent. @returns {Promise<number>} */
  async #renewOnce() {
    for (;;) {
      const sent = performance.now();
      try {
        await this.#leases.renew(this.lease, this.signal);
        return sent;
      } catch (error) {
        if (!(error instanceof GrapevineError) || !error.isTemporary) throw error;
      }
    }
  }
}

/**
 * @typedef {object} SubscriptionOptions
 * @property {(isConnected: boolean) => void} [onState] Called when the connection to a node begins or ends, and if the first one fails.
 * @property {(error: GrapevineError) => void} [onError] Called with the error that ends the subscription, such as a missing right.
 * @property {boolean} [whenHidden] Whether a hidden page stays connected. Browsers allow six connections to a server with
 *   HTTP/1.1, so by default a hidden page disconnects. It gets what it missed when it is shown again.
 */

/** A stream of events that continues on another node if its node fails. */
export class Subscription {
  #closing = new AbortController();
  #client;
  #path;
  #options;

  /**
   * @param {Grapevine} client
   * @param {string} path
   * @param {() => Promise<Record<string, any>>} begin The query for a stream that has no position yet.
   * @param {(event: any) => void} deliver
   * @param {SubscriptionOptions} [options]
   */
  constructor(client, path, begin, deliver, options = {}) {
    this.#client = client;
    this.#path = path;
    this.#options = options;
    this.#run(begin, deliver).catch((error) => {
      if (!this.#closing.signal.aborted) options.onError ? options.onError(error) : console.error(error);
    });
  }

  /** Ends the subscription. */
  close() {
    this.#closing.abort();
  }

  /**
   * @param {() => Promise<Record<string, any>>} begin
   * @param {(event: any) => void} deliver
   */
  async #run(begin, deliver) {
    const { onState = () => {}, whenHidden = false } = this.#options;
    /** @type {boolean | undefined} */
    let isConnected;
    const tell = (/** @type {boolean} */ now) => {
      if (isConnected !== now) onState(now);
      isConnected = now;
    };
    let position = "";
    let pause = FIRST_PAUSE_MS;
    while (!this.#closing.signal.aborted) {
      if (!whenHidden) await untilShown(this.#closing.signal);
      const connection = new AbortController();
      const hide = () => !whenHidden && document.hidden && connection.abort();
      globalThis.document?.addEventListener("visibilitychange", hide);
      const signal = AbortSignal.any([this.#closing.signal, connection.signal]);
      try {
        const { collection, prefix, ...start } = await begin();
        /** @type {Record<string, string>} */
        const headers = { Accept: "text/event-stream, application/problem+json" };
        if (position) headers["Last-Event-ID"] = position;
        const query = { collection, prefix, ...(position ? {} : start) };
        const response = await this.#client.open("GET", this.#path, { query, headers, signal });
        tell(true);
        for await (const event of events(response, signal)) {
          pause = FIRST_PAUSE_MS;
          if (event.name === "overflow") break;
          if (event.data) deliver(readJson(event.data));
          position = event.id ?? position;
        }
      } catch (error) {
        const { kind = "", isTemporary = true } = error instanceof GrapevineError ? error : {};
        // The node that gave the position is lost. A topic then continues from the time of the last message.
        if (position && ["gone", "behind"].includes(kind)) position = "";
        else if (!isTemporary) throw error;
      } finally {
        globalThis.document?.removeEventListener("visibilitychange", hide);
        connection.abort();
        tell(false);
      }
      await sleep(pause, this.#closing.signal);
      pause = Math.min(pause * 2, MAX_PAUSE_MS);
    }
  }
}

/**
 * An edit that waits to be merged. `op` and the fields of each collection are those of `POST /v1/merge`.
 * @typedef {object} Edit
 * @property {string} collection
 * @property {string} key
 * @property {string} op
 * @property {Partial<Contact>} [contact]
 * @property {Record<string, any>} [patch]
 * @property {number} [by]
 * @property {string} [text]
 * @property {string} [content_type]
 * @property {SetMember} [member]
 */
/** @typedef {Edit & { place: number, id: string, at: string, version?: string }} WaitingEdit */
/** @typedef {{ place: number, edit: WaitingEdit, status: string, later?: { field: string, value: any, at: string }[], why?: string }} Outcome What became of an edit that was not simply applied. */
/** @typedef {{ collection: string, key: string, value: any, round?: number }} StoredEntity */
/**
 * @typedef {object} CopyState
 * @property {boolean} isOnline Whether a node answered last time. True until the first attempt.
 * @property {string[]} partial The collections that have more entities than the copy may hold. The copy then has only those
 *   that were given to `keep`, or edited.
 * @property {number} waiting The number of edits that wait.
 * @property {number} unread The number of outcomes that nobody has read.
 * @property {string} [syncedAt] When the copy last got all changes.
 * @property {GrapevineError} [error] Why the copy could not synchronize.
 */

/** The most entities of a copy, unless its options say otherwise. */
const MAX_ENTITIES = 20_000;
/** A request takes this many edits, and about this many characters. */
const MAX_EDITS = 500;
const MAX_EDITS_CHARS = 2_000_000;
/** How many outcomes are kept until somebody has read them. */
const MAX_OUTCOMES = 200;
/** The longest pause before the copy tries again. */
const MAX_RETRY_MS = 30_000;
/** Changes that arrive within this time are read together. */
const CHANGES_PAUSE_MS = 150;

/**
 * A copy of the cluster's data in this browser. Reads and edits work without a network. Edits are kept on the disk until a
 * node has merged them, and take effect once, however often and through whichever node they are sent.
 *
 * It sends the event `change` when data or edits change, `state` when its state changes, and `merged` with the edits that a
 * node has taken. All tabs share one copy.
 */
export class LocalCopy extends EventTarget {
  #client;
  #database;
  #collections;
  #prefix;
  #maxEntities;
  #channel;
  #closing = new AbortController();
  /** @type {Promise<void> | undefined} */
  #running;
  /** The next synchronization. It begins when the running one has ended. @type {Promise<void> | undefined} */
  #queued;
  #isDue = false;
  #maxEdits = MAX_EDITS;
  /** The version after an edit of this client was merged, by the version before. @type {Map<string | undefined, string>} */
  #versions = new Map();
  /** @type {() => void} */
  #wake = () => {};
  /** @type {CopyState} */
  state = { isOnline: true, partial: [], waiting: 0, unread: 0 };

  /**
   * Opens the copy `name`, and keeps it synchronized until it is closed.
   * @param {Grapevine} client
   * @param {{ name?: string, collections?: string[], prefix?: string, maxEntities?: number }} [options] `prefix` limits the
   *   copy to keys that begin with it, and `maxEntities` is the limit of each collection.
   */
  static async open(client, options = {}) {
    const { name = "grapevine", collections = ["contacts", "counters", "kv", "maps", "sets"] } = options;
    const { prefix = "", maxEntities = MAX_ENTITIES } = options;
    const request = indexedDB.open(name, 1);
    request.onupgradeneeded = () => {
      request.result.createObjectStore("entities", { keyPath: ["collection", "key"] });
      const edits = request.result.createObjectStore("edits", { keyPath: "place", autoIncrement: true });
      edits.createIndex("entity", ["collection", "key"]);
      request.result.createObjectStore("outcomes", { keyPath: "place", autoIncrement: true });
      request.result.createObjectStore("meta");
    };
    const copy = new LocalCopy(client, await done(request), { name, collections, prefix, maxEntities });
    await copy.#count();
    copy.#keepInSync();
    return copy;
  }

  /**
   * @param {Grapevine} client
   * @param {IDBDatabase} database
   * @param {{ name: string, collections: string[], prefix: string, maxEntities: number }} options
   */
  constructor(client, database, { name, collections, prefix, maxEntities }) {
    super();
    this.#client = client;
    this.#database = database;
    this.#collections = collections;
    this.#prefix = prefix;
    this.#maxEntities = maxEntities;
    this.#channel = new BroadcastChannel(`grapevine ${name}`);
    this.#channel.onmessage = () => this.#count().then(() => this.#tell("change"));
    // Another tab deletes the copy.
    database.onversionchange = () => this.close();
  }

  /** Ends the synchronization. What waits stays, until the copy is opened again. */
  close() {
    this.#closing.abort();
    this.#wake();
    this.#channel.close();
    this.#database.close();
  }

  /** Deletes the copy, with all edits that wait. */
  async delete() {
    this.close();
    await done(indexedDB.deleteDatabase(this.#database.name));
  }

  /**
   * Returns an entity, with the edits that wait. A set has its `members`.
   * @param {string} collection
   * @param {string} key
   * @returns {Promise<any>}
   */
  async get(collection, key) {
    const only = IDBKeyRange.only([collection, key]);
    const members = IDBKeyRange.bound([collection, key + MEMBERS], [collection, `${key}${MEMBERS}\uffff`]);
    const [found] = await this.#read(collection, collection === "sets" ? members : only, only);
    return found?.value;
  }

  /**
   * Returns the entities of a collection whose keys start with `prefix`, by key, with the edits that wait.
   * @param {string} collection
   * @param {string} [prefix]
   * @returns {Promise<{ key: string, value: any }[]>}
   */
  list(collection, prefix = "") {
    const range = IDBKeyRange.bound([collection, prefix], [collection, `${prefix}\uffff`]);
    return this.#read(collection, range, range);
  }

  /** @param {string} collection @param {IDBKeyRange} stored @param {IDBKeyRange} edited */
  async #read(collection, stored, edited) {
    const { entities, edits } = this.#stores("readonly", "entities", "edits");
    const [rows, waiting] = await Promise.all([done(entities.getAll(stored)), done(edits.index("entity").getAll(edited))]);
    const values = new Map(rows.map(({ key, value }) => [key, value]));
    waiting.sort((one, other) => one.place - other.place);
    for (const edit of waiting) values.set(rowKey(edit), applyEdit(values.get(rowKey(edit)), edit));
    const listed = [...values].map(([key, value]) => ({ key, value })).filter(({ value }) => value !== undefined);
    if (waiting.length) listed.sort((one, other) => (one.key < other.key ? -1 : 1));
    return collection === "sets" ? withMembers(listed) : listed;
  }

  /**
   * Edits an entity. Resolves when the edit is on the disk of this device; it is sent as soon as a node can be reached.
   * @param {Edit} edit
   * @param {any} [read] The contact, key-value or map as the person saw it, if it came from a node. The edit replaces all
   *   that it contains.
   */
  async edit(edit, read) {
    const { entities, edits } = this.#stores("readwrite", "entities", "edits");
    const { collection, key } = edit;
    const held = /** @type {StoredEntity | undefined} */ (await done(entities.get([collection, rowKey(edit)])));
    if (read && !held) entities.put({ collection, key, value: read });
    let version = read?.version ?? held?.value.version;
    while (this.#versions.has(version)) version = this.#versions.get(version);
    // A counter remembers a limited number of edits. So counts become one edit while no node can know of them.
    const last = collection === "counters" && (await done(edits.index("entity").getAll([collection, key]))).at(-1);
    const by = last && !last.isSent && last.op === edit.op ? (last.by ?? 1) + (edit.by ?? 1) : undefined;
    const joined = Number.isSafeInteger(by) && { by, place: last.place };
    edits.put({ ...edit, id: uuid(), at: new Date().toISOString(), version, ...joined });
    await committed(edits);
    await this.#changed();
    this.sync().catch(() => {});
  }

  /**
   * Keeps an entity that was read from a node, if its collection is too large for a copy.
   * @param {string} collection
   * @param {string} key
   * @param {any} value
   */
  async keep(collection, key, value) {
    if (!this.state.partial.includes(collection)) return;
    await done(this.#stores("readwrite", "entities").entities.put({ collection, key, value }));
  }

  /** Returns the edits that wait, the oldest first. @returns {Promise<WaitingEdit[]>} */
  edits() {
    return done(this.#stores("readonly", "edits").edits.getAll());
  }

  /** Drops an edit that waits. @param {number} place */
  async drop(place) {
    await done(this.#stores("readwrite", "edits").edits.delete(place));
    await this.#changed();
  }

  /** Returns what became of edits that were not simply applied. @returns {Promise<Outcome[]>} */
  outcomes() {
    return done(this.#stores("readonly", "outcomes").outcomes.getAll());
  }

  /** Forgets an outcome that somebody has read. @param {number} place */
  async forget(place) {
    await done(this.#stores("readwrite", "outcomes").outcomes.delete(place));
    await this.#changed();
  }

  /** Sends the edits that wait, and then gets the changes of others. Rejects if no node can be reached. */
  sync() {
    this.#queued ??= Promise.resolve(this.#running)
      .catch(() => {})
      .then(() => {
        [this.#running, this.#queued] = [this.#queued, undefined];
        return this.#sync();
      });
    return this.#queued;
  }

  async #sync() {
    try {
      // Counts that were sent cannot be joined any more, even if the request failed. So a node must answer first.
      const holdsBack = !this.state.isOnline && (await this.edits()).some((edit) => edit.collection === "counters");
      if (holdsBack) await this.#client.request("GET", "/healthz");
      while (await this.#send());
      const areWhole = await Promise.all(this.#collections.map((collection) => this.#receive(collection)));
      const partial = this.#collections.filter((_, place) => !areWhole[place]);
      // Nothing tells what has changed in a collection that is not copied.
      if (partial.length) this.#tell("change");
      this.#set({ isOnline: true, error: undefined, partial, syncedAt: new Date().toISOString() });
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const isAnswer = error instanceof GrapevineError && error.status > 0;
      this.#set({ isOnline: isAnswer, error: /** @type {GrapevineError} */ (error) });
      throw error;
    }
  }

  /** Sends some of the edits that wait. Returns false if there are none. */
  async #send() {
    const queue = this.#stores("readwrite", "edits").edits;
    const waiting = await done(queue.getAll(null, this.#maxEdits));
    let chars = 0;
    const batch = waiting.filter((edit, place) => {
      chars += JSON.stringify(edit).length;
      return chars < MAX_EDITS_CHARS || place === 0;
    });
    if (batch.length === 0) {
      this.#maxEdits = MAX_EDITS;
      return false;
    }
    const counts = batch.filter((edit) => edit.collection === "counters" && !edit.isSent);
    for (const count of counts) queue.put({ ...count, isSent: true });
    await committed(queue);
    const edits = batch.map(({ place, isSent, ...edit }) => edit);
    const json = { now: new Date().toISOString(), edits };
    let results;
    try {
      ({ results } = await this.#client.request("POST", "/v1/merge", { json, repeatable: true }));
    } catch (error) {
      const { status, message, field } = /** @type {GrapevineError} */ (error);
      if (![400, 403, 413, 422].includes(status) || field === "Origin") throw error;
      // One edit must not hold up the others.
      this.#maxEdits = 1;
      if (batch.length > 1) return true;
      results = [{ status: "rejected", why: message }];
    }
    for (const [place, result] of results.entries()) {
      if (result.status === "already_there") result.later = await this.#beaten(batch[place]);
    }
    const { entities, edits: stored, outcomes } = this.#stores("readwrite", "entities", "edits", "outcomes");
    for (const [place, result] of results.entries()) {
      const edit = batch[place];
      const entity = [edit.collection, rowKey(edit)];
      // Another tab may have sent it too.
      if (!(await done(stored.get(edit.place)))) continue;
      stored.delete(edit.place);
      const { status, later, why, version } = result;
      if (later || !["applied", "already_there"].includes(status)) outcomes.add({ edit, status, later, why });
      if (version && edit.version && version !== edit.version) remember(this.#versions, edit.version, version);
      if (status !== "applied") continue;
      const held = await done(entities.get(entity));
      const value = applyEdit(held?.value, edit);
      if (value === undefined) entities.delete(entity);
      else
        entities.put({ ...held, collection: edit.collection, key: entity[1], value: { ...value, ...(version && { version }) } });
      // Later edits of the same entity were made with this one in view.
      for (const next of await done(stored.index("entity").getAll([edit.collection, edit.key])))
        if (rowKey(next) === entity[1]) stored.put({ ...next, version: version ?? next.version });
    }
    const surplus = (await done(outcomes.count())) - MAX_OUTCOMES;
    if (surplus > 0) for (const key of await done(outcomes.getAllKeys(null, surplus))) outcomes.delete(key);
    await this.#changed();
    this.dispatchEvent(new CustomEvent("merged", { detail: batch }));
    return true;
  }

  /**
   * Returns the fields in which an edit lost. A node says that once, and the answer may have been lost.
   * @param {WaitingEdit} edit
   */
  async #beaten({ collection, key, patch }) {
    if (!patch) return undefined;
    let later;
    if (collection === "maps") {
      const fields = await this.#client.maps.get(key);
      const { items } = fields ? await this.#client.maps.conflicts(key) : { items: [] };
      const isOurs = (/** @type {LostField} */ { field, value }) => JSON.stringify(patch[field]) === JSON.stringify(value);
      later = items.filter(isOurs).map(({ field, at }) => ({ field, value: fields?.[field], at }));
    } else {
      const { items } = await this.#client.contacts.conflicts(key);
      const isOurs = (/** @type {Conflict} */ { field, element, value }) =>
        element ? element in (patch[field] ?? {}) : patch[field] === value;
      later = items.filter(isOurs).map(({ field, shown }) => ({ field, value: shown.value, at: shown.at }));
    }
    return later.length ? later : undefined;
  }

  /** Gets the changes of a collection since the last time. Returns false if it is too large. @param {string} collection */
  async #receive(collection) {
    const held = await done(this.#stores("readonly", "meta").meta.get(collection));
    let { since, round, isComplete, tooLargeFor } = held ?? { round: 0, isComplete: false, tooLargeFor: 0 };
    if (tooLargeFor >= this.#maxEntities) return false;
    const all = IDBKeyRange.bound([collection], [collection, []]);
    for (let next = true; next; ) {
      let page;
      try {
        const query = { collection, prefix: this.#prefix, since, limit: 1_000 };
        page = await this.#client.request("GET", "/v1/changes", { query });
      } catch (error) {
        const { kind } = /** @type {GrapevineError} */ (error);
        // The access token does not allow this collection, so there is nothing to copy.
        if (kind === "forbidden") return true;
        if (!since || kind !== "gone") throw error;
        // The position is too old. Everything is read again; what is not there any more is deleted at the end.
        [since, round, isComplete] = [undefined, round + 1, false];
        continue;
      }
      // A removed member that is long, or no text, has no name in the list. So everything is read again.
      if (isComplete && page.items.some((/** @type {Change} */ { deleted, value }) => deleted && value?.member === null)) {
        [since, round, isComplete] = [undefined, round + 1, false];
        continue;
      }
      const { entities, meta } = this.#stores("readwrite", "entities", "meta");
      for (const change of page.items) {
        const { deleted, value } = change;
        const key = rowKey(change);
        if (deleted) entities.delete([collection, key]);
        else entities.put({ collection, key, value, round });
      }
      since = page.token;
      next = page.next !== null;
      if (!next && !isComplete) {
        isComplete = true;
        const stored = round > 0 ? await done(entities.getAll(all)) : [];
        for (const { key, round: last } of stored) if (last !== round) entities.delete([collection, key]);
      }
      if ((await done(entities.count(all))) > this.#maxEntities) {
        entities.delete(all);
        tooLargeFor = this.#maxEntities;
        next = false;
      }
      await done(meta.put({ since, round, isComplete, tooLargeFor }, collection));
      if (page.items.length) await this.#changed();
    }
    return tooLargeFor < this.#maxEntities;
  }

  /** Synchronizes when something changes here or there, and tries again while no node can be reached. */
  async #keepInSync() {
    const { signal } = this.#closing;
    const wake = () => {
      this.#isDue = true;
      this.#wake();
    };
    globalThis.addEventListener?.("online", wake, { signal });
    globalThis.document?.addEventListener("visibilitychange", wake, { signal });
    const isOurs = (/** @type {Change} */ change) => this.#collections.includes(change.collection);
    const soon = gathered(wake, CHANGES_PAUSE_MS);
    const what = this.#collections.length === 1 ? { collection: this.#collections[0], prefix: this.#prefix } : {};
    const changes = this.#client.watch(what, (change) => isOurs(change) && soon(), { onState: soon, onError: () => {} });
    signal.addEventListener("abort", () => changes.close());
    for (let pause = 1_000; !signal.aborted; ) {
      this.#isDue = false;
      const failed = await this.sync().then(
        () => false,
        () => true,
      );
      if (signal.aborted) return;
      if (this.#isDue) continue;
      const woken = new Promise((resolve) => (this.#wake = () => resolve(undefined)));
      pause = failed ? Math.min(pause * 2, MAX_RETRY_MS) : 1_000;
      await (failed ? Promise.race([woken, sleep(pause, signal).catch(() => {})]) : woken);
    }
  }

  /** Tells this tab and the others that data or edits have changed. */
  async #changed() {
    await this.#count();
    this.#tell("change");
    if (!this.#closing.signal.aborted) this.#channel.postMessage("change");
  }

  async #count() {
    if (this.#closing.signal.aborted) return;
    const { edits, outcomes } = this.#stores("readonly", "edits", "outcomes");
    const [waiting, unread] = await Promise.all([done(edits.count()), done(outcomes.count())]);
    this.#set({ waiting, unread });
  }

  /** @param {Partial<CopyState>} changes */
  #set(changes) {
    this.state = { ...this.state, ...changes };
    this.#tell("state");
  }

  /** @param {string} name */
  #tell(name) {
    this.dispatchEvent(new Event(name));
  }

  /**
   * Begins a transaction, and returns its stores. A write is on the disk when the transaction ends.
   * @param {IDBTransactionMode} mode
   * @param {string[]} names
   * @returns {Record<string, IDBObjectStore>}
   */
  #stores(mode, ...names) {
    const transaction = this.#database.transaction(names, mode, { durability: "strict" });
    return Object.fromEntries(names.map((name) => [name, transaction.objectStore(name)]));
  }
}

/** Waits until a write to a database is on the disk. @param {IDBObjectStore} store @returns {Promise<void>} */
function committed({ transaction }) {
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error);
  });
}

/** Adds an entry to a map, and forgets the oldest if there are too many. @template K, V @param {Map<K, V>} map @param {K} key @param {V} value */
function remember(map, key, value) {
  map.set(key, value);
  if (map.size > MAX_REMEMBERED) map.delete(/** @type {K} */ (map.keys().next().value));
}

/** Waits for a request to a database. @template T @param {IDBRequest<T>} request @returns {Promise<T>} */
function done(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** Stands between the key of a set and a member: a copy keeps each member by itself. */
const MEMBERS = "\u0000";

/** Returns the key under which a copy keeps what a change or an edit is about. @param {any} about */
function rowKey({ collection, key, member, value }) {
  return collection === "sets" ? key + MEMBERS + JSON.stringify(member ?? value.member) : key;
}

/** Puts the members of each set together. @param {{ key: string, value: any }[]} rows */
function withMembers(rows) {
  /** @type {Map<string, SetMember[]>} */
  const sets = new Map();
  for (const { key: row, value } of rows) {
    const [key] = row.split(MEMBERS);
    sets
      .set(key, sets.get(key) ?? [])
      .get(key)
      ?.push(value.member);
  }
  return [...sets].map(([key, members]) => ({ key, value: { key, members } }));
}

const LISTS = ["phones", "emails", "urls", "addresses"];
const EMPTY_CONTACT = {
  ...{ name_parts: null, nickname: null, organization: null, title: null, birthday: null, address: null, note: null },
  ...{ phones: [], emails: [], urls: [], addresses: [], groups: [], photo: null, revived: false, conflicts: 0, vcard: [] },
};

/**
 * Returns what a value is after an edit: the same as on a node that has merged it.
 * @param {any} value
 * @param {WaitingEdit} edit
 * @returns {any}
 */
export function applyEdit(value, edit) {
  const { op, key, at, by = 1 } = edit;
  switch (`${edit.collection} ${op}`) {
    case "contacts create":
      return { ...EMPTY_CONTACT, ...edit.contact, id: key, created_at: at, updated_at: at };
    case "contacts patch":
      return value && { ...value, ...patched(value, edit.patch ?? {}), updated_at: at };
    case "counters increment":
      return { name: key, value: Number(value?.value ?? 0) + by };
    case "counters decrement":
      return { name: key, value: Number(value?.value ?? 0) - by };
    case "kv put":
      return { content_type: edit.content_type ?? "text/plain", size: edit.text?.length, updated_at: at, text: edit.text };
    case "maps patch": {
      const fields = mergePatch(value?.fields, edit.patch);
      const isGone = Object.keys(fields).length === 0;
      return isGone ? undefined : { key, conflicts: 0, revived: false, ...value, fields, updated_at: at };
    }
    case "sets add":
      return { member: edit.member };
    default:
      return undefined;
  }
}

/** Returns `value` after a merge patch (RFC 7396). @param {any} value @param {any} patch @returns {any} */
function mergePatch(value, patch) {
  const isObject = (/** @type {any} */ it) => typeof it === "object" && it !== null && !Array.isArray(it);
  if (!isObject(patch)) return patch;
  const fields = new Map(Object.entries(isObject(value) ? value : {}));
  for (const [name, change] of Object.entries(patch)) {
    if (change === null) fields.delete(name);
    else fields.set(name, mergePatch(fields.get(name), change));
  }
  return Object.fromEntries(fields);
}

/** @param {any} contact @param {Record<string, any>} patch */
function patched(contact, patch) {
  const changed = { ...patch };
  for (const list of LISTS.filter((name) => patch[name])) {
    const given = new Map(Object.entries(patch[list]));
    const kept = contact[list].map((/** @type {any} */ entry) =>
      given.has(entry.id) ? { id: entry.id, ...given.get(entry.id) } : entry,
    );
    const added = [...given].filter(([id]) => !contact[list].some((/** @type {any} */ entry) => entry.id === id));
    const entries = [...kept, ...added.map(([id, entry]) => ({ id, ...entry }))];
    changed[list] = entries.filter((entry) => given.get(entry.id) !== null);
  }
  if (patch.groups) {
    const groups = [...contact.groups, ...Object.keys(patch.groups)];
    changed.groups = [...new Set(groups)].filter((group) => patch.groups[group] ?? true).sort();
  }
  return changed;
}

/** Returns undefined instead of an error if there is no such thing. @template T @param {Promise<T>} answer @returns {Promise<T | undefined>} */
function ifFound(answer) {
  return answer.catch((error) => {
    if (error.status === 404) return undefined;
    throw error;
  });
}

/** Returns the path of a resource. @param {string[]} segments */
function path(...segments) {
  return `/v1/${segments.map(encodeURIComponent).join("/")}`;
}

/** Marks a `POST` that takes effect once, however often it is sent. */
function once(key = uuid()) {
  return { headers: { "Idempotency-Key": key }, repeatable: true };
}

/** Returns a new UUID of version 7, which begins with its time. `crypto.randomUUID` makes none. */
export function uuid() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  const now = Date.now();
  const view = new DataView(bytes.buffer);
  view.setUint16(0, Math.floor(now / 2 ** 32));
  view.setUint32(2, now % 2 ** 32);
  bytes[6] = (bytes[6] & 0x0f) | 0x70;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  const hex = [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");
}

/**
 * Parses JSON. Counts that a `number` cannot hold become a `bigint`.
 * @param {string} text
 */
function readJson(text) {
  const large = /"(value|counted)":(-?\d{16,})(?=[,}])/g;
  if (!large.test(text)) return JSON.parse(text);
  // A text in an answer cannot match: its quotation marks are escaped.
  const marked = text.replace(large, '"$1":"\\u0001$2"');
  return JSON.parse(marked, (_, value) => {
    if (typeof value !== "string" || value[0] !== "\u0001") return value;
    const count = BigInt(value.slice(1));
    return Number.isSafeInteger(Number(count)) ? Number(count) : count;
  });
}

/** @param {string} node @param {Response} response */
async function readProblem(node, response) {
  const problem = await response.json().catch(() => ({}));
  return problemError(node, { status: response.status, ...problem });
}

/** @param {string} node @param {any} problem */
function problemError(node, problem) {
  const { type = "", status, title, detail, field } = problem;
  const kind = String(type).split(":").at(-1) || "unknown";
  const message = detail || title || `the node answered with status ${status}`;
  const mayHaveHappened = IN_DOUBT.includes(kind) || (kind === "unknown" && status >= 500);
  return new GrapevineError(message, { kind, status, field, node, mayHaveHappened, problem });
}

/**
 * Returns a function that calls `act` after a pause, once for all its calls until then.
 * @param {() => void} act
 * @param {number} pauseMs
 */
export function gathered(act, pauseMs) {
  let isWaiting = false;
  return () => {
    if (isWaiting) return;
    isWaiting = true;
    setTimeout(() => {
      isWaiting = false;
      act();
    }, pauseMs);
  };
}

/**
 * Waits. Rejects if `signal` is aborted.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
function sleep(ms, signal) {
  return new Promise((resolve, reject) => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      signal?.aborted ? reject(signal.reason) : resolve();
    };
    const timer = setTimeout(end, ms);
    signal?.addEventListener("abort", end);
    if (signal?.aborted) end();
  });
}

/** Waits until the page is shown. @param {AbortSignal} signal */
async function untilShown(signal) {
  while (globalThis.document?.hidden && !signal.aborted) {
    await new Promise((resolve) => {
      document.addEventListener("visibilitychange", resolve, { once: true });
      signal.addEventListener("abort", resolve, { once: true });
    });
  }
}

/**
 * Reads the lines of an answer. Ends with an error if nothing comes for a while.
 * @param {Response} response
 * @param {AbortSignal} [signal]
 * @param {number} [silenceMs]
 * @returns {AsyncGenerator<string, void, void>}
 */
async function* lines(response, signal, silenceMs = 600_000) {
  const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const waiting = new AbortController();
      const silence = sleep(silenceMs, waiting.signal).then(() => {
        throw new Error("the connection is silent");
      });
      const { value, done } = await Promise.race([reader.read(), silence]).finally(() => {
        silence.catch(() => {});
        waiting.abort();
      });
      if (done) break;
      const parts = (rest + decoder.decode(value, { stream: true })).split("\n");
      rest = parts.pop() ?? "";
      yield* parts;
    }
    if (rest) yield rest;
  } finally {
    reader.cancel(signal?.reason).catch(() => {});
  }
}

/**
 * Reads server-sent events.
 * @param {Response} response
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<{ name: string, data: string, id?: string }, void, void>}
 */
async function* events(response, signal) {
  /** @type {{ name: string, data: string, id?: string }} */
  let event = { name: "message", data: "" };
  for await (const line of lines(response, signal, SILENCE_MS)) {
    const [, field, value] = line.match(/^([^:]*):? ?(.*)$/s) ?? [];
    if (line === "") {
      yield event;
      event = { name: "message", data: "" };
    } else if (field === "data") event.data += value;
    else if (field === "event") event.name = value;
    else if (field === "id") event.id = value;
  }
}
