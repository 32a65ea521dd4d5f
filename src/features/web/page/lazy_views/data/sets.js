// Sets: members that every node can add and remove.
import { grapevine, list, mayWrite, now, read } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatNumber } from "../../texts.js";
import { ask, deleteOpenItem, Failure, html, IconButton, useAction, useData } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").SetMember} Member */

/** How many members are shown at first, and with each further step. */
const STEP = 500;

/** @param {{ route: string[] }} properties */
export default function Sets({ route }) {
  const readPage = (/** @type {string} */ prefix, /** @type {string | null} */ cursor) =>
    list(
      () => grapevine.sets.list({ prefix, cursor, limit: 500 }),
      "sets",
      prefix,
      (key, { members }) => ({ key, size: members.length }),
      cursor,
    );
  return html`<${Browser}
    ...${{ name: "sets", route, read: readPage, Item: SetView }}
    idOf=${(/** @type {{ key: string }} */ set) => set.key}
    detail=${(/** @type {{ size: number }} */ set) => formatNumber(set.size)}
  />`;
}

/** @param {string} name @param {number} count @returns {Promise<{ members: Member[], size: number }>} */
function readSet(name, count) {
  const fromNode = async () => {
    // A new set does not exist yet, so a `get` would fail. The shortest key with this prefix is the first of the list.
    const { items } = await grapevine.sets.list({ prefix: name, limit: 1 });
    const size = items.find(({ key }) => key === name)?.size ?? 0;
    const members = [];
    for (let cursor = null, isFirst = true; members.length < count && (cursor || isFirst); isFirst = false) {
      const page = await grapevine.sets.members(name, { cursor, limit: STEP });
      members.push(...page.items);
      cursor = page.next;
    }
    return { size, members };
  };
  return read("sets", fromNode, async (copy) => {
    const { members = [] } = (await copy.get("sets", name)) ?? {};
    return { size: members.length, members: members.slice(0, count) };
  });
}

/** @param {{ name: string }} properties */
function SetView({ name }) {
  const [count, setCount] = useState(STEP);
  const { data, error } = useData(() => readSet(name, count), [name, count]);
  const { run, isRunning, error: failure } = useAction();
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useUnsaved(() => {
    const member = input.current?.value;
    return member ? { edit: { collection: "sets", key: name, op: "patch", patch: { add: [member] } } } : undefined;
  });
  if (!data) return html`<${Failure} error=${error} />`;
  const add = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const form = /** @type {HTMLFormElement} */ (event.target);
    const member = String(new FormData(form).get("member"));
    run(async () => {
      await now(() => grapevine.sets.add(name, member), { collection: "sets", key: name, op: "patch", patch: { add: [member] } });
      form.reset();
    });
  };
  const remove = (/** @type {Member} */ member) =>
    run(() =>
      now(() => grapevine.sets.remove(name, member), { collection: "sets", key: name, op: "patch", patch: { remove: [member] } }),
    );
  const clear = async () => {
    if (!(await ask(t.sets.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => grapevine.sets.delete(name), "sets");
  };
  return html`<h2 class="mono">${name}</h2>
    <p class="muted">${t.sets.members(data.size)}</p>
    ${
      mayWrite &&
      html`<form class="entry" onSubmit=${add}>
        <input ref=${input} name="member" required placeholder=${t.sets.member} aria-label=${t.sets.member} autocomplete="off" />
        <button class="main" disabled=${isRunning}>${t.common.add}</button>
      </form>`
    }
    <${Failure} error=${error ?? failure} />
    <ul class="members">
      ${data.members.map((member) => {
        const text = typeof member === "string" ? member : JSON.stringify(member);
        return html`<li key=${text}>
          <span class="mono">${text}</span>
          ${mayWrite && html`<${IconButton} icon="close" label=${`${t.common.remove}: ${text}`} onClick=${() => remove(member)} />`}
        </li>`;
      })}
    </ul>
    ${
      data.size > data.members.length &&
      html`<button type="button" class="link" onClick=${() => setCount(count + STEP)}>${t.sets.more}</button>`
    }
    ${
      data.size > 0 &&
      mayWrite &&
      html`<div class="actions">
        <button type="button" class="danger" onClick=${() => run(clear)}>${t.common.delete}</button>
      </div>`
    }`;
}
