// The conflicts of maps. A deleted map can have some too: the edits that its deletion hides.
import { grapevine } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { Empty, Failure, go, html, link, useData } from "../../ui.js";
import { useEffect, useState } from "../../vendor/hooks.js";
import { Choice } from "../contacts/conflicts.js";
import { filesOf, nameOf } from "./files.js";
import { useIsOpen } from "./panel.js";
import { readRecord } from "./read_record.js";
import { schemasOf } from "./schemas.js";
import { formatPath, write } from "./values.js";
import { formatViolation } from "./violations.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Conflict} Conflict */
/** @typedef {import("./schemas.js").StoredSchema} StoredSchema */
/** @typedef {import("./violations.js").Violation} Violation */

/** Returns the first page that has conflicts. Earlier pages can be empty. */
async function firstConflicts() {
  let page = await grapevine.maps.conflicts();
  while (page.next && page.items.length === 0) page = await grapevine.maps.conflicts(undefined, { cursor: page.next });
  return page;
}

/** The conflicts under all prefixes, as the number at their link counts them. @param {{ schemas: StoredSchema[] }} properties */
export function AllMapConflicts({ schemas }) {
  const { data, error, reload } = useData(firstConflicts, []);
  const isOpen = useIsOpen();
  const isEmpty = !error && data?.items.length === 0;
  const renderConflict = (/** @type {Conflict} */ conflict) => html`<${OfMap}
    key=${conflict.key + conflict.id}
    conflict=${conflict}
    schemas=${schemasOf(schemas, conflict.key)}
    isNamed
    restore=${() => isOpen() && go("maps", "id", conflict.key, conflict.id)}
    changed=${reload}
  />`;
  return html`<h2>${t.conflicts.title}</h2>
    <${Failure} error=${error} />
    ${isEmpty ? html`<${Empty} title=${t.conflicts.empty} help=${t.conflicts.emptyHelp} />` : html`<p class="muted">${t.conflicts.help}</p>`}
    ${data?.items.map(renderConflict)}
    ${data?.next && html`<p class="muted">${t.conflicts.more}</p>`}`;
}

/**
 * The conflicts of one map. A kept value alone may not be a valid map. Then `restore` puts it into the form.
 * @param {{ name: string, schemas: StoredSchema[], isAbsent: boolean, chosen?: string, changed: () => void,
 *   restore: (conflict: Conflict, violations: Violation[]) => void }} properties
 */
export function MapConflicts({ name, schemas, isAbsent, chosen, changed, restore }) {
  // The list of all is not an error for a new map, and the shortest key with this prefix is the first.
  const load = () => (isAbsent ? grapevine.maps.conflicts(undefined, { prefix: name }) : grapevine.maps.conflicts(name));
  const { data, reload } = useData(load, [name, isAbsent]);
  const conflicts = data?.items.filter(({ key }) => key === name);
  const [isRestoring, setIsRestoring] = useState(false);
  const fillForm = (/** @type {Conflict} */ conflict, /** @type {Violation[]} */ violations) => {
    setIsRestoring(true);
    restore(conflict, violations);
  };
  const chosenConflict = isAbsent ? conflicts?.find(({ id }) => id === chosen) : undefined;
  useEffect(() => chosenConflict && fillForm(chosenConflict, []), [chosenConflict?.id]);
  const settled = () => {
    reload();
    changed();
  };
  if (!conflicts?.length) return null;
  return html`<section class="conflicts" aria-label=${t.conflicts.title}>
    <p>${isAbsent ? texts.deletedHelp : t.conflicts.help}</p>
    ${conflicts.map((conflict) => html`<${OfMap} key=${conflict.id} ...${{ conflict, schemas }} restore=${fillForm} changed=${settled} />`)}
    ${isAbsent && isRestoring && html`<p role="alert"><strong>${texts.restoreHelp}</strong></p>`}
  </section>`;
}

/**
 * @param {{ conflict: Conflict, schemas: StoredSchema[], isNamed?: boolean, changed: () => void,
 *   restore: (conflict: Conflict, violations: Violation[]) => void }} properties
 */
function OfMap({ conflict, schemas, isNamed, changed, restore }) {
  const { key, id, path, shown } = conflict;
  const side = (/** @type {{ value: any }} */ version) => ({
    ...version,
    value: filesOf(version.value).map(nameOf).join(", ") || write(version.value),
  });
  const title = html`<span class="mono">${isNamed && html`<a href=${link("maps", "id", key)}>${key}</a> · `}${formatPath(path)}</span>`;
  const settle = async (/** @type {boolean} */ isOther) => {
    try {
      await grapevine.maps[isOther ? "choose" : "dismiss"](key, id);
    } catch (error) {
      /** @type {Violation[] | undefined} */
      const violations = Object(error).problem?.errors;
      if (!violations?.length) throw error;
      if (isOther && !(await readRecord(key)).map) restore(conflict, violations);
      throw new Error(texts.notSaved(violations.map((violation) => formatViolation(violation, schemas)).join("; ")));
    }
  };
  return html`<${Choice} ...${{ title, winner: side(shown), other: side(conflict), settle, changed }} />`;
}
