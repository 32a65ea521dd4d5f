// Access tokens: who may do what.
import { createFirstToken, grapevine } from "../../data.js";
import { t } from "../../texts/views.js";
import { Ago, ask, Empty, Failure, html, link, nameOfCollection, notify, useAction, useData } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";

const ROLES = /** @type {const} */ (["read", "add", "write", "admin", "metrics"]);
const COLLECTIONS = ["contacts", "counters", "kv", "maps", "sets", "topics"];

export default function Access() {
  const { data, error, reload } = useData(() => grapevine.tokens.list({ limit: 1_000 }), []);
  const [secret, setSecret] = useState("");
  const { run, error: failure } = useAction();
  const isOpen = !grapevine.token && data?.items.length === 0;
  const first = () => createFirstToken().then(created);
  const revoke = async (/** @type {import("../../../../../../clients/javascript/src/client.js").AccessToken} */ { id, name }) => {
    const question = t.access.confirmRevoke(name || id);
    if (await ask(question, { help: t.access.confirmRevokeHelp, yes: t.access.revoke }))
      await grapevine.tokens.revoke(id).then(reload);
  };
  const created = (/** @type {string} */ token) => {
    setSecret(token);
    reload();
  };
  return html`<div class="page">
    <h1>${t.nav.access}</h1>
    <p><a class="button" href=${link("users")}>${t.nav.users}</a></p>
    <${Failure} error=${error ?? failure} />
    ${secret && html`<${Secret} token=${secret} />`}
    ${
      isOpen
        ? html`<${Empty} title=${t.access.open} help=${t.access.openHelp}>
          <button type="button" class="main" onClick=${() => run(first)}>${t.access.first}</button>
        </${Empty}>`
        : data &&
          html`<${Tokens} tokens=${data.items} revoke=${(/** @type {any} */ token) => run(() => revoke(token))} /><${NewToken}
              created=${created}
            />`
    }
  </div>`;
}

/** @param {{ token: string }} properties */
function Secret({ token }) {
  const copyToken = () => navigator.clipboard.writeText(token).then(() => notify(t.common.copied));
  return html`<section class="card secret">
    <p>${t.access.secret}</p>
    <code>${token}</code>
    ${navigator.clipboard && html`<button type="button" onClick=${copyToken}>${t.common.copy}</button>`}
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
              <th scope="row">${token.name || html`<span class="mono">${token.id}</span>`}</th>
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

/** @param {{ created: (token: string) => void }} properties */
function NewToken({ created }) {
  const { run, isRunning, error } = useAction();
  const [collection, setCollection] = useState("");
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const element = /** @type {HTMLFormElement} */ (event.target);
    const form = new FormData(element);
    const text = (/** @type {string} */ name) => String(form.get(name) ?? "").trim() || undefined;
    const days = Number(text("days"));
    run(async () => {
      const draft = {
        name: text("name") ?? "",
        role: text("role") ?? "read",
        collection: text("collection"),
        prefix: text("prefix"),
        key: text("key"),
      };
      const { token } = await grapevine.tokens.create({ ...draft, ...(days > 0 && { expires_in: days * 86_400 }) });
      element.reset();
      created(token);
    });
  };
  return html`<form class="card" onSubmit=${submit}>
    <h2>${t.access.add}</h2>
    <div class="columns">
      <label>${t.common.name}<input name="name" maxlength="128" placeholder=${t.access.nameHelp} autocomplete="off" /></label>
      <label>
        ${t.access.role}
        <select name="role">
          ${ROLES.map((role) => html`<option value=${role}>${t.access.roles[role]}</option>`)}
        </select>
      </label>
      <label>
        ${t.access.limit}
        <select name="collection" value=${collection} onChange=${(/** @type {any} */ event) => setCollection(event.target.value)}>
          <option value="">${t.access.everything}</option>
          ${COLLECTIONS.map((id) => html`<option value=${id}>${nameOfCollection(id)}</option>`)}
        </select>
      </label>
      ${
        collection &&
        html`<label>${t.access.prefix}<input name="prefix" autocomplete="off" /></label>
          <label>${t.access.key}<input name="key" autocomplete="off" /></label>`
      }
      <label>${t.access.days}<input name="days" type="number" min="1" max="36500" placeholder=${t.access.never} /></label>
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
