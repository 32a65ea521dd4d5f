// One subscription: its callbacks, and how it catches up with the shared stream.
import { GrapevineError } from "./error.js";
import { ACCEPT_EVENTS, events } from "./events.js";
import { readJson } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Change, Source, SubscriptionOptions } from "./types.js" */

/** If more characters of live events arrive while a subscriber catches up, it catches up again. */
const MAX_BUFFER_LENGTH = 8_000_000;

/** Delivers events until it is closed, and continues on another node if its node fails. */
export class Subscription {
  #closing;
  /** @param {AbortController} closing */
  constructor(closing) {
    this.#closing = closing;
  }
  /** True after `close`, or after an error that has ended the subscription. */
  get isClosed() {
    return this.#closing.signal.aborted;
  }
  /** Ends the subscription. No further event is delivered. */
  close() {
    this.#closing.abort();
  }
}

/** The state of a subscription. It has its own position until it has joined the shared stream. */
export class Subscriber {
  closing = new AbortController();
  isJoined = false;
  /** When it may try to catch up again, as `performance.now()`. */
  retryAt = 0;
  #client;
  #hasGap = false;
  /** @type {boolean | undefined} */
  #isConnected;
  /** @type {string | undefined} */
  #refusedToken;
  /** @type {{ events: string[], length: number } | undefined} */
  #buffer;

  /** @param {Grapevine} client @param {Source} source @param {SubscriptionOptions} options */
  constructor(client, source, options) {
    this.#client = client;
    this.source = source;
    this.options = options;
    this.position = source.position;
  }

  get hasBacklog() {
    return Boolean(this.position || this.source.topic);
  }

  /** True if a filter of the shared stream has all its events. @param {Source["filter"]} range */
  isCoveredBy = ({ collection, prefix, where_by_prefix, shares }) => {
    const { filter } = this.source;
    const hasSameKind =
      collection === filter.collection && where_by_prefix === filter.where_by_prefix;
    // A filter above a shared folder does not have that folder.
    if (shares || filter.shares)
      return hasSameKind && shares === filter.shares && prefix === filter.prefix;
    return hasSameKind && filter.prefix.startsWith(prefix);
  };

  /**
   * Takes an event of the shared stream.
   * @param {Change} change
   * @param {string} event Its JSON, without `matches`.
   * @param {Source["filter"][]} ranges The filters of the stream.
   */
  receive({ collection, key, deleted, matches, access }, event, ranges) {
    const { filter } = this.source;
    if (access) return filter.shares && filter.prefix.startsWith(key) && this.#deliver(event);
    if ((filter.collection ?? collection) !== collection || !key.startsWith(filter.prefix)) return;
    const isMatch = !matches || matches[ranges.findIndex(this.isCoveredBy)];
    if (isMatch === undefined) return;
    const data =
      isMatch || deleted ? event : JSON.stringify({ collection, key, deleted, left: true });
    if (this.isJoined) this.#deliver(data);
    else if (this.#buffer) {
      this.#buffer.events.push(data);
      this.#buffer.length += data.length;
      if (this.#buffer.length > MAX_BUFFER_LENGTH) this.#buffer = undefined;
    }
  }

  /**
   * Opens its own stream.
   * @param {AbortSignal} signal
   * @param {string} [node]
   * @param {string} [since]
   */
  open(signal, node, since) {
    const { topic, filter } = this.source;
    const query = { ...(topic ? {} : filter), since };
    const call = { query, headers: ACCEPT_EVENTS, signal, node };
    return this.#client.open("GET", topic?.path ?? "/v1/watch", call);
  }

  /**
   * Reads the backlog, and joins. Only the node of the shared stream is sure to have all of it.
   * @param {string} node
   * @param {AbortSignal} connection
   */
  async catchUp(node, connection) {
    const signal = AbortSignal.any([connection, this.closing.signal]);
    const { topic } = this.source;
    this.#buffer = { events: [], length: 0 };
    try {
      const response = await this.open(signal, node, this.position || (await topic?.since()));
      for await (const { data, id, isHeartbeat } of events(response, signal)) {
        if (isHeartbeat) return this.#buffer && this.join();
        if (data) this.#deliver(topic ? `{"value":${data}}` : data);
        this.position = id ?? this.position;
      }
    } catch (error) {
      if (!signal.aborted) this.fail(error);
    } finally {
      this.#buffer = undefined;
    }
  }

  join() {
    if (this.closing.signal.aborted) return;
    this.isJoined = true;
    this.retryAt = 0;
    this.setConnected(true);
    if (this.#hasGap) this.#notify(() => this.options.onGap?.());
    this.#hasGap = false;
    for (const data of this.#buffer?.events ?? []) this.#deliver(data);
  }

  /** Takes the position of the shared stream as its own. @param {string | undefined} position */
  leave(position) {
    if (this.isJoined) this.position = position;
    this.isJoined = false;
  }

  /** Handles the end of a stream, with its error if it has one. @param {unknown} error */
  fail(error) {
    if (this.closing.signal.aborted) return;
    const { token } = this.#client;
    this.setConnected(false);
    if (error === undefined) return;
    if (isGap(error) && this.options.onGap) {
      this.position = undefined;
      this.#hasGap = true;
      this.retryAt = 0;
    } else if (!(error instanceof GrapevineError) || error.status === 401) {
      // The token was refused, or the token function has failed.
      if (this.#refusedToken !== token) this.#report(/** @type {GrapevineError} */ (error));
      this.#refusedToken = token;
    } else if (error.kind === "gone" || isRefusal(error)) {
      this.closing.abort();
      this.#report(error);
    }
  }

  /** @param {boolean} isConnected */
  setConnected(isConnected) {
    if (this.#isConnected === isConnected) return;
    this.#isConnected = isConnected;
    if (isConnected) this.#refusedToken = undefined;
    this.#notify(() => this.options.onState?.(isConnected));
  }

  /** Each subscriber gets its own object, which it may change. @param {string} data */
  #deliver(data) {
    if (!this.closing.signal.aborted) this.#notify(() => this.source.deliver(readJson(data)));
  }

  /** Calls the application. Its error must not reach the stream. @param {() => unknown} callback */
  async #notify(callback) {
    try {
      await callback();
    } catch (error) {
      this.#report(/** @type {GrapevineError} */ (error));
    }
  }

  /** @param {GrapevineError} error */
  async #report(error) {
    try {
      await (this.options.onError ?? console.error)(error);
    } catch (thrown) {
      console.error(thrown);
    }
  }
}

/** True if the node cannot continue from the position. @param {unknown} error */
export function isGap(error) {
  return error instanceof GrapevineError && ["gone", "behind"].includes(error.kind);
}

/** True if a filter is wrong or forbidden, so that a retry is useless. @param {unknown} error */
export function isRefusal(error) {
  const isPermanent = error instanceof GrapevineError && !error.isTemporary;
  return isPermanent && ![401, 408, 410, 429].includes(error.status);
}
