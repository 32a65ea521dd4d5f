// Decides when a copy synchronizes: after a change, and again while no node can be reached.

import { onForeground } from "../platform.js";
import { sleep, throttle } from "../util.js";

/** @import { Grapevine } from "../grapevine.js" */

const MIN_RETRY_MS = 1_000;
const MAX_RETRY_MS = 30_000;
/** Changes that arrive within this time are read together. */
const CHANGES_PAUSE_MS = 150;
/** With more scopes, a copy watches all that its token may read. */
const MAX_FILTERS = 20;

/**
 * Calls `sync` until `signal` is aborted. Returns a function that asks for a call soon.
 * @param {Grapevine} client
 * @param {import("./scopes.js").Scope[]} scopes
 * @param {() => Promise<boolean>} sync Returns false if it must run again after a pause.
 * @param {AbortSignal} signal
 */
export function runSyncLoop(client, scopes, sync, signal) {
  let pause = new AbortController();
  const wake = () => pause.abort();
  const soon = throttle(wake, CHANGES_PAUSE_MS);
  const hasAllKeys = scopes.every(({ prefix, filter }) => !prefix && !filter);
  const isBroad = scopes.length > MAX_FILTERS || (scopes.length > 1 && hasAllKeys);
  const filters = isBroad
    ? [{}]
    : scopes.map(({ collection, prefix, filter }) => ({
        collection,
        prefix,
        whereByPrefix: filter?.where,
      }));
  const onChange = (/** @type {{ collection: string, key: string }} */ { collection, key }) => {
    if (scopes.some((scope) => scope.collection === collection && key.startsWith(scope.prefix)))
      soon();
  };
  /** @type {{ close: () => void }[]} */
  let subscriptions = [];
  let hasStream = true;
  const onError = (/** @type {{ status?: number }} */ { status }) => {
    // A scope that the token does not allow has no changes to miss.
    if (status !== 403 || isBroad) hasStream = false;
    soon();
  };
  const watch = () => {
    for (const subscription of subscriptions) subscription.close();
    wake();
    if (signal.aborted) return;
    hasStream = true;
    let wasConnected = false;
    const onState = (/** @type {boolean} */ isConnected) => {
      // An old subscription would read its backlog. The copy downloads those changes anyway, and
      // on a bad line a large backlog never ends.
      if (wasConnected && !isConnected && subscriptions === current) watchSoon();
      wasConnected ||= isConnected;
      soon();
    };
    const current = filters.map((filter) =>
      client.watch(filter, onChange, { onState, onGap: soon, onError }),
    );
    subscriptions = current;
  };
  const watchSoon = throttle(watch, CHANGES_PAUSE_MS);
  const run = async () => {
    for (let backoffMs = MIN_RETRY_MS; !signal.aborted;) {
      pause = new AbortController();
      const woken = new Promise((resolve) => pause.signal.addEventListener("abort", resolve));
      // Without a stream, the copy polls. Its state has the error, if that concerns the data too.
      const failed = await sync().then(
        (isDone) => !isDone || !hasStream,
        () => true,
      );
      if (pause.signal.aborted) continue;
      backoffMs = failed ? Math.min(backoffMs * 2, MAX_RETRY_MS) : MIN_RETRY_MS;
      await (failed ? sleep(backoffMs, pause.signal).catch(() => {}) : woken);
    }
  };
  globalThis.addEventListener?.("online", wake, { signal });
  globalThis.document?.addEventListener("visibilitychange", wake, { signal });
  // A phone has frozen the application, so its stream may be dead without an error.
  onForeground(watch, signal);
  client.tokenChanges.addEventListener("change", watch, { signal });
  signal.addEventListener("abort", watch);
  watch();
  run();
  return soon;
}
