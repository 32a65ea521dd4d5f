// The cluster: whether all nodes have the same data, and what is wrong if not. It follows changes by itself.
import { grapevine } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatDuration } from "../../texts.js";
import { Ago, ask, Failure, html, useAction, useData } from "../../ui.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { HubGraph } from "./hub_graph.js";
import { Invitations, invitationObstacle, useLockOut } from "./invitations.js";
import { Layout } from "./layout.js";
import { Hubs, Leaves } from "./members.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").ClusterStatus} ClusterStatus */
/** @typedef {import("../../../../../../clients/javascript/src/client.js").Member} Member */

const REFRESH_MS = 2_000;
/** How many lines of each list are shown until a person asks for all. */
const MAX_LINES = 3;

export default function ClusterView() {
  const { data, error, reload } = useData(() => grapevine.cluster.status(), [], { everyMs: REFRESH_MS });
  const { run, error: failure } = useAction();
  const { lockOut, lastLockOut } = useLockOut(reload);
  if (!data) return html`<div class="page"><${Failure} error=${error} /></div>`;
  const { node, members, sharding } = data;
  const away = members.filter(({ alive }) => !alive).length;
  const late = members.filter(({ behind_ms, stalled }) => behind_ms || stalled).length;
  const hubs = members.filter(({ leaf }) => !leaf);
  const leaves = members.filter(({ leaf }) => leaf);
  const inTransit = members.some(({ agrees }) => !agrees) && t.cluster.inTransit;
  const mayLackWrites = data.reused_dots.length > 0;
  const trouble =
    (away && t.cluster.away(away)) ||
    (sharding && shardingTrouble(sharding)) ||
    (mayLackWrites && t.cluster.reusedDots) ||
    (late && t.cluster.late(late));
  const state = trouble || inTransit || (sharding ? t.layout.agree : t.cluster.agree(members.length));
  const forget = async (/** @type {Member} */ member) => {
    const question = t.cluster.confirmForget(member.name);
    const help = sharding ? t.layout.confirmForgetHelp : t.cluster.confirmForgetHelp;
    if (await ask(question, { help, yes: t.cluster.forget, no: t.common.cancel }))
      await grapevine.cluster.remove(member.replica).then(reload);
  };
  const table = {
    dataLabel: sharding ? t.layout.shared : t.cluster.data,
    sameText: mayLackWrites ? t.cluster.mayLackWrites : t.cluster.same,
    forget: (/** @type {Member} */ member) => run(() => forget(member)),
    lockOut: invitationObstacle(data) ? undefined : (/** @type {Member} */ member) => run(() => lockOut(member.name)),
  };
  return html`<div class="page">
    <h1>${node.cluster}</h1>
    <p class=${`summary ${error ? "offline" : trouble ? "waiting" : "online"}`}><span class="dot"></span>${error ? t.cluster.outdated : state}</p>
    ${away > 0 && !sharding?.unreachable && html`<p class="muted">${t.cluster.awayHelp}</p>`}
    <${Failure} error=${error ?? failure} />
    <${Problems} status=${data} />
    ${sharding && html`<${Layout} />`}
    <h2>${t.cluster.hubs}</h2>
    <${HubGraph} members=${members} />
    <${Hubs} members=${hubs} ...${table} />
    ${leaves.length > 0 && html`<${Leaves} members=${leaves} ...${table} />`}
    <p class="muted">${t.cluster.version} ${node.version} · ${t.cluster.uptime} ${formatDuration(node.uptime_ms)}</p>
    <p><a href=${`${grapevine.nodes[0]}/docs`}>${t.cluster.api}</a></p>
    <${Invitations} status=${data} lockOut=${lockOut} lastLockOut=${lastLockOut} />
    <${Garbage} collection=${data.collection} />
    <${Leases} />
  </div>`;
}

/** A list that shows its first lines, and the others on request. @param {{ lines: unknown[] }} properties */
function ShortList({ lines }) {
  const [isOpen, setIsOpen] = useState(false);
  const items = lines.map((line) => html`<li>${line}</li>`);
  const hidden = items.length > MAX_LINES + 1 ? items.splice(MAX_LINES) : [];
  // There can be a line for each leaf, so the closed part has no elements.
  const onToggle = (/** @type {{ target: HTMLDetailsElement }} */ { target }) => setIsOpen(target.open);
  return html`<ul>${items}</ul>
    ${
      hidden.length > 0 &&
      html`<details open=${isOpen} onToggle=${onToggle}>
        <summary>${t.cluster.more(hidden.length)}</summary>
        ${isOpen && html`<ul>${hidden}</ul>`}
      </details>`
    }`;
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

/** @param {{ status: ClusterStatus }} properties */
function Problems({ status: { node, members, sharding, refused, warnings, namesakes, alarms, reused_dots } }) {
  const problems = [
    ...warnings,
    ...reused_dots.map(t.cluster.mayHaveLostWrites),
    sharding?.unreachable && t.layout.unreachable(sharding.unreachable),
    sharding?.under_replicated && t.layout.underReplicated(sharding.under_replicated),
    node.unmet,
    node.clock_fault && `${t.cluster.clockFault}: ${node.clock_fault}`,
    ...members.map(({ name, condition }) => diskFault(name, condition)),
    ...members.filter(({ stalled }) => stalled).map(({ name }) => t.cluster.stalledWith(name)),
    ...namesakes.map(({ name }) => t.cluster.namesakes(name)),
    alarms.damaged > 0 && t.cluster.damaged(alarms.damaged),
    alarms.divergences > 0 && t.cluster.divergences(alarms.divergences),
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
