// The form for a new invitation, and the only view of its string.
import { grapevine } from "../../data.js";
import { TEXTS } from "../../texts/invitations.js";
import { t } from "../../texts/views.js";
import { language } from "../../texts.js";
import { Failure, html } from "../../ui.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { copyText } from "../copy_text.js";
import { Input, useForm } from "../form_fields.js";

/** @import { NewInvitation } from "../../../../../../clients/javascript/src/api.js" */

const texts = TEXTS[language];
const ROLES = /** @type {const} */ (["write", "add", "read"]);
const SEED_EXAMPLES = { leaf: "hub1.example:7901, https://office.example", hub: "hub1.example:7901" };
const DEFAULT_DAYS = { leaf: 7, hub: 1 };

/** As a `ref`, it gives the focus to a result that appears, unless the person types. @param {HTMLElement | null} element */
export function takeFocus(element) {
  requestAnimationFrame(() => document.activeElement?.matches("input, textarea") || element?.focus());
}

/** @param {{ allowsLeaves: boolean, onCreated: (invitation: NewInvitation) => void, close: () => void }} properties */
export function InviteForm({ allowsLeaves, onCreated, close }) {
  /** @type {("leaf" | "hub")[]} */
  const kinds = allowsLeaves ? ["leaf", "hub"] : ["hub"];
  const [kind, setKind] = useState(kinds[0]);
  const [uses, setUses] = useState(1);
  const { isRunning, error, invalid, formAttributes } = useForm(async ({ name, role, days, seeds }) => {
    const expires_in = Number(days || DEFAULT_DAYS[kind]) * 86_400;
    const draft = { kind, uses, name: name || undefined, role, expires_in, seeds: seeds.match(/[^\s,]+/g) ?? [] };
    onCreated(await grapevine.cluster.invite(draft));
  });
  const onUses = (/** @type {{ target: HTMLInputElement }} */ { target }) => setUses(Number(target.value || 1));
  return html`<form class="card" ...${formAttributes}>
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
      <${Input} label=${t.common.name} name="name" invalid=${invalid} autofocus disabled=${uses > 1} placeholder=${texts.hostName} autocapitalize="off" />
      <${Input} label=${texts.uses} name="uses" invalid=${invalid} type="number" min="1" max="1000" placeholder="1" onInput=${onUses} />
      <${Input} label=${texts.days} name="days" type="number" min="1" max="366" placeholder=${DEFAULT_DAYS[kind]} />
      ${
        kind === "leaf" &&
        grapevine.token &&
        html`<${Input} tag="select" label=${texts.role} name="role" invalid=${invalid}>
          ${ROLES.map((role) => html`<option value=${role}>${t.access.roles[role]}</option>`)}
          <option value="none">${texts.noToken}</option>
        </${Input}>`
      }
    </div>
    <${Input} label=${texts.seeds} name="seeds" invalid=${invalid} placeholder=${texts.automatic} autocapitalize="off" hint=${`${texts.seedsHelp} ${SEED_EXAMPLES[kind]}`} />
    <${Failure} error=${error} />
    <div class="actions">
      <button class="main" disabled=${isRunning}>${texts.create}</button>
      <button type="button" disabled=${isRunning} onClick=${close}>${t.common.cancel}</button>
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
