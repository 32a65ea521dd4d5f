// Contacts that may be the same person, and how to make one of them.
import { grapevine, mayWrite } from "../data.js";
import { t } from "../texts.js";
import { Empty, Failure, html, link, notify, useAction, useData } from "../ui.js";
import { useState } from "../vendor/hooks.js";

export function Duplicates() {
  const { data, error, reload } = useData(() => grapevine.contacts.duplicates({ limit: 100 }), []);
  const isEmpty = data?.items.length === 0;
  return html`<h2>${t.duplicates.title}</h2>
    <${Failure} error=${error} />
    ${isEmpty ? html`<${Empty} title=${t.duplicates.empty} help=${t.duplicates.emptyHelp} />` : html`<p class="muted">${t.duplicates.help}</p>`}
    ${data?.items.map((group) => html`<${Group} key=${group.reason + group.value} group=${group} changed=${reload} />`)}`;
}

/** @param {{ group: import("../../client/client.js").Duplicates, changed: () => void }} properties */
function Group({ group: { reason, value, contacts, more }, changed }) {
  const [targetId, setTargetId] = useState(contacts[0].id);
  const { run, isRunning, error } = useAction();
  const join = async () => {
    for (const { id } of contacts) if (id !== targetId) await grapevine.contacts.merge(targetId, id);
    notify(t.duplicates.joined(contacts.find(({ id }) => id === targetId)?.name ?? ""));
    changed();
  };
  return html`<fieldset class="card duplicates">
    <legend>${t.duplicates[reason]}: ${value}</legend>
    ${contacts.map(
      ({ id, name }) =>
        html`<label class="choice">
          <input type="radio" name=${`keep ${reason} ${value}`} checked=${id === targetId} onChange=${() => setTargetId(id)} />
          <span>${name}</span> <a href=${link("contacts", "id", id)}>${t.contacts.details}</a>
        </label>`,
    )}
    ${more && html`<p class="muted">${t.duplicates.more}</p>`}
    ${mayWrite && html`<button type="button" disabled=${isRunning} onClick=${() => run(join)}>${t.duplicates.join}</button>`}
    <${Failure} error=${error} />
  </fieldset>`;
}
