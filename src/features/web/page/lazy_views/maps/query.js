// The prefix, the filter and the order of the table. They are in the address, for reloads and for links.
import { useLayoutEffect, useState } from "../../vendor/hooks.js";

/** @typedef {ReturnType<typeof readAddress>} Query */

function readAddress() {
  const parameters = new URLSearchParams(location.hash.replace(/^[^?]*/, ""));
  const [prefix, filter, order] = ["prefix", "filter", "order"].map((name) => parameters.get(name) ?? "");
  return { prefix, filter, order, descending: parameters.has("descending"), invalid: parameters.has("invalid") };
}

/** A link without a query, such as one to a map, leaves the table as it is. @returns {[Query, (change: Partial<Query>) => void]} */
export function useQuery() {
  const [query, setQuery] = useState(readAddress);
  const update = (/** @type {Partial<Query>} */ change) => setQuery((old) => ({ ...old, ...change }));
  useLayoutEffect(() => {
    const follow = () => update(location.hash.includes("?") ? readAddress() : {});
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  useLayoutEffect(() => {
    const [route] = location.hash.split("?");
    const search = String(
      new URLSearchParams(Object.entries(query).flatMap(([name, value]) => (value ? [[name, String(value)]] : []))),
    );
    if (route.startsWith("#/maps")) history.replaceState(null, "", search ? `${route}?${search}` : route);
  }, [query]);
  return [query, update];
}
