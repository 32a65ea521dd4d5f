// Views that the first paint does not wait for.
import { Failure, html, useData } from "./ui.js";

/** The paths of the modules that are loaded on demand. @type {string[]} */
export const lazyModules = [];

/** Returns a view that loads its module when it is opened. @param {string} name */
export function lazy(name) {
  const { pathname } = new URL(`lazy_views/${name}.js`, import.meta.url);
  lazyModules.push(pathname);
  return (/** @type {object} */ properties) => {
    const { data, error } = useData(() => import(pathname), [], { isLive: false });
    return data ? html`<${data.default} ...${properties} />` : html`<${Failure} error=${error} />`;
  };
}
