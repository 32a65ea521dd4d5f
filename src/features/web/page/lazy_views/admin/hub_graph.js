// The picture of the hubs in the Cluster view. A node reports only its own routes, so the picture has only their links.
import { t } from "../../texts/views.js";
import { html } from "../../ui.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Graph } from "../graph.js";
import { loadStyles } from "../styles.js";
import { hasProblem, stateOf } from "./members.js";

/** @import { Member } from "../../../../../../clients/javascript/src/client.js" */
/** @import { GraphLink, GraphNode } from "../graph.js" */

/** The room for one node, in pixels. If the nodes do not fit, the picture scrolls sideways. */
const [MIN_COLUMN_WIDTH, MAX_COLUMN_WIDTH] = [96, 310];

await loadStyles("graph.css");

/** On the page of a leaf, the picture also has that leaf, because all routes begin there. @param {{ members: Member[] }} properties */
export function HubGraph({ members }) {
  const drawn = members.filter(({ leaf, route }) => !leaf || route === "local");
  const local = drawn.find(({ route }) => route === "local");
  return local && drawn.length > 1 && html`<${Figure} members=${drawn} local=${local} />`;
}

/** @param {{ members: Member[], local: Member }} properties */
function Figure({ members, local }) {
  const frame = useRef(/** @type {HTMLElement | null} */ (null));
  const [frameWidth, setFrameWidth] = useState(0);
  useLayoutEffect(() => {
    const element = /** @type {HTMLElement} */ (frame.current);
    const measure = () => setFrameWidth(element.clientWidth);
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  // The picture gets its real width, so that its text is as large on a phone as on a desktop.
  const width = Math.min(Math.max(frameWidth, members.length * MIN_COLUMN_WIDTH), members.length * MAX_COLUMN_WIDTH);
  const links = reportedLinks(members, local);
  return html`<div class="scroll-x" ref=${frame} tabindex="0" role="group" aria-label=${t.cluster.graph}>
      <div style=${{ width: `${width}px` }}>
        <${Graph} nodes=${members.map(graphNode)} links=${links} width=${width} label=${t.cluster.graph} />
      </div>
    </div>
    <p class="muted">${t.cluster.graphHelp(local.name)}</p>`;
}

/** @param {Member} member @returns {GraphNode} */
function graphNode(member) {
  const { name, alive, route } = member;
  const symbol = alive ? (hasProblem(member) ? "!" : "") : "×";
  const { style, text } = stateOf(member);
  return { state: style, symbol, name, note: route === "local" ? t.cluster.here : text };
}

/**
 * Returns each step of the routes once. For example, "c through b" on the page of a has the steps a–b and b–c.
 * @param {Member[]} members
 * @param {Member} local
 */
function reportedLinks(members, local) {
  const connected = members.filter(({ route }) => route === "direct" || route === "relayed");
  // A lost node can have the same name as a relay. A relay that is not in the picture has the index -1.
  const relayIndex = (/** @type {string} */ name) =>
    members.findIndex((member) => member.name === name && connected.includes(member));
  /** @type {Map<string, GraphLink>} */
  const links = new Map();
  for (const member of connected) {
    const route = [members.indexOf(local), ...member.via.map(relayIndex), members.indexOf(member)];
    for (let step = 1; step < route.length; step++) {
      const [from, to] = route.slice(step - 1, step + 1).sort((one, other) => one - other);
      if (from >= 0) links.set(`${from} ${to}`, { from, to });
    }
  }
  return [...links.values()];
}
