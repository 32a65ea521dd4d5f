// The one connection of all subscriptions of a client. With HTTP/1.1, a browser allows only six.
import { GrapevineError } from "./error.js";
import { ACCEPT_EVENTS, events } from "./events.js";
import { isGap, isRefusal, Subscriber, Subscription } from "./subscription.js";
import { formatJson, MAX_BACKOFF_MS, MIN_BACKOFF_MS, readJson, setBounded, sleep } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Change, Source, SubscriptionOptions } from "./types.js" */

/** Maximum number of filters that a node takes. */
const MAX_FILTERS = 100;
/** Maximum length of the filters in a URL. Many proxies refuse a request line of 8 KiB. */
const MAX_FILTERS_LENGTH = 6_000;
/** Prefixes are cut to this length first, and then to half of it until the filters fit. */
const MAX_PREFIX_LENGTH = 1_024;
/** The pause before a subscriber tries to catch up again. */
const CATCH_UP_PAUSE_MS = 1_000;
/** A refused token is tried again after this time, because the node may not have known it yet. */
const UNAUTHORIZED_PAUSE_MS = 30_000;
/** The end of an event that names its filters by their indexes, which differ between connections. */
const MATCHES = /,"matches":\{[^{}]*\}\}$/;

/** Follows `/v1/watch`. If the filters or the token change, it connects again from its position. */
export class SharedStream {
  #client;
  /** @type {Set<Subscriber>} */
  #subscribers = new Set();
  /** @type {string | undefined} Every subscriber that has joined has all events up to here. */
  #position;
  /** @type {string | undefined} The last one that was no page cursor, which a topic cannot use. */
  #livePosition;
  /** @type {Map<string, string>} The last event of each key since the position. */
  #delivered = new Map();
  #connection = new AbortController();
  #backoffMs = MIN_BACKOFF_MS;
  #isRunning = false;
  #isOpening = false;
  /** The access token with which the connection began. */
  #token = "";
  #wake = () => {};
  /** @type {SharedStream | undefined} It takes the folders and field filters that do not fit into one URL. */
  #overflow;

  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }

  /** @param {Source} source @param {SubscriptionOptions} [options] @returns {Subscription} */
  subscribe(source, options = {}) {
    const isFixed = source.filter.where_by_prefix || source.filter.shares;
    if (isFixed && this.#subscribers.size && !fits(this.#filters(source))) {
      this.#overflow ??= new SharedStream(this.#client);
      return this.#overflow.subscribe(source, options);
    }
    const subscriber = new Subscriber(this.#client, source, options);
    this.#subscribers.add(subscriber);
    subscriber.closing.signal.addEventListener("abort", () => {
      this.#subscribers.delete(subscriber);
      this.#update();
      queueMicrotask(() => subscriber.setConnected(false));
    });
    this.#wake();
    // Subscriptions that begin together need only one request.
    if (!this.#isRunning) queueMicrotask(() => this.#run());
    this.#isRunning = true;
    return new Subscription(subscriber.closing);
  }

  /** A request that renews the token goes on. Otherwise refused tokens would loop silently. */
  tokenChanged() {
    this.#overflow?.tokenChanged();
    if (!this.#isOpening) this.#restart();
  }

  #restart() {
    this.#connection.abort();
    this.#wake();
  }

  get #isNeeded() {
    const isVisible = !globalThis.document?.hidden;
    return [...this.#subscribers].some(({ options }) => isVisible || options.whenHidden);
  }

  #update = () => (this.#isNeeded ? this.#wake() : this.#restart());

  /** Waits until subscribers, token or visibility change. @param {number} [timeoutMs] */
  async #changed(timeoutMs) {
    let timer;
    await new Promise((resolve) => {
      this.#wake = () => resolve(undefined);
      if (timeoutMs) timer = setTimeout(resolve, timeoutMs);
    });
    clearTimeout(timer);
  }

  async #run() {
    globalThis.document?.addEventListener("visibilitychange", this.#update);
    while (this.#subscribers.size > 0) {
      const subscribers = [...this.#subscribers];
      if (!this.#isNeeded) {
        const changed = this.#changed();
        for (const subscriber of subscribers) subscriber.setConnected(false);
        await changed;
        continue;
      }
      // Only the stream of a topic says that the new token may not read it.
      for (const subscriber of subscribers)
        if (this.#token !== this.#client.token && subscriber.source.topic)
          subscriber.leave(this.#livePosition);
      this.#token = this.#client.token;
      if (!subscribers.some(({ isJoined }) => isJoined)) this.#position = undefined;
      this.#connection = new AbortController();
      const { signal } = this.#connection;
      const error = await this.#follow(signal).catch((error) => error);
      if (!signal.aborted) await this.#recover(error, subscribers, signal);
    }
    globalThis.document?.removeEventListener("visibilitychange", this.#update);
    this.#isRunning = false;
  }

  /** Reads one connection to its end. @param {AbortSignal} connection */
  async #follow(connection) {
    const filters = this.#filters();
    const since = this.#position;
    /** @type {Source["filter"][]} */
    const ranges = filters.map((filter) => JSON.parse(filter));
    const objects = ranges.map(({ where_by_prefix: json, ...range }) => ({
      ...range,
      where_by_prefix: json && readJson(json),
    }));
    const query = ranges.length > 1 ? { filters: formatJson(objects) } : ranges[0];
    const ended = new AbortController();
    const signal = AbortSignal.any([connection, ended.signal]);
    const call = { query: { ...query, since }, headers: ACCEPT_EVENTS, signal };
    this.#isOpening = true;
    const response = await this.#client.open("GET", "/v1/watch", call).finally(() => {
      this.#isOpening = false;
    });
    if (this.#token !== this.#client.token) return this.#restart();
    const { nodes } = this.#client;
    const node = nodes.find((url) => response.url.startsWith(`${url}/v1/`)) ?? nodes[0];
    for (const subscriber of this.#subscribers)
      if (subscriber.isJoined) subscriber.setConnected(true);
    let isLive = false;
    /** @type {[Change, string][]} */
    const page = [];
    try {
      for await (const { data, id, isHeartbeat } of events(response, signal)) {
        this.#backoffMs = MIN_BACKOFF_MS;
        if (data) page.push([JSON.parse(data), data.replace(MATCHES, "}")]);
        if (isLive || id) this.#dispatch(page.splice(0), isLive, ranges);
        this.#position = id ?? this.#position;
        const isCaughtUp = !isLive && (isHeartbeat || (id && !since));
        if (isCaughtUp || (isLive && id)) {
          this.#livePosition = this.#position;
          this.#delivered.clear();
        }
        if (!isCaughtUp) continue;
        isLive = true;
        this.#admit(filters, node, signal);
      }
    } finally {
      ended.abort();
      this.#wake();
    }
  }

  /**
   * @param {[Change, string][]} page
   * @param {boolean} isLive
   * @param {Source["filter"][]} ranges
   */
  #dispatch(page, isLive, ranges) {
    // The key of a message has its time.
    page.sort(([a], [b]) => Number(a.key > b.key) - Number(a.key < b.key));
    for (const [change, data] of page) {
      const id = `${change.collection}/${change.key}`;
      if (isLive) setBounded(this.#delivered, id, data);
      else if (this.#delivered.get(id) === data) continue;
      else this.#delivered.delete(id);
      for (const subscriber of this.#subscribers) subscriber.receive(change, data, ranges);
    }
  }

  /** Lets subscribers join a live connection. They read their backlogs one after the other. */
  async #admit(
    /** @type {string[]} */ filters,
    /** @type {string} */ node,
    /** @type {AbortSignal} */ signal,
  ) {
    /** @type {Source["filter"][]} */
    const ranges = filters.map((filter) => JSON.parse(filter));
    const canJoin = (/** @type {Subscriber} */ { isJoined, isCoveredBy }) =>
      !isJoined && ranges.some(isCoveredBy);
    while (!signal.aborted) {
      for (const subscriber of this.#subscribers)
        if (canJoin(subscriber) && !subscriber.hasBacklog) subscriber.join();
      const [next] = [...this.#subscribers].filter(canJoin).sort((a, b) => a.retryAt - b.retryAt);
      const isDue = next && next.retryAt <= performance.now();
      if (isDue) {
        next.retryAt = performance.now() + CATCH_UP_PAUSE_MS;
        await next.catchUp(node, signal);
      }
      if (signal.aborted) return;
      if (String(filters) !== String(this.#filters())) return this.#restart();
      if (!isDue) await this.#changed(next && CATCH_UP_PAUSE_MS);
    }
  }

  /** @param {unknown} error @param {Subscriber[]} subscribers @param {AbortSignal} signal */
  async #recover(error, subscribers, signal) {
    if (isRefusal(error)) {
      try {
        return await endRefused(error, subscribers, signal);
      } catch (cause) {
        if (signal.aborted) return;
        error = cause;
      }
    }
    for (const subscriber of [...this.#subscribers]) {
      if (isGap(error) && !subscriber.isJoined) continue;
      if (isGap(error)) subscriber.leave(this.#livePosition);
      subscriber.fail(error);
    }
    const isUnauthorized = error instanceof GrapevineError && error.status === 401;
    // A new token does not end this pause, because it may be refused too.
    await sleep(this.#backoffMs, isUnauthorized ? undefined : signal).catch(() => {});
    const isSame = [...this.#subscribers].every((subscriber) => subscribers.includes(subscriber));
    if (isUnauthorized && isSame && !signal.aborted && this.#token === this.#client.token)
      await this.#changed(UNAUTHORIZED_PAUSE_MS);
    this.#backoffMs = Math.min(this.#backoffMs * 2, MAX_BACKOFF_MS);
  }

  /**
   * Returns each filter as JSON. If they are too many, shorter prefixes cover them.
   * @param {Source[]} added
   */
  #filters(...added) {
    const sources = [...this.#subscribers].map(({ source }) => source).concat(added);
    for (let length = MAX_PREFIX_LENGTH; ; length >>= 1) {
      const all = sources.map(({ filter }) =>
        // Only the whole name of a folder finds its share.
        JSON.stringify(
          filter.shares
            ? filter
            : { ...filter, prefix: [...filter.prefix].slice(0, length).join("") },
        ),
      );
      const filters = [...new Set(all)].sort();
      if (length === 0 || fits(filters)) return filters;
    }
  }
}

/** @param {string[]} filters */
const fits = (filters) =>
  filters.length <= MAX_FILTERS && encodeURIComponent(String(filters)).length <= MAX_FILTERS_LENGTH;

/**
 * Ends the subscribers whose own stream is refused. If there is none, the refusal concerns all.
 * @param {unknown} refusal
 * @param {Subscriber[]} subscribers
 * @param {AbortSignal} signal
 */
async function endRefused(refusal, subscribers, signal) {
  let isExplained = false;
  for (const subscriber of subscribers) {
    try {
      await (await subscriber.open(signal)).body?.cancel();
    } catch (error) {
      if (!isRefusal(error)) throw error;
      isExplained = true;
      subscriber.fail(error);
    }
  }
  if (!isExplained) throw refusal;
}
