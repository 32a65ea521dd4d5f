// The fields of a contact, each with an icon.
import { t } from "../../texts/views.js";
import { formatBirthday, formatLabel } from "../../texts.js";
import { html, Icon, link } from "../../ui.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Contact} Contact */

/** Returns what a contact does, and where. @param {Partial<Contact>} contact */
export function occupation({ title, department, organization }) {
  return [title, department, organization].filter(Boolean).join(" · ");
}

/** @param {{ contact: Contact }} properties */
export function Details({ contact }) {
  const { prefix, given, additional, family, suffix } = contact.name_parts ?? {};
  const parts = [prefix, given, additional, family, suffix].filter((part) => typeof part === "string");
  const phones = contact.phones.map(({ label, number, e164 }) => [html`<a href=${`tel:${e164 ?? number}`}>${number}</a>`, label]);
  const emails = contact.emails.map(({ label, address }) => [html`<a href=${`mailto:${address}`}>${address}</a>`, label]);
  const addresses = contact.addresses.map((address) => [addressLines(address), address.label]);
  const groups = contact.groups.map((group) => html`<a class="chip" href=${link("contacts", "group", group)}>${group}</a>`);
  const names = [
    [contact.nickname, t.fields.nickname],
    [parts.some((part) => !contact.name.includes(part)) && parts.join(" "), t.fields.fullName],
  ];
  return html`<dl class="fields">
    <${Field} icon="phone" name=${t.fields.phones} values=${phones} />
    <${Field} icon="mail" name=${t.fields.emails} values=${emails} />
    <${Field} icon="place" name=${t.fields.addresses} values=${[...addresses, [contact.address]]} />
    <${Field} icon="web" name=${t.fields.urls} values=${contact.urls.map(({ label, url }) => [html`<${WebLink} url=${url} />`, label])} />
    <${Field} icon="cake" name=${t.fields.birthday} values=${[[contact.birthday && formatBirthday(contact.birthday)]]} />
    <${Field} icon="contacts" name=${t.fields.name} values=${names} />
    <${Field} icon="group" name=${t.fields.groups} values=${[[groups.length > 0 && html`<span class="chips">${groups}</span>`]]} />
    <${Field} icon="note" name=${t.fields.note} values=${[[contact.note]]} />
  </dl>`;
}

/** The values of one kind, each with its label. @param {{ icon: any, name: string, values: any[][] }} properties */
function Field({ icon, name, values }) {
  const filled = values.filter(([value]) => value);
  if (filled.length === 0) return null;
  return html`<div class="field">
    <dt title=${name}><${Icon} name=${icon} /><span class="visually-hidden">${name}</span></dt>
    ${filled.map(
      ([value, label]) =>
        html`<dd><span class="note-text">${value}</span>${label && html`<span class="field-label">${formatLabel(label)}</span>`}</dd>`,
    )}
  </div>`;
}

/** The postal address in lines. @param {import("../../../../../../clients/javascript/src/client.js").Address} address */
export function addressLines({ extended, street, po_box, postal_code, locality, region, country }) {
  const town = [postal_code, locality].filter(Boolean).join(" ");
  return [extended, street, po_box, town, region, country].filter(Boolean).join("\n");
}

/** Links only to what is a web address: another one could run a script. @param {{ url: string }} properties */
function WebLink({ url }) {
  const isWeb = /^https?:\/\//i.test(url);
  return isWeb ? html`<a href=${url} target="_blank" rel="noopener noreferrer">${url}</a>` : html`<span>${url}</span>`;
}
