// Sends requests: failover between nodes, retries, and the session token.

import { Cluster, Leases, RecordSchemas, Tokens } from "./cluster.js";
import { Counters, KeyValues, Maps, Sets, Topics } from "./collections.js";
import { Contacts } from "./contacts.js";
import { GrapevineError, readProblem } from "./error.js";
import { send, throwIfAborted } from "./platform.js";
import { SharedStream } from "./shared_stream.js";
import { Trash } from "./trash.js";
import {
  concatBytes,
  MAX_BACKOFF_MS,
  MIN_BACKOFF_MS,
  nodeUrl,
  readJson,
  sleep,
  untilAborted,
  writeJson,
  writeWhere,
} from "./util.js";

/** @import { Call, Change, ClientOptions, Lease, SubscriptionOptions } from "./types.js" */
/** @import { Page, WriteConcern } from "./types.js" */

/** How long a node may be silent, in milliseconds. */
const TIMEOUT_MS = 10_000;
/** `fetch` does not show the progress of an upload, so it gets the time it needs at 64 kbit/s. */
const UPLOAD_BYTES_PER_MS = 8;
/** A longer timer would end at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;
/** How often the client asks all nodes before it gives up, with a pause between two rounds. */
const ROUNDS = 3;
/** The shortest pause after a 429, and the limit for all such pauses of a request. */
const MIN_THROTTLE_MS = 1_000;
const MAX_THROTTLE_MS = 60_000;
/**
 * A node that responded this recently gets a write that must not be repeated. Others get a ping
 * first.
 */
const FRESH_MS = 1_000;
/** The lease and the write concern of a client do not apply to these paths. */
const SYSTEM_PATH = /^\/v1\/(admin|bundle|cluster|leases|schemas|tickets|token)/;
/** What follows the address of a node in the URL of this file. */
const MODULE_PATH = /(\/web\/\w+\/client)?\/[^/]*$/;
/** Maximum number of nodes that the client knows. */
const MAX_NODES = 64;
/** How often a client that finds its nodes itself asks for them again, while it makes requests. */
const DISCOVERY_PERIOD_MS = 60_000;
/** After this time, a member may have been removed, and gets no access token any more. */
const MEMBERS_VALID_FOR_MS = 2 * DISCOVERY_PERIOD_MS;
/** What Node says when it could not connect, so that nothing was sent. */
const NOT_CONNECTED = [
  "ECONNREFUSED",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
];

/** A client for a cluster. */
export class Grapevine {
  /** @type {string[]} The nodes that the user has named. */
  #nodes;
  /**
   * The nodes that the cluster has named, for one access token. A new token does not go to them,
   * because it may replace one that was stolen together with a node.
   * @type {{ token: string, urls: string[], members: string[], at: number }}
   */
  #discovered;
  /** The node that responded last gets the next request. */
  #preferred = "";
  /** @type {Map<string, number>} When each node last responded. */
  #respondedAt = new Map();
  /** Names the writes of this client, so that every node shows them to it. */
  #session = "";
  /**
   * @type {Record<string, string>} The headers that name the lease under which this client writes.
   */
  #lease = {};
  /** When the client asks for the other nodes again. Never, if the user has named the nodes. */
  #discoverAt;
  #timeoutMs;
  #rounds;
  #allowsPlaintext;
  #writeConcern;
  #token = "";
  #getToken;
  /** @type {Promise<void> | undefined} */
  #renewal;
  /** Sends `change` before a request uses a new access token, and `repeat` if it is set again. */
  tokenChanges = new EventTarget();
  #stream = new SharedStream(this);

  /** @param {ClientOptions} [options] */
  constructor(options = {}) {
    const nodes = [options.nodes ?? []].flat();
    this.#discoverAt = nodes.length === 0 ? 0 : Infinity;
    if (nodes.length === 0 && !import.meta.url?.startsWith("http"))
      throw new TypeError("nodes is missing: give the address of a node");
    // The message omits the address, because it has a password.
    if (nodes.some((node) => node.includes("@")))
      throw new TypeError("the address of a node cannot have a user or password: use token");
    if (nodes.length === 0) nodes.push(import.meta.url.replace(MODULE_PATH, ""));
    this.#nodes = [...new Set(nodes.map(nodeUrl))].slice(0, MAX_NODES);
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
    this.#rounds = options.rounds ?? ROUNDS;
    // Whoever can read the requests of a page from `http://` can also replace its code.
    this.#allowsPlaintext = options.allowPlaintext || globalThis.location?.protocol === "http:";
    this.#writeConcern = options.writeConcern;
    if (typeof options.token === "function") this.#getToken = options.token;
    else this.#token = options.token ?? "";
    this.#discovered = { token: this.token, urls: options.failoverUrls ?? [], members: [], at: 0 };
    /** See `ClientOptions`. It can be changed at any time. */
    this.onSessionLost = options.onSessionLost;
    /** See `ClientOptions`. It can be changed at any time. */
    this.onUnauthorized = options.onUnauthorized;
    this.contacts = new Contacts(this);
    this.trash = new Trash(this);
    this.counters = new Counters(this);
    this.kv = new KeyValues(this);
    this.maps = new Maps(this);
    this.schemas = new RecordSchemas(this);
    this.sets = new Sets(this);
    this.topics = new Topics(this, this.#stream);
    this.cluster = new Cluster(this);
    this.tokens = new Tokens(this);
    this.leases = new Leases(this);
  }

  /** The access token. It can be changed at any time, and subscriptions continue with the new one. */
  get token() {
    return this.#token;
  }

  set token(token) {
    const isNew = token !== this.#token;
    this.#token = token;
    this.tokenChanges.dispatchEvent(new Event(isNew ? "change" : "repeat"));
    if (isNew) this.#stream.tokenChanged();
  }

  get hasTokenFunction() {
    return Boolean(this.#getToken);
  }

  /** Calls the token function, if there is one. Use it when another user has signed in. */
  async renewToken() {
    if (!this.#getToken) return;
    this.#renewal ??= Promise.resolve(this.#getToken())
      .then((token) => {
        this.token = token;
      })
      .finally(() => {
        this.#renewal = undefined;
      });
    await this.#renewal;
  }

  /**
   * Returns a client that writes key-values and maps as the holder of a lease. From its first write
   * on, nobody else can write to a key, and a write of an earlier holder never replaces that of a
   * later one.
   * @param {Pick<Lease, "name" | "token">} lease
   */
  underLease({ name, token }) {
    const client = this.#copy(this.#writeConcern);
    client.#lease = {
      "Grapevine-Lease": encodeURIComponent(name),
      "Grapevine-Fencing-Token": String(token),
    };
    return client;
  }

  /**
   * Returns a client whose writes have this write concern. If too few replicas confirm a write in
   * time, the error is `unconfirmed`, and the write is not undone.
   * @param {WriteConcern} concern
   */
  withWriteConcern(concern) {
    return this.#copy(concern);
  }

  /**
   * Returns a client that continues the session of this one.
   * @param {WriteConcern | undefined} writeConcern
   */
  #copy(writeConcern) {
    const options = {
      nodes: this.#nodes,
      token: this.token,
      timeoutMs: this.#timeoutMs,
      rounds: this.#rounds,
      allowPlaintext: this.#allowsPlaintext,
      writeConcern,
      onSessionLost: this.onSessionLost,
      onUnauthorized: this.onUnauthorized,
    };
    const client = new Grapevine(options);
    client.#discovered = this.#discovered;
    client.#discoverAt = this.#discoverAt;
    client.#getToken = this.#getToken;
    client.#preferred = this.#preferred;
    client.#session = this.#session;
    client.#lease = this.#lease;
    return client;
  }

  /**
   * Begins a new session, which waits for no earlier write. Use it after the error `behind`, if the
   * node with the last writes is gone. If that node returns, its writes merge as concurrent ones.
   */
  newSession() {
    this.#session = "";
  }

  /** The addresses of the nodes, beginning with the one that responded last. */
  get nodes() {
    const { token, members, at } = this.#discovered;
    const areCurrent = token === this.token && Date.now() - at < MEMBERS_VALID_FOR_MS;
    const known = new Set([...this.#nodes, ...this.failoverUrls, ...(areCurrent ? members : [])]);
    const all = [...known].slice(0, MAX_NODES);
    const first = Math.max(all.indexOf(this.#preferred), 0);
    return [...all.slice(first), ...all.slice(0, first)];
  }

  /** The nodes from `discover` that a later client with the same access token may use. */
  get failoverUrls() {
    return this.#discovered.token === this.token ? this.#discovered.urls : [];
  }

  /**
   * Adds a node, in case that the others fail.
   * @param {string} address
   */
  addNode(address) {
    const url = nodeUrl(address);
    if (!this.#nodes.includes(url) && this.#nodes.length < MAX_NODES) this.#nodes.push(url);
  }

  /**
   * Asks the cluster for its other nodes, and returns its status. They replace the nodes of earlier
   * calls. A member can announce any address. So with an access token, the client uses only the
   * nodes that the operator allows, in the setting `failover_urls`.
   */
  async discover() {
    const { token } = this;
    const status = await this.cluster.status();
    const { protocol } = new URL(this.#nodes[0]);
    const allowed = status.failover_urls;
    const announced = status.members.map(({ http }) => `${protocol}//${http}`);
    const members = announced.filter((url) => URL.canParse(url)).map((url) => new URL(url).origin);
    this.#discovered = {
      token,
      urls: [...allowed.filter((url) => url !== "*").map(nodeUrl), ...(token ? [] : members)],
      members: allowed.includes("*") ? members.filter(isPrivate) : [],
      at: Date.now(),
    };
    return status;
  }

  /**
   * Sends a request, and returns the response: JSON as a value, everything else as a `Response`
   * that was read to its end.
   * @template [T=unknown]
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<T>}
   */
  request(method, path, call = {}) {
    return this.#send(method, path, call, async (response, onProgress) => {
      if (!call.isRaw && response.headers.get("Content-Type")?.includes("json"))
        return readJson(new TextDecoder().decode(await readBody(response, onProgress)));
      if (response.status === 204) return /** @type {T} */ (undefined);
      // The original keeps all that its clone reads. A `new Response` of React Native could return
      // these bytes neither as text nor as a `Blob`.
      if (method !== "HEAD") await readBody(response.clone(), onProgress);
      return /** @type {T} */ (response);
    });
  }

  /**
   * Sends a request, and returns the response as soon as it begins.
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
   * @template [T=unknown]
   * @param {string} path
   * @param {Call["query"]} [query]
   * @returns {AsyncGenerator<T, void, void>}
   */
  async *pages(path, query) {
    let cursor;
    do {
      /** @type {Page<T>} */
      const page = await this.request("GET", path, { query: { limit: 1000, ...query, cursor } });
      yield* page.items;
      cursor = page.next;
    } while (cursor);
  }

  /**
   * Calls `deliver` with each change that a node receives once it is connected. It may get the same
   * change twice. Returns at once.
   * @param {import("./types.js").WatchFilter} filter
   * @param {(change: Change) => void} deliver
   * @param {SubscriptionOptions} [options]
   */
  watch({ collection, prefix, since, where, whereByPrefix, shares }, deliver, options) {
    const byPrefix = where ? { ...whereByPrefix, "": where } : whereByPrefix;
    const filter = {
      collection: collection || (byPrefix && "maps"),
      prefix: String(prefix ?? ""),
      where_by_prefix: byPrefix && writeWhere(byPrefix),
      shares: shares || undefined,
    };
    return this.#stream.subscribe({ filter, position: since, deliver }, options);
  }

  /**
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {Call} call
   * @param {(response: Response, onProgress: () => void) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #send(method, path, call, read, mayRenew = this.hasTokenFunction) {
    if (mayRenew && !this.token) await this.renewToken();
    const { token } = this;
    // After a write has happened, its own condition no longer holds.
    const hasCondition = Object.keys(call.headers ?? {}).some((name) => /^if-/i.test(name));
    const repeatable =
      call.repeatable ?? (method === "GET" || (method !== "POST" && !hasCondition));
    let inDoubt = false;
    for (
      let round = 1, backoffMs = MIN_BACKOFF_MS;
      ;
      round++, backoffMs = Math.min(backoffMs * 2, MAX_BACKOFF_MS)
    ) {
      /** @type {GrapevineError | undefined} */
      let lastError;
      let isBehind = false;
      const nodes = call.node ? [call.node] : this.nodes;
      const skip = (call.skip ?? 0) % nodes.length;
      for (const node of [...nodes.slice(skip), ...nodes.slice(0, skip)]) {
        try {
          const result = await retryThrottled(async () => {
            const isFresh = Date.now() - (this.#respondedAt.get(node) ?? 0) < FRESH_MS;
            if (!repeatable && !isFresh)
              await this.#sendTo(node, "GET", "/ping", {}, (response) => response.text());
            return this.#sendTo(node, method, path, call, read);
          }, call.signal);
          this.#preferred = node;
          if (Date.now() >= this.#discoverAt) {
            this.#discoverAt = Date.now() + DISCOVERY_PERIOD_MS;
            this.discover().catch(() => {});
          }
          return result;
        } catch (error) {
          if (!(error instanceof GrapevineError)) throw error;
          if ((error.proxyStatus || error.status) === 401 && mayRenew) {
            if (token === this.token) await this.renewToken();
            if (token !== this.token && !inDoubt)
              return this.#send(method, path, call, read, false);
          }
          if (error.kind === "unreachable" && error.mayHaveHappened) call.onInterrupted?.();
          const isWrite = method !== "GET" && error.mayHaveHappened;
          error.mayHaveHappened ||= inDoubt;
          if (!error.isTemporary || error.isThrottled || (isWrite && !repeatable)) throw error;
          inDoubt ||= isWrite;
          isBehind ||= error.kind === "behind" && error.field === "Grapevine-Token";
          // The caller can go on with a node that is behind.
          if (lastError?.kind !== "behind") lastError = error;
        }
      }
      if (isBehind && this.onSessionLost) {
        this.newSession();
        this.onSessionLost();
      } else if (call.node || round >= this.#rounds) {
        lastError ??= new GrapevineError("the client has no node", { kind: "unreachable" });
        lastError.mayHaveHappened = inDoubt;
        throw lastError;
      }
      await sleep(backoffMs, call.signal);
    }
  }

  /**
   * Sends a request to one node.
   * @template T
   * @param {string} node
   * @param {string} method
   * @param {string} path
   * @param {Call} call
   * @param {(response: Response, onProgress: () => void) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #sendTo(node, method, path, call, read) {
    const url = new URL(node + path);
    for (const [name, value] of Object.entries(call.query ?? {})) {
      if (value !== undefined && value !== null && value !== "")
        url.searchParams.set(name, typeof value === "object" ? writeWhere(value) : String(value));
    }
    const writesUserData = method !== "GET" && !SYSTEM_PATH.test(path);
    const headers = new Headers({ ...(writesUserData && this.#lease), ...call.headers });
    const { token } = this;
    // The token may have changed since the request began.
    if (!this.nodes.includes(node))
      throw new GrapevineError(`${node} is not in use any more`, { kind: "unreachable", node });
    // With this kind, a local copy keeps its edits.
    if (token && !this.#allowsPlaintext && !isPrivate(url.origin))
      throw new GrapevineError(
        `the token is not sent to ${node}, because anyone on the network path could read it; use https://, or allowPlaintext`,
        { kind: "unreachable", node, mayHaveHappened: false },
      );
    if (token) headers.set("Authorization", `Bearer ${token}`);
    if (this.#session && !call.withoutSession) headers.set("Grapevine-Token", this.#session);
    if (this.#writeConcern !== undefined && writesUserData)
      headers.set("Grapevine-Write-Concern", String(this.#writeConcern));
    // If a proxy compressed the value, its length would not show a cut. A browser drops this header.
    if (call.isRaw) headers.set("Accept-Encoding", "identity");
    let body = call.body;
    if (call.json !== undefined) {
      headers.set("Content-Type", "application/json");
      body = writeJson(call.json);
    }
    const timeout = new AbortController();
    const silenceMs = call.timeoutMs ?? this.#timeoutMs;
    const abortAfter = (/** @type {number} */ ms) =>
      setTimeout(() => timeout.abort(), Math.min(ms, MAX_TIMER_MS));
    let timer = abortAfter(silenceMs + sizeOf(body) / UPLOAD_BYTES_PER_MS);
    const onProgress = () => {
      clearTimeout(timer);
      timer = abortAfter(silenceMs);
    };
    const signal = call.signal ? AbortSignal.any([timeout.signal, call.signal]) : timeout.signal;
    try {
      // Data that needs a token must not stay in the browser's cache after the token is gone.
      const cache = token ? "no-store" : "default";
      const sent = send(url, { method, headers, body, signal, cache, credentials: "omit" });
      const response = await untilAborted(sent, signal);
      const isSuccess = response.ok && response.headers.has("Grapevine-Api");
      const problem = isSuccess
        ? undefined
        : await untilAborted(readProblem(node, response), signal);
      if (problem?.proxyStatus) {
        problem.mayHaveHappened = path !== "/ping";
        throw problem;
      }
      this.#respondedAt.set(node, Date.now());
      onProgress();
      if (response.status === 401) this.onUnauthorized?.(token);
      // A write that was not confirmed has a token too.
      if (!call.withoutSession)
        this.#session = response.headers.get("Grapevine-Token") ?? this.#session;
      if (problem) throw problem;
      return await untilAborted(read(response, onProgress), signal);
    } catch (error) {
      if (error instanceof GrapevineError) throw error;
      throwIfAborted(call.signal);
      const cause = /** @type {any} */ (error).cause;
      const reason = timeout.signal.aborted
        ? "no response in time"
        : (cause?.message ?? String(error));
      throw new GrapevineError(`${node} did not respond: ${reason}`, {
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

/**
 * After a 429, waits and calls `send` again. Such a request has stored nothing.
 * @template T
 * @param {() => Promise<T>} send
 * @param {AbortSignal} [signal]
 */
async function retryThrottled(send, signal) {
  for (let budgetMs = MAX_THROTTLE_MS; ;) {
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof GrapevineError && error.isThrottled && budgetMs)) throw error;
      const pauseMs = Math.min(Math.max(error.retryAfterMs, MIN_THROTTLE_MS), budgetMs);
      budgetMs -= pauseMs;
      await sleep(pauseMs, signal);
    }
  }
}

/** True if nobody on the network can read a request to an origin. @param {string} origin */
function isPrivate(origin) {
  return /^https:|^http:\/\/(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])(:|$)/.test(origin);
}

/**
 * Returns the size of a request body in bytes, or 0 if it is not known.
 * @param {BodyInit | undefined} body
 */
function sizeOf(body) {
  if (typeof body === "string") return new TextEncoder().encode(body).length;
  if (body instanceof Blob) return body.size;
  return body && "byteLength" in body ? body.byteLength : 0;
}

/**
 * Reads the body of a response, and calls `onProgress` for each part. Throws if it is cut.
 * @param {Response} response
 * @param {() => void} onProgress
 */
async function readBody(response, onProgress) {
  const reader = response.body?.getReader();
  if (!reader) return new Uint8Array(await response.arrayBuffer());
  const parts = [];
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    onProgress();
    parts.push(read.value);
  }
  const body = concatBytes(parts);
  // On Android, a body that breaks before the first read ends without an error. The header counts
  // compressed bytes, and a page of another origin cannot see whether they were compressed.
  const { headers, type } = response;
  const isPlain = type !== "cors" && !headers.has("Content-Encoding");
  if (isPlain && body.length < Number(headers.get("Content-Length")))
    throw new Error("the response is cut");
  return body;
}
