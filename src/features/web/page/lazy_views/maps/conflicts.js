// The conflicts of maps. A deleted map can have some too: the edits that its deletion hides.
import { grapevine } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { Empty, Failure, html, link, useData } from "../../ui.js";
import { Choice } from "../contacts/conflicts.js";
import { formatPath, write } from "./values.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Conflict} Conflict */

/** The conflicts of all maps whose keys begin with `prefix`. @param {{ prefix: string }} properties */
export function AllMapConflicts({ prefix }) {
  const { data, error, reload } = useData(() => grapevine.maps.conflicts(undefined, { prefix, limit: 100 }), [prefix]);
  const isEmpty = data?.items.length === 0;
  return html`<h2>${t.conflicts.title}</h2>
    <${Failure} error=${error} />
    ${isEmpty ? html`<${Empty} title=${t.conflicts.empty} help=${t.conflicts.emptyHelp} />` : html`<p class="muted">${t.conflicts.help}</p>`}
    ${data?.items.map((conflict) => html`<${OfMap} key=${conflict.key + conflict.id} conflict=${conflict} isNamed changed=${reload} />`)}
    ${data?.next && html`<p class="muted">${t.conflicts.more}</p>`}`;
}

/** The conflicts of one map. @param {{ name: string, isAbsent: boolean, changed: () => void }} properties */
export function MapConflicts({ name, isAbsent, changed }) {
  // The list of all is not an error for a new map, and the shortest key with this prefix is the first.
  const load = () => (isAbsent ? grapevine.maps.conflicts(undefined, { prefix: name }) : grapevine.maps.conflicts(name));
  const { data, reload } = useData(load, [name, isAbsent]);
  const conflicts = data?.items.filter(({ key }) => key === name);
  const settled = () => {
    reload();
    changed();
  };
  if (!conflicts?.length) return null;
  return html`<section class="conflicts" aria-label=${t.conflicts.title}>
    <p>${isAbsent ? texts.deletedHelp : t.conflicts.help}</p>
    ${conflicts.map((conflict) => html`<${OfMap} key=${conflict.id} conflict=${conflict} changed=${settled} />`)}
  </section>`;
}

/** @param {{ conflict: Conflict, isNamed?: boolean, changed: () => void }} properties */
function OfMap({ conflict, isNamed, changed }) {
  const { key, id, field, path = [field], shown } = conflict;
  const side = (/** @type {{ value: any }} */ version) => ({ ...version, value: write(version.value) });
  const title = html`<span class="mono">${isNamed && html`<a href=${link("maps", "id", key)}>${key}</a> · `}${formatPath(path)}</span>`;
  const settle = (/** @type {boolean} */ isOther) => grapevine.maps[isOther ? "choose" : "dismiss"](key, id);
  return html`<${Choice} ...${{ title, winner: side(shown), other: side(conflict), settle, changed }} />`;
}
