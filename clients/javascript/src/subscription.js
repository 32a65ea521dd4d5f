// Streams of server-sent events.
import { GrapevineError } from "./error.js";
import { MAX_BACKOFF_MS, MIN_BACKOFF_MS, readJson, sleep } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { SubscriptionOptions } from "./types.js" */

/** A stream that is silent for this long is broken: a node sends something every 15 seconds. */
const IDLE_TIMEOUT_MS = 45_000;

/** A stream of events that continues on another node if its node fails. */
export class Subscription {
  #closing = new AbortController();
  #client;
  #path;
  #options;

  /**
   * @param {Grapevine} client
   * @param {string} path
   * @param {() => Promise<Record<string, any>>} initialQuery The query for a stream that has no
   *   position yet.
   * @param {(event: any) => void} deliver
   * @param {SubscriptionOptions} [options]
   */
  constructor(client, path, initialQuery, deliver, options = {}) {
    this.#client = client;
    this.#path = path;
    this.#options = options;
    this.#run(initialQuery, deliver).catch((error) => {
      if (!this.#closing.signal.aborted) this.#report(error);
    });
  }

  /** Ends the subscription. */
  close() {
    this.#closing.abort();
  }

  /** @param {any} error */
  #report(error) {
    (this.#options.onError ?? console.error)(error);
  }

  /** Calls the application. Its error is no reason to connect again. @param {() => unknown} callback */
  async #notify(callback) {
    try {
      await callback();
    } catch (error) {
      this.#report(error);
    }
  }

  /**
   * @param {() => Promise<Record<string, any>>} initialQuery
   * @param {(event: any) => void} deliver
   */
  async #run(initialQuery, deliver) {
    const { onState = () => {}, onGap, whenHidden = false } = this.#options;
    /** @type {boolean | undefined} */
    let isConnected;
    const setConnected = (/** @type {boolean} */ now) => {
      if (isConnected !== now) this.#notify(() => onState(now));
      isConnected = now;
    };
    let position = "";
    let backoffMs = MIN_BACKOFF_MS;
    while (!this.#closing.signal.aborted) {
      if (!whenHidden) await untilVisible(this.#closing.signal);
      const connection = new AbortController();
      const hide = () => !whenHidden && document.hidden && connection.abort();
      globalThis.document?.addEventListener("visibilitychange", hide);
      const signal = AbortSignal.any([this.#closing.signal, connection.signal]);
      try {
        const { collection, prefix, ...start } = await initialQuery();
        /** @type {Record<string, string>} */
        const headers = { Accept: "text/event-stream, application/problem+json" };
        if (position) headers["Last-Event-ID"] = position;
        const query = { collection, prefix, ...(position ? {} : start) };
        const response = await this.#client.open("GET", this.#path, { query, headers, signal });
        setConnected(true);
        for await (const event of events(response, signal)) {
          backoffMs = MIN_BACKOFF_MS;
          if (event.name === "overflow") break;
          if (event.data) this.#notify(() => deliver(readJson(event.data)));
          position = event.id ?? position;
        }
      } catch (error) {
        const { kind = "", isTemporary = true } = error instanceof GrapevineError ? error : {};
        if (position && onGap && ["gone", "behind"].includes(kind)) {
          position = "";
          this.#notify(onGap);
        } else if (!isTemporary) throw error;
      } finally {
        globalThis.document?.removeEventListener("visibilitychange", hide);
        connection.abort();
        setConnected(false);
      }
      await sleep(backoffMs, this.#closing.signal);
      backoffMs = Math.min(backoffMs * 2, MAX_BACKOFF_MS);
    }
  }
}

/** Waits until the page is visible. @param {AbortSignal} signal */
async function untilVisible(signal) {
  while (globalThis.document?.hidden && !signal.aborted) {
    await new Promise((resolve) => {
      document.addEventListener("visibilitychange", resolve, { once: true });
      signal.addEventListener("abort", resolve, { once: true });
    });
  }
}

/**
 * Reads the lines of a response. Ends with an error if nothing comes for a while.
 * @param {Response} response
 * @param {AbortSignal} [signal]
 * @param {number} [idleTimeoutMs]
 * @returns {AsyncGenerator<string, void, void>}
 */
export async function* lines(response, signal, idleTimeoutMs = 600_000) {
  const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const waiting = new AbortController();
      const silence = sleep(idleTimeoutMs, waiting.signal).then(() => {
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
  for await (const line of lines(response, signal, IDLE_TIMEOUT_MS)) {
    const [, field, value] = line.match(/^([^:]*):? ?(.*)$/s) ?? [];
    if (line === "") {
      yield event;
      event = { name: "message", data: "" };
    } else if (field === "data") event.data += value;
    else if (field === "event") event.name = value;
    else if (field === "id") event.id = value;
  }
}
