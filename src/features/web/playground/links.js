// Shows the connections between the nodes. A dot travels along one when a node has stored a delta that came over it.

import { Graph } from "../page/lazy_views/graph.js";
import { useEffect, useRef, useState } from "../page/vendor/hooks.js";
import { html } from "./ui.js";

/** @typedef {import("./api.js").Node} Node */

const WIDTH = 1100;
const MAX_DOTS = 32;

/** Returns the node that has sent the most since `before`, if data has arrived. @param {Node} node @param {Node} [before] */
function sender(node, before) {
  if (node.applied <= (before?.applied ?? 0) || node.version === before?.version) return undefined;
  const received = (/** @type {string} */ name) => node.links[name] - (before?.links[name] ?? 0);
  return Object.keys(node.links).toSorted((a, b) => received(b) - received(a))[0];
}

/** @param {{ nodes: Node[] }} props */
export function Links({ nodes }) {
  const before = useRef(nodes);
  const [dots, setDots] = useState(/** @type {import("../page/lazy_views/graph.js").GraphDot[]} */ ([]));
  useEffect(() => {
    const arrived = nodes.flatMap((node, to) => {
      const from = nodes.findIndex(({ name }) => name === sender(node, before.current[to]));
      return from < 0 ? [] : [{ id: crypto.randomUUID(), from, to }];
    });
    before.current = nodes;
    if (arrived.length > 0) setDots((old) => [...old, ...arrived].slice(-MAX_DOTS));
  }, [nodes]);

  const links = nodes.flatMap((node, to) =>
    nodes.slice(0, to).map((other, from) => ({ from, to, isDown: !(other.name in node.links) })),
  );
  const circles = nodes.map(({ state }, index) => ({ state, symbol: index + 1 }));
  const label = "The connections, and the deltas that travel on them";
  return html`<${Graph} nodes=${circles} links=${links} dots=${dots} width=${WIDTH} label=${label} />`;
}
