// Views that the first paint does not wait for.
import { pathOf, reloadWhenServed } from "./data/modules.js";
import { t } from "./texts.js";
import { Failure, html, useData } from "./ui.js";
import { useEffect } from "./vendor/hooks.js";

/** Returns a view that loads its module when it is opened. @param {string} name */
export function lazy(name) {
  const pathname = pathOf(name);
  return (/** @type {object} */ properties) => {
    const { data, error } = useData(() => import(pathname), [], { isLive: false });
    if (data) return html`<${data.default} ...${properties} />`;
    return error instanceof TypeError ? html`<${NotLoaded} />` : html`<${Failure} error=${error} />`;
  };
}

function NotLoaded() {
  useEffect(() => {
    const closing = new AbortController();
    reloadWhenServed(closing.signal).catch(() => {});
    return () => closing.abort();
  }, []);
  return html`<${Failure} error=${t.errors.notLoaded} />`;
}
