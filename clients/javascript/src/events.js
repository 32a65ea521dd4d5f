// Reads streamed responses: lines, and server-sent events.
import { sleep, untilAborted } from "./util.js";

/** A stream that is silent for this long is broken: a node sends something every 15 seconds. */
const IDLE_TIMEOUT_MS = 45_000;
export const ACCEPT_EVENTS = { Accept: "text/event-stream, application/problem+json" };

/**
 * Reads the lines of a response. Ends with an error if nothing comes for a while. A node ends each
 * line, so a rest without an end is cut, and is left out.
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
      const read = signal ? untilAborted(reader.read(), signal) : reader.read();
      const { value, done } = await Promise.race([read, silence]).finally(() => {
        silence.catch(() => {});
        waiting.abort();
      });
      if (done) break;
      const parts = (rest + decoder.decode(value, { stream: true })).split("\n");
      rest = parts.pop() ?? "";
      yield* parts;
    }
  } finally {
    reader.cancel(signal?.reason).catch(() => {});
  }
}

/**
 * Reads server-sent events until the connection ends or breaks. The first heartbeat says that all
 * missed events were sent.
 * @param {Response} response
 * @param {AbortSignal} signal
 */
export async function* events(response, signal) {
  /** @type {{ data?: string, id?: string, isHeartbeat?: boolean }} */
  let event = {};
  try {
    for await (const line of lines(response, signal, IDLE_TIMEOUT_MS)) {
      if (signal.aborted) return;
      const [, field, value] = line.match(/^([^:]*):? ?(.*)$/s) ?? [];
      if (line === "") {
        yield event;
        event = {};
      } else if (field === "") event.isHeartbeat = true;
      else if (field === "data" || field === "id") event[field] = value;
      else if (value === "overflow") return;
    }
  } catch {
    // The caller connects again, and learns the reason if that fails too.
  }
}
