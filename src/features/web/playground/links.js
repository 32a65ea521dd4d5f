// Draws the connections between the nodes. A dot travels along one when a node has stored a delta that came over it.

import { useEffect, useRef, useState } from "../page/vendor/hooks.js";
import { html } from "./ui.js";

/** @typedef {import("./api.js").Node} Node */

const [WIDTH, HEIGHT, BASE] = [1100, 112, 90];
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
  const [dots, setDots] = useState(/** @type {{ id: string, from: number, to: number }[]} */ ([]));
  useEffect(() => {
    const arrived = nodes.flatMap((node, to) => {
      const from = nodes.findIndex(({ name }) => name === sender(node, before.current[to]));
      return from < 0 ? [] : [{ id: crypto.randomUUID(), from, to }];
    });
    before.current = nodes;
    if (arrived.length > 0) setDots((old) => [...old, ...arrived].slice(-MAX_DOTS));
  }, [nodes]);

  const x = (/** @type {number} */ index) => ((index + 0.5) * WIDTH) / nodes.length;
  const path = (/** @type {number} */ from, /** @type {number} */ to) => {
    const rise = 160 * (Math.abs(from - to) / (nodes.length - 1)) ** 1.5;
    return `M${x(from)} ${BASE} Q${(x(from) + x(to)) / 2} ${BASE - rise} ${x(to)} ${BASE}`;
  };
  const links = nodes.flatMap((node, to) =>
    nodes.slice(0, to).map((other, from) => html`<path d=${path(from, to)} class=${other.name in node.links ? "up" : "down"} />`),
  );
  const dot = (/** @type {typeof dots[0]} */ { id, from, to }) =>
    html`<circle key=${id} class="delta" r="8" style=${{ offsetPath: `path("${path(from, to)}")` }} />`;
  const circle = (/** @type {Node} */ node, /** @type {number} */ index) =>
    html`<g class=${node.state} transform="translate(${x(index)} ${BASE})"><circle r="17" /><text y="5">${index + 1}</text></g>`;
  return html`<svg viewBox="0 0 ${WIDTH} ${HEIGHT}" role="img" aria-label="The connections, and the deltas that travel on them">
    <g>${links}</g><g>${dots.map(dot)}</g><g>${nodes.map(circle)}</g>
  </svg>`;
}
