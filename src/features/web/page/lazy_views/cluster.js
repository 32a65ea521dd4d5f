// The cluster: whether all nodes have the same data, and what is wrong if not. It follows changes by itself.
import { Grapevine } from "../../../../../clients/javascript/src/grapevine.js";
import { grapevine, mayManage } from "../data.js";
import { formatAgo, formatDuration, formatNumber, formatSize, t } from "../texts.js";
import { Ago, ask, Failure, html, useAction, useData } from "../ui.js";
import { useRef } from "../vendor/hooks.js";
import { Layout } from "./layout.js";

/** @typedef {import("../../../../../clients/javascript/src/client.js").ClusterStatus} ClusterStatus */
/** @typedef {import("../../../../../clients/javascript/src/client.js").Member} Member */

const REFRESH_MS = 2_000;
/** Only then, other nodes respond to this page. */
const IS_LOCAL = /^(localhost$|127\.|\[::1\])/.test(location.hostname);

export default function ClusterView() {
  const { data, error, reload } = useData(() => grapevine.cluster.status(), [], { everyMs: REFRESH_MS });
  const { run, error: failure } = useAction();
  if (!data) return html`<div class="page"><${Failure} error=${error} /></div>`;
  const { node, members, sharding } = data;
  const away = members.filter(({ alive }) => !alive).length;
  const late = members.filter(({ alive, agrees }) => alive && !agrees).length;
  const trouble =
    (away && t.cluster.away(away)) || (sharding && shardingTrouble(sharding)) || (late && t.cluster.catchingUp(late));
  const state = trouble || (sharding ? t.layout.agree : t.cluster.agree(members.length));
  const dataLabel = sharding ? t.layout.shared : t.cluster.data;
  const remove = async (/** @type {Member} */ member) => {
    const question = t.cluster.confirmRemove(member.name);
    const help = sharding ? t.layout.confirmRemoveHelp : t.cluster.confirmRemoveHelp;
    if (await ask(question, { help, yes: t.cluster.remove })) await grapevine.cluster.remove(member.replica).then(reload);
  };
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
          ${members.map((member) => html`<${Row} key=${member.replica} member=${member} dataLabel=${dataLabel} isHere=${member.replica === node.replica} remove=${() => run(() => remove(member))} />`)}
        </tbody>
      </table>
    </div>
    <p class="muted">${t.cluster.version} ${node.version} · ${t.cluster.uptime} ${formatDuration(node.uptime_ms)}</p>
    <p><a href=${`${grapevine.nodes[0]}/docs`}>${t.cluster.api}</a></p>
    <${Garbage} collection=${data.collection} />
    <${Leases} />
  </div>`;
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

/** @param {{ member: Member, dataLabel: string, isHere: boolean, remove: () => void }} properties */
function Row({ member, dataLabel, isHere, remove }) {
  const { name, http, alive, agrees, lag, last_heard_ms, clock_offset_ms } = member;
  const { route, via, received_bytes, sent_bytes, missing, remaining_ms, stalled } = member;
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
      ${isHere && html`<span class="badge">${t.cluster.here}</span>`}<br /><span class="muted mono">${http}</span>
    </th>
    <td data-label=${t.cluster.state}>
      <span class=${`summary ${alive ? "online" : "offline"}`}
        ><span class="dot"></span>${alive ? t.cluster.alive : t.cluster.silent}</span
      >
      ${way && html`<span class="muted">${way}</span>`}
    </td>
    <td data-label=${dataLabel}>
      ${agrees ? t.cluster.same : stalled ? t.cluster.stalled : alive ? t.cluster.behind : "–"}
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
      ${!alive && mayManage && html`<button type="button" class="link" onClick=${remove}>${t.cluster.remove}</button>`}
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
function Problems({ status: { node, members, sharding, refused, namesakes, alarms } }) {
  const problems = [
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
    ...refused.map(({ name, address, reason }) => `${t.cluster.refused}: ${name || address}: ${reason}`),
  ].filter(Boolean);
  if (problems.length === 0) return null;
  return html`<section class="conflicts">
    <h2>${t.cluster.problems}</h2>
    <ul>
      ${problems.map((problem) => html`<li>${problem}</li>`)}
    </ul>
  </section>`;
}

/** @param {{ collection: ClusterStatus["collection"] }} properties */
function Garbage({ collection: { blocked_by } }) {
  return html`<h2>${t.cluster.garbage}</h2>
    <p class="muted">${blocked_by.length ? t.cluster.garbageBlocked : t.cluster.garbageFine}</p>
    <ul>
      ${blocked_by.map(
        ({ name, replica, why, blocked_ms }) =>
          html`<li>
            <strong>${name || replica}</strong> ${t.cluster.why[/** @type {keyof typeof t.cluster.why} */ (why)] ?? why}
            <span class="muted"> (${formatDuration(blocked_ms)})</span>
          </li>`,
      )}
    </ul>`;
}

/** How many leases are listed. */
const MAX_LEASES = 100;

/** The leases: who holds them, since when, and the nodes that keep them. */
function Leases() {
  const isForbidden = useRef(false);
  const read = async () => {
    if (isForbidden.current) return undefined;
    /** @type {Promise<import("../../../../../clients/javascript/src/api.js").Voters>} */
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
