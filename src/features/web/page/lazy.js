// Views that the first paint does not wait for.
import { sleep } from "../../../../clients/javascript/src/util.js";
import { t } from "./texts.js";
import { Failure, html, useData } from "./ui.js";
import { useEffect } from "./vendor/hooks.js";

/** The longest wait for `preload`, and the period at which a view without its module looks for a network. */
const [PRELOAD_MS, RETRY_MS] = [30_000, 2_000];

/** The modules that other modules import on demand. They are needed without a network too. */
const NESTED = [
  "lazy_views/data/browser",
  "lazy_views/data/count_buttons",
  "lazy_views/contacts/contact_details",
  "lazy_views/contacts/contact_draft",
  "lazy_views/contacts/contact_photo",
  "lazy_views/contacts/history",
  "lazy_views/import/import",
  "lazy_views/import/import_job",
  "lazy_views/import/import_options",
  "lazy_views/import/import_report",
  "lazy_views/import/import_undo",
  "lazy_views/admin/layout",
  "lazy_views/maps/columns",
  "lazy_views/maps/conflicts",
  "lazy_views/maps/query",
  "lazy_views/maps/record_form",
  "lazy_views/maps/schema_editor",
  "lazy_views/maps/schemas",
  "lazy_views/maps/sorted_records",
  "lazy_views/maps/source",
  "lazy_views/maps/table",
  "lazy_views/maps/values",
  "texts/import",
  "lazy_views/admin/transfer_job",
  "texts/transfer",
  "texts/maps",
  "texts/users",
  "texts/views",
  "texts/views_en",
  "texts/views_vi",
  "vendor/qr",
  "../client/copy/app/deferred",
  "../client/copy/app/patches",
  "../client/copy/app/recovery",
  "../client/copy/app/set_aside",
  "../client/copy/app/suspension",
  "../client/copy/app/where",
];
/** The paths of the modules that are loaded on demand. */
export const lazyModules = NESTED.map((name) => new URL(`${name}.js`, import.meta.url).pathname);

const pathOf = (/** @type {string} */ name) => new URL(`lazy_views/${name}.js`, import.meta.url).pathname;

/** Loads views before they are opened. Never rejects. @param {string[]} names */
export function preload(...names) {
  return Promise.race([Promise.allSettled(names.map((name) => import(pathOf(name)))), sleep(PRELOAD_MS)]);
}

/** Returns a view that loads its module when it is opened. @param {string} name */
export function lazy(name) {
  const pathname = pathOf(name);
  lazyModules.push(pathname);
  return (/** @type {object} */ properties) => {
    const { data, error } = useData(() => import(pathname), [], { isLive: false });
    if (data) return html`<${data.default} ...${properties} />`;
    return error instanceof TypeError ? html`<${NotLoaded} />` : html`<${Failure} error=${error} />`;
  };
}

/** A browser never repeats a failed import. So the page reloads when a node or the service worker can serve it. */
function NotLoaded() {
  useEffect(() => {
    const closing = new AbortController();
    const { signal } = closing;
    const reload = async () => {
      do await sleep(RETRY_MS, signal);
      while (!(await fetch("./", { cache: "no-store", signal }).catch(() => undefined))?.ok);
      location.reload();
    };
    reload().catch(() => {});
    return () => closing.abort();
  }, []);
  return html`<${Failure} error=${t.errors.notLoaded} />`;
}
