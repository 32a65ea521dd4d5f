// Contacts that may be the same person.
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { Empty, Failure, html, link, useData } from "../../ui.js";
import { Avatar } from "../../views/avatar.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Duplicates} Duplicates */

/** The view reads pages until it has this many groups. */
const MAX_GROUPS = 100;

/** Returns the groups. Contacts that share several values are one group. */
async function readGroups() {
  const items = [];
  let cursor = /** @type {string | null} */ (null);
  do {
    const page = await grapevine.contacts.duplicates({ limit: MAX_GROUPS, cursor });
    items.push(...page.items);
    cursor = page.next;
  } while (cursor && items.length < MAX_GROUPS);
  return { groups: [...Map.groupBy(items, ({ contacts }) => contacts.map(({ id }) => id).join())], more: cursor !== null };
}

export default function DuplicatesView() {
  const { data, error } = useData(readGroups, []);
  const isEmpty = !error && data?.groups.length === 0;
  return html`<h2>${t.duplicates.title}</h2>
    <${Failure} error=${error} />
    ${isEmpty ? html`<${Empty} title=${t.duplicates.empty} help=${t.duplicates.emptyHelp} />` : html`<p class="muted">${t.duplicates.help}</p>`}
    ${data?.groups.map(([key, matches]) => html`<${Group} key=${key} matches=${matches} />`)}
    ${data?.more && html`<p class="muted">${t.duplicates.more}</p>`}`;
}

/** @param {{ matches: Duplicates[] }} properties */
function Group({ matches }) {
  const [{ contacts, more }] = matches;
  const reasons = matches.map(({ reason, value }) =>
    reason === "name" ? t.duplicates.name : `${t.duplicates[reason]}: ${value}`,
  );
  return html`<div class="card duplicates" role="group" aria-label=${contacts[0].name}>
    <ul>
      ${contacts.map((contact) => html`<li class="person"><${Avatar} contact=${contact} /><a href=${link("contacts", "id", contact.id)}>${contact.name}</a></li>`)}
    </ul>
    ${more && html`<p class="muted">${t.duplicates.more}</p>`}
    <div class="actions">
      <p class="muted grow">${reasons.join(" · ")}</p>
      ${mayWrite && html`<a class="button" href=${link("contacts", "merge", ...contacts.map(({ id }) => id))}>${t.duplicates.review}</a>`}
    </div>
  </div>`;
}
