// Views that the first paint does not wait for.
import { Failure, html, useData } from "./ui.js";

/** The modules that other modules import on demand. They are needed without a network too. */
const NESTED = [
  "lazy_views/browser",
  "lazy_views/count_buttons",
  "lazy_views/contact_details",
  "lazy_views/contact_draft",
  "lazy_views/contact_photo",
  "lazy_views/history",
  "lazy_views/import",
  "vendor/qr",
];
/** The paths of the modules that are loaded on demand. */
export const lazyModules = NESTED.map((name) => new URL(`${name}.js`, import.meta.url).pathname);

/** Returns a view that loads its module when it is opened. @param {string} name */
export function lazy(name) {
  const { pathname } = new URL(`lazy_views/${name}.js`, import.meta.url);
  lazyModules.push(pathname);
  return (/** @type {object} */ properties) => {
    const { data, error } = useData(() => import(pathname), [], { isLive: false });
    return data ? html`<${data.default} ...${properties} />` : html`<${Failure} error=${error} />`;
  };
}
