// Views that the first paint does not wait for.
import { sleep } from "../../../../clients/javascript/src/util.js";
import { t } from "./texts.js";
import { Failure, html, useData } from "./ui.js";
import { useEffect } from "./vendor/hooks.js";

/** The longest wait for `preload`, and the period at which a view without its module looks for a network. */
const [PRELOAD_MS, RETRY_MS] = [30_000, 2_000];

const pathOf = (/** @type {string} */ name) => new URL(`lazy_views/${name}.js`, import.meta.url).pathname;

/** Loads views before they are opened. Never rejects. @param {string[]} names */
export function preload(...names) {
  return Promise.race([Promise.allSettled(names.map((name) => import(pathOf(name)))), sleep(PRELOAD_MS)]);
}

/** Returns a view that loads its module when it is opened. @param {string} name */
export function lazy(name) {
  const pathname = pathOf(name);
  return (/** @type {object} */ properties) => {
    const { data, error } = useData(() => import(pathname), [], { isLive: false });
    if (data) return html`<${data.default} ...${properties} />`;
    return error instanceof TypeError ? html`<${NotLoaded} />` : html`<${Failure} error=${error} />`;
  };
}

/** @type {ReturnType<import("./data.js").LoadSync> | undefined} */
let syncModule;

/** Loads the code that changes the copy. A copy of the contacts is of no use without their views, so these come first. */
export function loadSync() {
  if (!syncModule) {
    syncModule = preload("contacts/contact", "contacts/contact_form").then(
      () => import("../../../../clients/javascript/src/copy/sync/index.js"),
    );
    syncModule.catch(() => reloadWhenServed());
  }
  return syncModule;
}

/**
 * A browser never repeats a failed import. So the page reloads when a node or the service worker can serve it.
 * @param {AbortSignal} [signal]
 */
async function reloadWhenServed(signal) {
  do await sleep(RETRY_MS, signal);
  while (!(await fetch("./", { cache: "no-store", signal }).catch(() => undefined))?.ok);
  location.reload();
}

function NotLoaded() {
  useEffect(() => {
    const closing = new AbortController();
    reloadWhenServed(closing.signal).catch(() => {});
    return () => closing.abort();
  }, []);
  return html`<${Failure} error=${t.errors.notLoaded} />`;
}
