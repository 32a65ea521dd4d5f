// Counters: all of them with their values, and one to change.
import { grapevine, list, mayWrite, now } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatNumber } from "../../texts.js";
import { ask, deleteOpenItem, Failure, html, useAction, useData } from "../../ui.js";
import { Browser } from "./browser.js";
import { CountButtons } from "./count_buttons.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Counter} Counter */

/** @param {{ route: string[] }} properties */
export default function Counters({ route }) {
  const read = (/** @type {string} */ prefix, /** @type {string | null} */ cursor) =>
    list(
      () => grapevine.counters.list({ prefix, cursor, limit: 500 }),
      "counters",
      prefix,
      (_, counter) => counter,
      cursor,
    );
  return html`<${Browser}
    ...${{ name: "counters", route, read, Item: CounterView }}
    idOf=${(/** @type {Counter} */ counter) => counter.key}
    detail=${(/** @type {Counter} */ counter) => formatNumber(counter.value)}
  />`;
}

/** @param {{ name: string }} properties */
function CounterView({ name }) {
  const read = async () => {
    const { items } = await list(
      async () => ({ items: [await grapevine.counters.get(name)], next: null }),
      "counters",
      name,
      (_, value) => value,
    );
    return /** @type {Counter | undefined} */ (items.find((counter) => counter.key === name));
  };
  const { data, error, isLoaded, reload } = useData(read, [name]);
  const { data: tallies } = useData(() => grapevine.counters.tallies(name), [name]);
  const { run, error: failure } = useAction();
  const count = (/** @type {number} */ by) =>
    now(() => grapevine.counters.increment(name, by), { collection: "counters", key: name, op: "increment", by }).then(reload);
  const reset = async () => {
    if (await ask(t.counters.confirmReset(name), { yes: t.counters.reset })) await grapevine.counters.reset(name).then(reload);
  };
  const remove = async () => {
    if (!(await ask(t.counters.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => grapevine.counters.delete(name), "counters");
  };
  return html`<h2 class="mono">${name}</h2>
    <p class="big-value" aria-live="polite">${data || (isLoaded && !error) ? formatNumber(data?.value ?? 0) : "–"}</p>
    <${Failure} error=${failure ?? error} />
    <${CountButtons} count=${count} />
    ${
      tallies &&
      tallies.items.length > 0 &&
      html`<h3>${t.counters.tallies}</h3>
        <p class="muted">${t.counters.talliesHelp}</p>
        <table>
          <tbody>
            ${tallies.items.map(
              ({ writer, counted }) =>
                html`<tr>
                  <th scope="row" class="mono">${writer}</th>
                  <td class="number">${formatNumber(counted)}</td>
                </tr>`,
            )}
          </tbody>
        </table>`
    }
    ${
      mayWrite &&
      html`<div class="actions">
        <button type="button" onClick=${() => run(reset)}>${t.counters.reset}</button>
        <button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>
      </div>`
    }`;
}
