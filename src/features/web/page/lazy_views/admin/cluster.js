// The cluster: whether all nodes have the same data, and what is wrong if not. It follows changes by itself.
import { Grapevine } from "../../../../../../clients/javascript/src/grapevine.js";
import { grapevine, mayManage } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatAgo, formatDuration, formatNumber, formatSize } from "../../texts.js";
import { Ago, ask, Failure, html, useAction, useData } from "../../ui.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { Invitations, invitationObstacle, texts, useLockOut } from "./invitations.js";
import { Layout } from "./layout.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").ClusterStatus} ClusterStatus */
/** @typedef {import("../../../../../../clients/javascript/src/client.js").Member} Member */

const REFRESH_MS = 2_000;
/** How many members, and how many lines of each list, are shown until a person asks for all. */
const MAX_MEMBERS = 6;
const MAX_LINES = 3;
/** Only then, other nodes respond to this page. */
const IS_LOCAL = /^(localhost$|127\.|\[::1\])/.test(location.hostname);

export default function ClusterView() {
  const { data, error, reload } = useData(() => grapevine.cluster.status(), [], { everyMs: REFRESH_MS });
  const { run, error: failure } = useAction();
  const [showsAll, setShowsAll] = useState(false);
  const { lockOut, lastLockOut } = useLockOut(reload);
  if (!data) return html`<div class="page"><${Failure} error=${error} /></div>`;
  const { node, members, sharding } = data;
  const away = members.filter(({ alive }) => !alive).length;
  const late = members.filter(({ behind_ms, stalled }) => behind_ms || stalled).length;
  const leaves = members.filter(({ leaf }) => leaf).length;
  const isLarge = members.length > MAX_MEMBERS;
  const visible = isLarge ? [...members].sort(byUrgency).slice(0, showsAll ? undefined : MAX_MEMBERS) : members;
  const inTransit = members.some(({ agrees }) => !agrees) && t.cluster.inTransit;
  const trouble = (away && t.cluster.away(away)) || (sharding && shardingTrouble(sharding)) || (late && t.cluster.late(late));
  const state = trouble || inTransit || (sharding ? t.layout.agree : t.cluster.agree(members.length));
  const dataLabel = sharding ? t.layout.shared : t.cluster.data;
  const remove = async (/** @type {Member} */ member) => {
    const question = t.cluster.confirmRemove(member.name);
    const help = sharding ? t.layout.confirmRemoveHelp : t.cluster.confirmRemoveHelp;
    if (await ask(question, { help, yes: t.cluster.remove })) await grapevine.cluster.remove(member.replica).then(reload);
  };
  const mayLockOut = !invitationObstacle(data);
  const row = (/** @type {Member} */ member) =>
    html`<${Row}
      key=${member.replica}
      hasLeaves=${leaves > 0}
      member=${member}
      dataLabel=${dataLabel}
      isHere=${member.route === "local"}
      remove=${() => run(() => remove(member))}
      lockOut=${mayLockOut && member.leaf ? () => run(() => lockOut(member.name)) : undefined}
    />`;
  return html`<div class="page">
    <h1>${node.cluster}</h1>
    <p class=${`summary ${trouble ? "waiting" : "online"}`}><span class="dot"></span>${state}</p>
    ${away > 0 && !sharding?.unreachable && html`<p class="muted">${t.cluster.awayHelp}</p>`}
    <${Failure} error=${error ?? failure} />
    <${Problems} status=${data} />
    ${sharding && html`<${Layout} />`}
    <div class="scroll-x" tabindex="0" role="region" aria-label=${t.cluster.members}>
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
          ${visible.map(row)}
        </tbody>
      </table>
    </div>
    ${
      isLarge &&
      html`<p>
        <button type="button" class="link" aria-expanded=${showsAll} onClick=${() => setShowsAll(!showsAll)}>
          ${showsAll ? t.cluster.showFewer : t.cluster.showAll(members.length)}
        </button>
        ${leaves > 0 && html`<span class="muted"> · ${t.cluster.tiers(members.length - leaves, leaves)}</span>`}
      </p>`
    }
    <p class="muted">${t.cluster.version} ${node.version} · ${t.cluster.uptime} ${formatDuration(node.uptime_ms)}</p>
    <p><a href=${`${grapevine.nodes[0]}/docs`}>${t.cluster.api}</a></p>
    <${Invitations} status=${data} lockOut=${lockOut} lastLockOut=${lastLockOut} />
    <${Garbage} collection=${data.collection} />
    <${Leases} />
  </div>`;
}

/**
 * Members with a problem come first, and among them the hubs. Many leaves may be switched off, so sick ones come before them.
 * @param {Member} one
 * @param {Member} other
 */
function byUrgency(one, other) {
  const isFine = (/** @type {Member} */ { alive, behind_ms, stalled, condition }) =>
    alive && !behind_ms && !stalled && (condition ?? "healthy") === "healthy";
  return +isFine(one) - +isFine(other) || +one.leaf - +other.leaf || +other.alive - +one.alive;
}

/** A list that shows its first lines, and the others on request. @param {{ lines: unknown[] }} properties */
function ShortList({ lines }) {
  const items = lines.map((line) => html`<li>${line}</li>`);
  const hidden = items.length > MAX_LINES + 1 ? items.splice(MAX_LINES) : [];
  return html`<ul>${items}</ul>
    ${hidden.length > 0 && html`<details><summary>${t.cluster.more(hidden.length)}</summary><ul>${hidden}</ul></details>`}`;
}

/** @param {NonNullable<ClusterStatus["sharding"]>} sharding */
function shardingTrouble({ moving, under_replicated, unreachable }) {
  if (unreachable || under_replicated) return t.layout.incomplete;
  return moving > 0 && t.layout.moving(moving);
}

/**
 * Returns the warning for a member whose disk is sick.
 * @param {string} name
 * @param {string | null} condition
 */
function diskFault(name, condition) {
  const isSick = condition === "disk_full" || condition === "disk_stalled" || condition === "disk_failed";
  return isSick && t.cluster[condition](name);
}

/**
 * @param {{ member: Member, dataLabel: string, isHere: boolean, hasLeaves: boolean, remove: () => void,
 *   lockOut?: () => void }} properties
 */
function Row({ member, dataLabel, isHere, hasLeaves, remove, lockOut }) {
  const { name, http, alive, agrees, lag, last_heard_ms, clock_offset_ms } = member;
  const { route, via, received_bytes, sent_bytes, missing, remaining_ms, stalled, behind_ms } = member;
  const tier = hasLeaves && (member.leaf ? t.cluster.leaf : t.cluster.hub);
  const badges = [tier, member.ephemeral && t.cluster.ephemeral, isHere && t.cluster.here].filter(Boolean);
  const { read = [], write = [] } = member.scope ?? {};
  const scope = [read.length && t.cluster.reads(read.join(", ")), write.length && t.cluster.writes(write.join(", "))].filter(
    Boolean,
  );
  const backlog = behind_ms ? t.cluster.behind(formatDuration(behind_ms)) : t.cluster.syncing;
  const ways = { direct: t.cluster.direct, relayed: t.cluster.via(via.join(", ")), bundle: t.cluster.bundle };
  const way = route !== "local" && route !== "unreachable" && ways[route];
  const left = !agrees && !!remaining_ms && t.cluster.left(formatDuration(remaining_ms));
  const url = isHere ? grapevine.nodes[0] : `${location.protocol}//${http}`;
  const { data: disk } = useData(async () => (alive && (isHere || IS_LOCAL) ? diskOf(url) : undefined), [url, alive], {
    isLive: false,
  });
  const heard = last_heard_ms === null ? "–" : formatAgo(new Date(Date.now() - last_heard_ms).toISOString());
  return html`<tr>
    <th scope="row">
      ${isHere || !http ? name : html`<a href=${`${url}/#/cluster`} rel="noreferrer">${name}</a>`}${" "}
      ${badges.map((badge) => html`<span class="badge">${badge}</span>${" "}`)}<br /><span class="muted mono">${http}</span>
      ${scope.map((line) => html`<br /><span class="muted">${line}</span>`)}
    </th>
    <td data-label=${t.cluster.state}>
      <span class=${`summary ${alive ? "online" : "offline"}`}
        ><span class="dot"></span>${alive ? t.cluster.alive : t.cluster.silent}</span
      >
      ${way && html`<span class="muted">${way}</span>`}
    </td>
    <td data-label=${dataLabel}>
      ${agrees ? t.cluster.same : stalled ? t.cluster.stalled : alive ? backlog : "–"}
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
      ${!alive && mayManage && html`<br /><button type="button" class="link" onClick=${remove}>${t.cluster.remove}</button>`}
      ${lockOut && html`<br /><button type="button" class="link" onClick=${lockOut}>${texts.lockOut}</button>`}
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

/** @param {{ status: ClusterStatus }} properties */
function Problems({ status: { node, members, sharding, refused, warnings, namesakes, alarms } }) {
  const problems = [
    ...warnings,
    sharding?.unreachable && t.layout.unreachable(sharding.unreachable),
    sharding?.under_replicated && t.layout.underReplicated(sharding.under_replicated),
    node.unmet,
    node.clock_fault && `${t.cluster.clockFault}: ${node.clock_fault}`,
    ...members.map(({ name, condition }) => diskFault(name, condition)),
    ...members.filter(({ stalled }) => stalled).map(({ name }) => t.cluster.stalledWith(name)),
    ...namesakes.map(({ name }) => t.cluster.namesakes(name)),
    alarms.damaged > 0 && t.cluster.damaged(alarms.damaged),
    alarms.divergences > 0 && t.cluster.divergences(alarms.divergences),
    alarms.clashes > 0 && t.cluster.clashes(alarms.clashes),
    ...refused.map(({ name, address, reason }) => `${t.cluster.refused}: ${name ? `${name} (${address})` : address}: ${reason}`),
  ].filter(Boolean);
  if (problems.length === 0) return null;
  return html`<section class="conflicts">
    <h2>${t.cluster.problems}</h2>
    <${ShortList} lines=${problems} />
  </section>`;
}

/** @param {{ collection: ClusterStatus["collection"] }} properties */
function Garbage({ collection: { blocked_by } }) {
  const lines = blocked_by.map(
    ({ name, replica, why, blocked_ms }) =>
      html`<strong>${name || replica}</strong> ${t.cluster.why[/** @type {keyof typeof t.cluster.why} */ (why)] ?? why}
        <span class="muted"> (${formatDuration(blocked_ms)})</span>`,
  );
  return html`<h2>${t.cluster.garbage}</h2>
    <p class="muted">${blocked_by.length ? t.cluster.garbageBlocked : t.cluster.garbageFine}</p>
    <${ShortList} lines=${lines} />`;
}

/** How many leases are listed. */
const MAX_LEASES = 100;

/** The leases: who holds them, since when, and the nodes that keep them. */
function Leases() {
  const isForbidden = useRef(false);
  const read = async () => {
    if (isForbidden.current) return undefined;
    /** @type {Promise<import("../../../../../../clients/javascript/src/api.js").Voters>} */
    const response = grapevine.request("GET", "/v1/cluster/voters");
    response.catch(({ status }) => (isForbidden.current = status === 403));
    const { voters, working } = await response;
    /** @type {{ items: { name: string, holder: string, since: string }[] }} */
    const { items } = working ? await grapevine.request("GET", "/v1/leases", { query: { limit: MAX_LEASES } }) : { items: [] };
    return { voters, working, leases: items };
  };
  const { data } = useData(read, [], { everyMs: REFRESH_MS });
  if (!data?.voters.length) return null;
  const names = data.voters.map(({ name, voting, leading }) => {
    const state = leading ? t.cluster.leads : voting ? "" : t.cluster.silent;
    return state ? `${name} (${state})` : name;
  });
  return html`<h2>${t.cluster.leases}</h2>
    <p class="muted">${t.cluster.voters}: ${names.join(", ")}</p>
    ${!data.working && html`<p class="note">${t.cluster.noLeader}</p>`}
    ${
      data.leases.length > 0 &&
      html`<div class="scroll-x" tabindex="0" role="region" aria-label=${t.cluster.leases}>
        <table>
          <thead>
            <tr>
              <th scope="col">${t.common.name}</th>
              <th scope="col">${t.cluster.holder}</th>
              <th scope="col">${t.cluster.since}</th>
            </tr>
          </thead>
          <tbody>
            ${data.leases.map(
              ({ name, holder, since }) =>
                html`<tr key=${name}>
                  <th scope="row" class="mono">${name}</th>
                  <td>${holder}</td>
                  <td><${Ago} at=${since} /></td>
                </tr>`,
            )}
          </tbody>
        </table>
      </div>`
    }`;
}
