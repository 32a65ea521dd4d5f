// Access tokens: who may do what.
import { createFirstToken, grapevine } from "../../data.js";
import { t } from "../../texts/views.js";
import { Ago, ask, Empty, Failure, html, link, nameOfCollection, useAction, useData } from "../../ui.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { copyText } from "../copy_text.js";
import { Input, useForm } from "../form_fields.js";

/** @import { AccessToken } from "../../../../../../clients/javascript/src/client.js" */

const ROLES = /** @type {const} */ (["read", "add", "write", "admin", "metrics"]);
const COLLECTIONS = ["contacts", "counters", "kv", "maps", "sets", "topics"];

async function readTokens() {
  const tokens = [];
  for await (const token of grapevine.pages("/v1/tokens")) tokens.push(/** @type {AccessToken} */ (token));
  return tokens;
}

/** The id is the middle part of a token. @param {AccessToken} token */
const isOwn = ({ id }) => id === grapevine.token?.split(".")[1];

/** @param {AccessToken} token */
const isExpired = ({ expires_at }) => expires_at !== null && Date.parse(expires_at) <= Date.now();

/** True if a node accepts the token, and lets it create others. @param {AccessToken} token */
function canManage(token) {
  return !token.suspended && !isExpired(token) && token.rights.some(({ role, collection }) => role === "admin" && !collection);
}

/** Asks first, and says who would be locked out. @param {AccessToken} token */
async function revoke(token) {
  // Another admin may have revoked a token since the list was read.
  const admins = (await readTokens()).filter(canManage);
  const isLast = admins.length === 1 && admins[0].id === token.id;
  const permanent = admins.filter((admin) => !admin.expires_at);
  const isLastPermanent = permanent.length === 1 && permanent[0].id === token.id;
  const warning = isLast ? t.access.lastAdmin : isLastPermanent && t.access.lastPermanentAdmin;
  const help = [warning, isOwn(token) ? t.access.revokeOwn : t.access.confirmRevokeHelp];
  const options = { help: help.filter(Boolean).join(" "), yes: t.access.revoke, no: t.common.cancel };
  if (await ask(t.access.confirmRevoke(token.name || token.id), options)) await grapevine.tokens.revoke(token.id);
}

export default function Access() {
  const { data, error, reload } = useData(readTokens, []);
  const [secret, setSecret] = useState("");
  const { run, error: failure } = useAction();
  const isOpen = !grapevine.token && data?.length === 0;
  const first = () => createFirstToken().then(created);
  const created = (/** @type {string} */ token) => {
    setSecret(token);
    reload();
  };
  return html`<div class="page">
    <h1>${t.nav.access}</h1>
    <p><a class="button" href=${link("users")}>${t.nav.users}</a></p>
    <${Failure} error=${error ?? failure} />
    ${secret && html`<${Secret} key=${secret} token=${secret} />`}
    ${
      isOpen
        ? html`<${Empty} title=${t.access.open} help=${t.access.openHelp}>
          <button type="button" class="main" onClick=${() => run(first)}>${t.access.first}</button>
        </${Empty}>`
        : data &&
          html`<${Tokens} tokens=${data} revoke=${(/** @type {AccessToken} */ token) => run(() => revoke(token).then(reload))} /><${NewToken}
              created=${created}
            />`
    }
  </div>`;
}

/** @param {{ token: string }} properties */
function Secret({ token }) {
  const code = useRef(/** @type {HTMLElement | null} */ (null));
  // The form is below the list, which can be long.
  useEffect(() => void code.current?.parentElement?.scrollIntoView({ block: "nearest" }), []);
  return html`<section class="card secret">
    <p role="status">${t.access.secret}</p>
    <code ref=${code}>${token}</code>
    <button type="button" onClick=${() => copyText(code.current)}>${t.common.copy}</button>
  </section>`;
}

/** @param {any} properties */
function Tokens({ tokens, revoke }) {
  return html`<div class="scroll-x" tabindex="0" role="region" aria-label=${t.nav.access}>
    <table>
      <thead>
        <tr>
          <th scope="col">${t.common.name}</th>
          <th scope="col">${t.access.role}</th>
          <th scope="col">${t.access.limit}</th>
          <th scope="col">${t.access.created}</th>
          <th scope="col">${t.access.expires}</th>
          <td></td>
        </tr>
      </thead>
      <tbody>
        ${tokens.map(
          (/** @type {any} */ token) =>
            html`<tr key=${token.id}>
              <th scope="row">${token.name || html`<span class="mono">${token.id}</span>`}${" "}${badgesOf(token)}</th>
              <td>${t.access.roles[/** @type {"read"} */ (token.role)] ?? token.role}</td>
              <td>${token.rights.map((/** @type {any} */ right) => describeRight(right, token.role))}</td>
              <td><${Ago} at=${token.created_at} /></td>
              <td>${token.expires_at ? html`<${Ago} at=${token.expires_at} />` : t.access.never}</td>
              <td><button type="button" class="link" onClick=${() => revoke(token)}>${t.access.revoke}</button></td>
            </tr>`,
        )}
      </tbody>
    </table>
  </div>`;
}

/** @param {AccessToken} token */
function badgesOf(token) {
  const badges = [isOwn(token) && t.access.own, token.suspended && t.access.suspended, isExpired(token) && t.access.expired];
  return badges.filter(Boolean).map((badge) => html`<span class="badge">${badge}</span>`);
}

/** @param {{ created: (token: string) => void }} properties */
function NewToken({ created }) {
  const [isLimited, setLimited] = useState(false);
  const { isRunning, error, invalid, formAttributes } = useForm(async ({ name, role, collection, prefix, key, days }) => {
    const limit = { collection: collection || undefined, prefix: prefix || undefined, key: key || undefined };
    const expires_in = days ? Number(days) * 86_400 : undefined;
    created((await grapevine.tokens.create({ name, role, ...limit, expires_in })).token);
  });
  const onCollection = (/** @type {any} */ event) => setLimited(Boolean(event.target.value));
  return html`<form class="card" ...${formAttributes} onReset=${() => setLimited(false)}>
    <h2>${t.access.add}</h2>
    <div class="columns">
      <${Input} label=${t.common.name} name="name" invalid=${invalid} maxlength="128" placeholder=${t.access.nameHelp} />
      <${Input} tag="select" label=${t.access.role} name="role" invalid=${invalid}>
        ${ROLES.map((role) => html`<option value=${role}>${t.access.roles[role]}</option>`)}
      </${Input}>
      <${Input} tag="select" label=${t.access.limit} name="collection" invalid=${invalid} onChange=${onCollection}>
        <option value="">${t.access.everything}</option>
        ${COLLECTIONS.map((id) => html`<option value=${id}>${nameOfCollection(id)}</option>`)}
      </${Input}>
      ${
        isLimited &&
        html`<${Input} label=${t.access.prefix} name="prefix" invalid=${invalid} />
          <${Input} label=${t.access.key} name="key" invalid=${invalid} />`
      }
      <${Input} label=${t.access.days} name="days" type="number" min="1" max="36500" placeholder=${t.access.never} />
    </div>
    <${Failure} error=${error} />
    <div class="actions"><button class="main" disabled=${isRunning}>${t.common.add}</button></div>
  </form>`;
}

/** Names the role only if it is lower than that of the token. @param {any} right @param {string} role */
function describeRight(right, role) {
  return html`<div>
    ${right.collection ? nameOfCollection(right.collection) : t.access.everything}
    ${(right.key || right.prefix) && html` <code>${right.key ?? `${right.prefix}…`}</code>`}
    ${right.role !== role && ` (${t.access.roles[/** @type {"read"} */ (right.role)]})`}
  </div>`;
}
