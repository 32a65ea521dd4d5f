// The tables of the Cluster view: the hubs, and below them the leaves, with a search.
import { Grapevine } from "../../../../../../clients/javascript/src/grapevine.js";
import { grapevine, mayManage } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatAgo, formatDuration, formatNumber, formatSize } from "../../texts.js";
import { html, useData } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";
import { texts } from "./invitations.js";

/** @import { Member } from "../../../../../../clients/javascript/src/client.js" */
/**
 * @typedef {object} TableProperties
 * @property {Member[]} members
 * @property {string} dataLabel The header of the column that compares the data.
 * @property {string} sameText What that column says of a member with the same data.
 * @property {(member: Member) => void} forget
 * @property {(member: Member) => void} [lockOut] Undefined if this person cannot lock out a leaf on this node.
 */

/** How many hubs are listed until a person asks for all. */
const MAX_HUBS = 6;
const LEAVES_PER_PAGE = 20;
/** The loopback and unspecified hosts, as `URL` writes them. For a browser, they all mean its own machine. */
const LOCAL_HOST = /^((.+\.)?localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\]|\[::ffff:7f\w\w:\w+\])$/;
/** Only then, other nodes respond to this page. */
const IS_LOCAL = LOCAL_HOST.test(location.hostname);

/** @param {Member} member */
export function hasProblem({ alive, behind_ms, stalled, condition }) {
  return !alive || Boolean(behind_ms) || stalled || (condition ?? "healthy") !== "healthy";
}

/** Returns the state of a member in words, and the class that gives it its colour. @param {Member} member */
export function stateOf(member) {
  if (!member.alive) return { style: "offline", text: member.absence ? t.cluster.absent : t.cluster.silent };
  const conditions = /** @type {Record<string, string>} */ (t.cluster.conditions);
  return { style: hasProblem(member) ? "waiting" : "online", text: conditions[member.condition ?? ""] ?? t.cluster.alive };
}

/**
 * Members with a problem come first. Many leaves may be switched off, so sick ones come before them.
 * @param {Member} one
 * @param {Member} other
 */
function byUrgency(one, other) {
  return +hasProblem(other) - +hasProblem(one) || +other.alive - +one.alive;
}

/** @param {TableProperties} properties */
export function Hubs({ members, ...rest }) {
  const [showsAll, setShowsAll] = useState(false);
  const isLarge = members.length > MAX_HUBS;
  const visible = isLarge ? members.toSorted(byUrgency).slice(0, showsAll ? undefined : MAX_HUBS) : members;
  return html`<${Table} label=${t.cluster.hubs} members=${visible} ...${rest} />
    ${
      isLarge &&
      html`<p>
        <button type="button" class="link" aria-expanded=${showsAll} onClick=${() => setShowsAll(!showsAll)}>
          ${showsAll ? t.cluster.showFewer : t.cluster.showAll(members.length)}
        </button>
      </p>`
    }`;
}

/** @param {TableProperties} properties */
export function Leaves({ members, ...rest }) {
  const [search, setSearch] = useState("");
  const [chosenPage, setChosenPage] = useState(0);
  const onInput = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
    setSearch(target.value.trim().toLowerCase());
    setChosenPage(0);
  };
  const matches = members.filter(({ name }) => name.toLowerCase().includes(search)).sort(byUrgency);
  const lastPage = Math.max(0, Math.ceil(matches.length / LEAVES_PER_PAGE) - 1);
  // A refresh can shorten the list.
  const page = Math.min(chosenPage, lastPage);
  const start = page * LEAVES_PER_PAGE;
  const visible = matches.slice(start, start + LEAVES_PER_PAGE);
  const [first, last, total] = [start + 1, start + visible.length, matches.length].map(formatNumber);
  const label = t.cluster.searchLeaves;
  return html`<h2>${t.cluster.leaves}</h2>
    <p class="muted">${t.cluster.leafCount(formatNumber(members.length), formatNumber(members.filter(hasProblem).length))}</p>
    <div class="actions leaf-search">
      <input type="search" placeholder=${label} aria-label=${label} autocomplete="off" autocapitalize="off" onInput=${onInput} />
      <span class="muted grow" role="status">${matches.length > 0 ? t.cluster.range(first, last, total) : t.cluster.noLeaf}</span>
      ${
        lastPage > 0 &&
        html`<button type="button" disabled=${page === 0} onClick=${() => setChosenPage(page - 1)}>${t.cluster.previous}</button>
          <button type="button" disabled=${page === lastPage} onClick=${() => setChosenPage(page + 1)}>${t.cluster.next}</button>`
      }
    </div>
    ${visible.length > 0 && html`<${Table} label=${t.cluster.leaves} members=${visible} ...${rest} />`}`;
}

/** @param {TableProperties & { label: string }} properties */
function Table({ label, members, dataLabel, sameText, forget, lockOut }) {
  return html`<div class="scroll-x" tabindex="0" role="region" aria-label=${label}>
    <table class="members">
      <thead>
        <tr>
          <th scope="col">${t.cluster.node}</th>
          <th scope="col">${t.cluster.state}</th>
          <th scope="col">${dataLabel}</th>
          <th scope="col" class="number" title=${t.cluster.lagHelp}>${t.cluster.lag}</th>
          <th scope="col" class="number" title=${t.cluster.missingHelp}>${t.cluster.missing}</th>
          <th scope="col" class="number">${t.cluster.traffic}</th>
          <th scope="col" class="number">${t.cluster.clock}</th>
          <th scope="col" class="number">${t.cluster.disk}</th>
          <th scope="col">${t.cluster.heard}</th>
        </tr>
      </thead>
      <tbody>
        ${members.map((member) => html`<${Row} key=${member.replica} ...${{ member, dataLabel, sameText, forget, lockOut }} />`)}
      </tbody>
    </table>
  </div>`;
}

/** Returns the URL of another member, if this browser may be able to open it. @param {Member} member */
function urlOf({ leaf, http }) {
  const url = `${location.protocol}//${http}`;
  // A leaf is in another network, so its address leads to a different machine here, or to none.
  if (leaf || !URL.canParse(url)) return undefined;
  return IS_LOCAL || !LOCAL_HOST.test(new URL(url).hostname) ? url : undefined;
}

/** @param {Omit<TableProperties, "members"> & { member: Member }} properties */
function Row({ member, dataLabel, sameText, forget, lockOut }) {
  const { name, http, alive, agrees, lag, last_heard_ms, clock_offset_ms } = member;
  const { route, via, received_bytes, sent_bytes, missing, remaining_ms, stalled, behind_ms } = member;
  const isHere = route === "local";
  const state = stateOf(member);
  const badges = [member.ephemeral && t.cluster.ephemeral, isHere && t.cluster.here].filter(Boolean);
  const { read = [], write = [] } = member.scope ?? {};
  const scope = [read.length && t.cluster.reads(read.join(", ")), write.length && t.cluster.writes(write.join(", "))].filter(
    Boolean,
  );
  const backlog = behind_ms ? t.cluster.behind(formatDuration(behind_ms)) : t.cluster.syncing;
  // A leaf always agrees with itself, also with unsent writes. Only the row of its hub says whether it is in sync.
  const data = agrees ? sameText : stalled ? t.cluster.stalled : alive ? backlog : "–";
  const ways = { direct: t.cluster.direct, relayed: t.cluster.via(via.join(", ")), bundle: t.cluster.bundle };
  const way = route !== "local" && route !== "unreachable" && ways[route];
  const left = !agrees && !!remaining_ms && t.cluster.left(formatDuration(remaining_ms));
  const url = isHere ? grapevine.nodes[0] : urlOf(member);
  const { data: disk } = useData(async () => (url && alive && (isHere || IS_LOCAL) ? diskOf(url) : undefined), [url, alive], {
    isLive: false,
  });
  const heard = last_heard_ms === null ? "–" : formatAgo(new Date(Date.now() - last_heard_ms).toISOString());
  return html`<tr>
    <th scope="row">
      ${isHere || !url ? name : html`<a href=${`${url}/#/cluster`} rel="noreferrer">${name}</a>`}${" "}
      ${badges.map((badge) => html`<span class="badge">${badge}</span>${" "}`)}
      ${urlOf(member) && html`<br /><span class="muted mono">${http}</span>`}
      ${scope.map((line) => html`<br /><span class="muted">${line}</span>`)}
    </th>
    <td data-label=${t.cluster.state}>
      <span class=${`summary ${state.style}`}><span class="dot"></span>${state.text}</span>
      ${way && html`<span class="muted">${way}</span>`}
    </td>
    <td data-label=${dataLabel}>
      ${isHere && member.leaf ? "–" : data}
      ${left && html`<br /><span class="muted">${left}</span>`}
    </td>
    <td class="number" data-label=${t.cluster.lag}>${lag === null ? "–" : formatNumber(lag)}</td>
    <td class="number" data-label=${t.cluster.missing}>${missing === null ? "–" : formatNumber(missing)}</td>
    <td class="number" data-label=${t.cluster.traffic}>
      ${isHere ? "–" : html`${t.cluster.received(formatSize(received_bytes))}<br />${t.cluster.sent(formatSize(sent_bytes))}`}
    </td>
    <td class="number" data-label=${t.cluster.clock}>
      ${clock_offset_ms === null ? "–" : `${clock_offset_ms > 0 ? "+" : ""}${formatNumber(clock_offset_ms)} ms`}
    </td>
    <td class="number" data-label=${t.cluster.disk}>${disk === undefined ? "–" : formatSize(disk)}</td>
    <td data-label=${t.cluster.heard}>
      ${isHere ? t.common.now : heard}
      ${!alive && mayManage && html`<br /><button type="button" class="link" onClick=${() => forget(member)}>${t.cluster.forget}</button>`}
      ${member.leaf && lockOut && html`<br /><button type="button" class="link" onClick=${() => lockOut(member)}>${texts.lockOut}</button>`}
    </td>
  </tr>`;
}

/** Asks a node how much space its files take. @param {string} url */
async function diskOf(url) {
  // A member can announce any address.
  if (grapevine.token && !grapevine.nodes.includes(url)) return undefined;
  const node = new Grapevine({ nodes: url, token: grapevine.token, rounds: 1, timeoutMs: 2_000 });
  const metrics = await /** @type {Response} */ (await node.request("GET", "/metrics")).text();
  const files = [...metrics.matchAll(/^grapevine_store_file_bytes\{.*\} (\S+)$/gm)];
  return files.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}
