// The part of the Cluster view that invites nodes, lists the invitations, and locks leaves out.
import { grapevine, mayManage } from "../../data.js";
import { TEXTS } from "../../texts/invitations.js";
import { t } from "../../texts/views.js";
import { language } from "../../texts.js";
import { Ago, ask, Failure, html, link, useAction, useData } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";
import { InviteForm, JoinCommand, takeFocus } from "./invite.js";

/** @import { ClusterStatus, InvitationInfo, LockOutReport, NewInvitation } from "../../../../../../clients/javascript/src/api.js" */
/** @typedef {(name: string) => Promise<boolean>} LockOut Returns false if the person cancels. */

export const texts = TEXTS[language];
const REFRESH_MS = 5_000;

/** Says why this person cannot invite or lock out on this node, if so. @param {ClusterStatus} status */
export function invitationObstacle({ members }) {
  const local = members.find(({ route }) => route === "local");
  if (String(local?.secret_fingerprints) === "none") return texts.noSecret;
  if (local?.leaf) return texts.onLeaf;
  return mayManage ? undefined : texts.adminsOnly;
}

/** Returns a function that locks a leaf out after a confirmation, and its last result. @param {() => void} onLockOut */
export function useLockOut(onLockOut) {
  const [lastLockOut, setLastLockOut] = useState(/** @type {LockOutReport | undefined} */ (undefined));
  /** @type {LockOut} */
  const lockOut = async (name) => {
    if (!(await ask(texts.confirmLockOut(name), { help: texts.lockOutHelp, yes: texts.lockOut, no: t.common.cancel })))
      return false;
    setLastLockOut(undefined);
    const report = await grapevine.cluster.lockOut(name).catch((error) => {
      throw error.kind === "not-found" ? new Error(texts.unknownLeaf(name)) : error;
    });
    setLastLockOut(report);
    onLockOut();
    return true;
  };
  return { lockOut, lastLockOut };
}

/** @param {{ status: ClusterStatus, lockOut: LockOut, lastLockOut?: LockOutReport }} properties */
export function Invitations({ status, lockOut, lastLockOut }) {
  const obstacle = invitationObstacle(status);
  const load = async () => (obstacle ? [] : readInvitations());
  const inputs = [obstacle, lastLockOut, status.members.length];
  const { data = [], error, reload } = useData(load, inputs, { everyMs: REFRESH_MS, isLive: false });
  const [form, setForm] = useState(/** @type {"invite" | "lock out" | undefined} */ (undefined));
  const [created, setCreated] = useState(/** @type {NewInvitation | undefined} */ (undefined));
  const close = () => setForm(undefined);
  const onCreated = (/** @type {typeof created} */ invitation) => {
    setCreated(invitation);
    close();
    reload();
  };
  const onRevoked = (/** @type {string} */ id) => {
    if (id === created?.id) setCreated(undefined);
    reload();
  };
  const list = (/** @type {InvitationInfo[]} */ invitations) =>
    html`<ul class="history">
      ${invitations.map((invitation) => html`<${Invitation} key=${invitation.id} invitation=${invitation} onRevoked=${onRevoked} />`)}
    </ul>`;
  const ended = data.filter(({ state }) => state !== "open");
  return html`<h2>${texts.title}</h2>
    <p class="muted">${obstacle ?? texts.help}</p>
    <${Failure} error=${error} />
    ${created && html`<${JoinCommand} created=${created} close=${() => setCreated(undefined)} />`}
    ${
      !(obstacle || form || created) &&
      html`<div class="actions">
        <button type="button" onClick=${() => setForm("invite")}>${texts.invite}</button>
        ${!status.sharding && html`<button type="button" onClick=${() => setForm("lock out")}>${texts.lockOutLeaf}</button>`}
      </div>`
    }
    ${form === "invite" && html`<${InviteForm} allowsLeaves=${!status.sharding} onCreated=${onCreated} close=${close} />`}
    ${form === "lock out" && html`<${LockOutForm} invitations=${data} lockOut=${lockOut} close=${close} />`}
    ${lastLockOut && html`<${LockOutCard} ...${lastLockOut} />`}
    ${list(data.filter(({ state }) => state === "open"))}
    ${ended.length > 0 && html`<details><summary>${texts.ended(ended.length)}</summary>${list(ended)}</details>`}`;
}

/** Returns all invitations, the newest first. */
async function readInvitations() {
  /** @type {InvitationInfo[]} */
  const all = [];
  for await (const item of grapevine.pages("/v1/cluster/invitations")) all.push(/** @type {InvitationInfo} */ (item));
  return all.sort((one, other) => Date.parse(other.created_at) - Date.parse(one.created_at));
}

/** @param {{ invitation: InvitationInfo, onRevoked: (id: string) => void }} properties */
function Invitation({ invitation: { id, kind, name, state, uses, joined, expires_at }, onRevoked }) {
  const { run, error } = useAction();
  const title = name ?? id;
  const revoke = async () => {
    if (!(await ask(texts.confirmRevoke(title), { help: texts.revokeHelp, yes: t.access.revoke, no: t.common.cancel }))) return;
    await grapevine.cluster.revokeInvitation(id);
    onRevoked(id);
  };
  const stateText = texts.states[/** @type {keyof typeof texts.states} */ (state)] ?? state;
  const isOpen = state === "open";
  const label = `${t.access.revoke}: ${title}`;
  return html`<li>
    ${isOpen && html`<button type="button" class="link" aria-label=${label} onClick=${() => run(revoke)}>${t.access.revoke}</button>`}
    <p class="what"><strong>${title}</strong><span class="badge">${kind === "hub" ? t.cluster.hub : t.cluster.leaf}</span></p>
    <p class="muted">
      ${stateText} · ${texts.joined(joined.length, uses)}${isOpen && html` · ${texts.expires} <${Ago} at=${expires_at} />`}
    </p>
    <p class="note-text">${joined.map((node) => (node.revoked ? `${node.name} (${texts.lockedOut})` : node.name)).join(", ")}</p>
    <${Failure} error=${error} />
  </li>`;
}

/** @param {{ invitations: InvitationInfo[], lockOut: LockOut, close: () => void }} properties */
function LockOutForm({ invitations, lockOut, close }) {
  const { run, isRunning, error } = useAction();
  const leaves = invitations.flatMap(({ kind, joined }) => joined.filter(({ revoked }) => kind === "leaf" && !revoked));
  const submit = (/** @type {SubmitEvent & { target: HTMLFormElement }} */ event) => {
    event.preventDefault();
    const form = event.target;
    const readName = () => String(new FormData(form).get("name")).trim();
    const name = readName();
    // The person may be typing the next name when the node responds.
    run(async () => (await lockOut(name)) && readName() === name && close());
  };
  return html`<form class="card" onSubmit=${submit}>
    <h3>${texts.lockOutLeaf}</h3>
    <p class="muted">${texts.leafNameHelp}</p>
    <label>
      ${texts.leafName}<input name="name" list="leaves" autofocus required autocomplete="off" autocapitalize="off" />
    </label>
    <datalist id="leaves">${leaves.map(({ name }) => html`<option value=${name} />`)}</datalist>
    <${Failure} error=${error} />
    <div class="actions">
      <button class="danger" disabled=${isRunning}>${texts.lockOut}</button>
      <button type="button" onClick=${close}>${t.common.cancel}</button>
    </div>
  </form>`;
}

/** A thief may have used the invitation of a disk image again, so the report names its other leaves. @param {LockOutReport} result */
function LockOutCard({ name, others }) {
  return html`<section class="card" tabindex="-1" ref=${takeFocus}>
    <h3 class="note-text">${texts.isLockedOut(name)}</h3>
    ${others.length > 0 && html`<p class="note-text">${texts.others} <strong>${others.join(", ")}</strong></p>`}
    <p><a href=${link("access")}>${texts.otherTokens}</a></p>
  </section>`;
}
