// The form for a new invitation, and the only view of its string.
import { grapevine } from "../../data.js";
import { TEXTS } from "../../texts/invitations.js";
import { t } from "../../texts/views.js";
import { language } from "../../texts.js";
import { Failure, html, notify, useAction } from "../../ui.js";
import { useRef, useState } from "../../vendor/hooks.js";

/** @import { NewInvitation } from "../../../../../../clients/javascript/src/api.js" */

const texts = TEXTS[language];
const ROLES = /** @type {const} */ (["write", "add", "read"]);
const SEED_EXAMPLES = { leaf: "hub1.example:7901, https://office.example", hub: "hub1.example:7901" };
const DEFAULT_DAYS = { leaf: 7, hub: 1 };

/** As a `ref`, it moves the focus to an element that appears. @param {HTMLElement | null} element */
export const takeFocus = (element) => queueMicrotask(() => element?.focus());

/** @param {{ allowsLeaves: boolean, onCreated: (invitation: NewInvitation) => void, close: () => void }} properties */
export function InviteForm({ allowsLeaves, onCreated, close }) {
  /** @type {("leaf" | "hub")[]} */
  const kinds = allowsLeaves ? ["leaf", "hub"] : ["hub"];
  const [kind, setKind] = useState(kinds[0]);
  const [uses, setUses] = useState(1);
  const { run, isRunning, error } = useAction();
  const submit = (/** @type {SubmitEvent & { target: HTMLFormElement }} */ event) => {
    event.preventDefault();
    const form = new FormData(event.target);
    const text = (/** @type {string} */ name) => String(form.get(name) ?? "").trim() || undefined;
    const draft = {
      kind,
      uses,
      name: text("name"),
      role: text("role"),
      expires_in: Number(text("days") ?? DEFAULT_DAYS[kind]) * 86_400,
      seeds: text("seeds")?.match(/[^\s,]+/g) ?? [],
    };
    run(() => grapevine.cluster.invite(draft).then(onCreated));
  };
  const onUses = (/** @type {{ target: HTMLInputElement }} */ { target }) => setUses(Number(target.value || 1));
  return html`<form class="card" onSubmit=${submit}>
    <h3>${texts.invite}</h3>
    <div class="actions" role="radiogroup" aria-label=${texts.kind}>
      ${kinds.map(
        (id) =>
          html`<label class="choice">
            <input type="radio" name="kind" checked=${id === kind} onChange=${() => setKind(id)} />${texts.kinds[id]}
          </label>`,
      )}
    </div>
    <p class=${kind === "hub" ? "note" : "muted"}>${texts.kindHelp[kind]}</p>
    <div class="columns">
      <label>
        ${t.common.name}
        <input name="name" ref=${takeFocus} disabled=${uses > 1} placeholder=${texts.hostName} autocomplete="off" autocapitalize="off" />
      </label>
      <label>${texts.uses}<input type="number" min="1" max="1000" placeholder="1" onInput=${onUses} /></label>
      <label>${texts.days}<input name="days" type="number" min="1" max="366" placeholder=${DEFAULT_DAYS[kind]} /></label>
      ${
        kind === "leaf" &&
        grapevine.token &&
        html`<label>
          ${texts.role}
          <select name="role">
            ${ROLES.map((role) => html`<option value=${role}>${t.access.roles[role]}</option>`)}
            <option value="none">${texts.noToken}</option>
          </select>
        </label>`
      }
    </div>
    <label>
      ${texts.seeds}<input name="seeds" placeholder=${texts.automatic} autocapitalize="off" />
      ${texts.seedsHelp} ${SEED_EXAMPLES[kind]}
    </label>
    <${Failure} error=${error} />
    <div class="actions">
      <button class="main" disabled=${isRunning}>${texts.create}</button>
      <button type="button" onClick=${close}>${t.common.cancel}</button>
    </div>
  </form>`;
}

/** @param {{ created: NewInvitation, close: () => void }} properties */
export function JoinCommand({ created: { invitation, seeds, warnings }, close }) {
  const command = useRef(/** @type {HTMLElement | null} */ (null));
  return html`<section class="card secret" tabindex="-1" ref=${takeFocus}>
    <h3>${texts.created}</h3>
    <p>${texts.once}</p>
    <p>${texts.command}</p>
    <code ref=${command}>grapevine serve --join <span>${invitation}</span></code>
    <p class="muted note-text">${texts.connectsTo(seeds.join(", "))}</p>
    ${warnings.map((warning) => html`<p class="note note-text">${warning}</p>`)}
    <div class="actions">
      <button type="button" class="main" onClick=${() => copyText(command.current)}>${texts.copyCommand}</button>
      <button type="button" onClick=${() => copyText(command.current?.lastChild)}>${texts.copyInvitation}</button>
      <button type="button" onClick=${close}>${texts.done}</button>
    </div>
  </section>`;
}

/** A new hub often has no HTTPS, and then the page has no `navigator.clipboard`. @param {Node | null} [node] */
function copyText(node) {
  if (node) getSelection()?.selectAllChildren(node);
  notify(document.execCommand("copy") ? t.common.copied : texts.copyByHand);
}
