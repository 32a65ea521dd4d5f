// Loads the modules that the first paint does not wait for.
import { sleep } from "../../../../../clients/javascript/src/util.js";

/** The longest wait for `preload`, and the period at which a view without its module looks for a network. */
const [PRELOAD_MS, RETRY_MS] = [30_000, 2_000];

export const pathOf = (/** @type {string} */ name) => new URL(`../lazy_views/${name}.js`, import.meta.url).pathname;

/** Loads views before they are opened. Never rejects. @param {string[]} names */
export function preload(...names) {
  return Promise.race([Promise.allSettled(names.map((name) => import(pathOf(name)))), sleep(PRELOAD_MS)]);
}

/**
 * A browser never repeats a failed import. So the page reloads when a node or the service worker can serve it.
 * @param {AbortSignal} [signal]
 */
export async function reloadWhenServed(signal) {
  do await sleep(RETRY_MS, signal);
  while (!(await fetch("./", { cache: "no-store", signal }).catch(() => undefined))?.ok);
  location.reload();
}
