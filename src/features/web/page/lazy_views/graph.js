// Draws nodes in a row, and their links as arcs. The Cluster view and the playground both use it, with `graph.css`.
// The playground has no client and no translations, so this module imports only libraries.
import htm from "../vendor/htm.js";
import { h } from "../vendor/preact.js";

/**
 * @typedef {object} GraphNode
 * @property {string} state The class of its group. A style sheet gives it a colour in `--state`.
 * @property {string | number} symbol The one or two characters in its circle.
 * @property {string} [name] The first line below its circle.
 * @property {string} [note] The second line.
 */
/** @typedef {{ from: number, to: number, isDown?: boolean }} GraphLink Its ends are indexes of nodes. */
/** @typedef {{ id: string, from: number, to: number }} GraphDot It travels along a link once, when it first appears. */

const html = htm.bind(h);
/** In pixels: the height without the names, the extra height for them, and the y of the centres of the circles. */
const [HEIGHT, NAMES_HEIGHT, BASE] = [112, 38, 90];
/** How far the control point of an arc is above the circles, in pixels. The arc is half as high. */
const [MAX_RISE, RISE_PER_COLUMN] = [160, 35];
/** The width in pixels that a name gets for each character. A longer name is cut. */
const CHARACTER_WIDTH = 8;

/** @param {{ nodes: GraphNode[], links: GraphLink[], dots?: GraphDot[], width: number, label: string }} properties */
export function Graph({ nodes, links, dots = [], width, label }) {
  const height = HEIGHT + (nodes.some(({ name }) => name) ? NAMES_HEIGHT : 0);
  const columnWidth = width / nodes.length;
  const x = (/** @type {number} */ index) => (index + 0.5) * columnWidth;
  const arc = (/** @type {number} */ from, /** @type {number} */ to) => {
    const distance = Math.abs(from - to);
    // In a long row, a flat arc would touch the circles that it passes, and look like a link to them.
    const minRise = Math.min(MAX_RISE, distance * RISE_PER_COLUMN);
    const rise = Math.max(minRise, MAX_RISE * (distance / (nodes.length - 1)) ** 1.5);
    return `M${x(from)} ${BASE} Q${(x(from) + x(to)) / 2} ${BASE - rise} ${x(to)} ${BASE}`;
  };
  const link = (/** @type {GraphLink} */ { from, to, isDown }) => {
    const title = nodes[from].name && html`<title>${nodes[from].name} – ${nodes[to].name}</title>`;
    return html`<path d=${arc(from, to)} class=${isDown ? "down" : "up"}>${title}</path>`;
  };
  const dot = (/** @type {GraphDot} */ { id, from, to }) =>
    html`<circle key=${id} class="delta" r="8" style=${{ offsetPath: `path("${arc(from, to)}")` }} />`;
  const node = (/** @type {GraphNode} */ { state, symbol, name, note }, /** @type {number} */ index) =>
    html`<g class=${state} transform="translate(${x(index)} ${BASE})">
      ${name && html`<title>${name}</title>`}
      <circle r="17" /><text class="symbol" y="5">${symbol}</text>
      ${name && html`<text class="name" y="36">${shorten(name, Math.floor(columnWidth / CHARACTER_WIDTH))}</text>`}
      ${note && html`<text class="remark" y="53">${note}</text>`}
    </g>`;
  return html`<svg class="graph" viewBox="0 0 ${width} ${height}" role="img" aria-label=${label}>
    <g>${links.map(link)}</g><g>${dots.map(dot)}</g><g>${nodes.map(node)}</g>
  </svg>`;
}

/** Cuts out the middle, because the names of nodes often differ only at their ends. @param {string} name @param {number} length */
function shorten(name, length) {
  const half = Math.floor((length - 1) / 2);
  return name.length <= length ? name : `${name.slice(0, half)}…${name.slice(-half)}`;
}
