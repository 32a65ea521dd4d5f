// The layout of a sharded cluster: one strip for each node, with the partitions that it has and those that move.
import { grapevine } from "../../data.js";
import { t } from "../../texts/views.js";
import { html, useData } from "../../ui.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").MemberPartitions} MemberPartitions */
/** @typedef {keyof typeof SHAPES} State */

/** The number of partitions of user data. */
const PARTITIONS = 253;
const REFRESH_MS = 1_000;
/** The top and the height of each state in a strip of height 2. So the states differ without colours too. */
const SHAPES = { stored: [0, 2], arriving: [1, 1], leaving: [0, 1] };
const STATES = /** @type {State[]} */ (Object.keys(SHAPES));

export function Layout() {
  const { data } = useData(() => grapevine.cluster.layout(), [], { everyMs: REFRESH_MS, isLive: false });
  if (!data?.sharding) return null;
  const { replication_factor, moving } = data.sharding;
  const order = byOwners(data.members);
  return html`<h2>${t.layout.title}</h2>
    <p class="muted">${t.layout.help(PARTITIONS, replication_factor)} ${moving > 0 && t.layout.moving(moving)}</p>
    ${data.outdated && html`<p class="note">${t.layout.outdated} <code>grapevine cluster rebalance</code></p>`}
    <ul class="layout" aria-label=${t.layout.title}>
      ${data.members.map((member) => html`<${Strip} member=${member} order=${order} />`)}
    </ul>
    <p class="chips muted" aria-hidden="true">
      ${STATES.map((state) => html`<span><svg class="strip" viewBox="0 0 2 2">${shape(state, 0, 2)}</svg> ${t.layout[state]}</span>`)}
    </p>`;
}

/** Sorts the partitions so that those with the same owners are neighbours. @param {MemberPartitions[]} members */
function byOwners(members) {
  const keys = Array.from({ length: PARTITIONS }, () => "");
  for (const { owns } of members) {
    const owned = new Set(owns);
    for (const partition of keys.keys()) keys[partition] += owned.has(partition) ? "a" : "b";
  }
  return [...keys.keys()].sort((one, other) => keys[one].localeCompare(keys[other]));
}

/** @param {{ member: MemberPartitions, order: number[] }} properties */
function Strip({ member: { name, zone, alive, owns, has, blocks }, order }) {
  const [owned, present] = [new Set(owns), new Set(has)];
  const states = order.map((id) => (owned.has(id) ? (present.has(id) ? "stored" : "arriving") : present.has(id) && "leaving"));
  const count = (/** @type {State} */ state) => states.filter((other) => other === state).length;
  const counts = STATES.filter(count).map((state) => `${count(state)} ${t.layout[state]}`);
  const runs = states.map((state, start) => {
    if (!state || state === states[start - 1]) return null;
    const end = states.findIndex((it, index) => index > start && it !== state);
    return shape(state, start, (end < 0 ? PARTITIONS : end) - start);
  });
  return html`<li class=${alive ? "" : "away"}>
    <p>
      <strong>${name}</strong> ${zone && html`<span class="badge">${zone}</span> `}
      <span class="muted">${counts.join(" · ") || t.layout.none}</span>
      ${blocks && html` <strong class="blocks">${t.layout.blocks[blocks]}</strong>`}
    </p>
    <svg class="strip" viewBox=${`0 0 ${PARTITIONS} 2`} preserveAspectRatio="none" aria-hidden="true">${runs}</svg>
  </li>`;
}

/** @param {State} state @param {number} x @param {number} width */
function shape(state, x, width) {
  const [y, height] = SHAPES[state];
  return html`<rect class=${state} ...${{ x, y, width, height }} />`;
}
