// Sets: members that every node can add and remove.
import { grapevine, list, mayWrite, now, read } from "../../data.js";
import { texts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { formatNumber } from "../../texts.js";
import { ask, deleteOpenItem, Failure, html, IconButton, notify, useAction, useData } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";
import { useEntry } from "./entry.js";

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

/** @param {string} key @param {"add" | "remove"} change @param {Member} member */
function changeSet(key, change, member) {
  const patch = { [change]: [member] };
  return now(() => grapevine.sets.patch(key, patch), { collection: "sets", key, op: "patch", patch });
}

/** @param {{ name: string }} properties */
function SetView({ name }) {
  const [count, setCount] = useState(STEP);
  const { data, error } = useData(() => readSet(name, count), [name, count]);
  const { run, error: failure } = useAction();
  const entry = useEntry((member) => changeSet(name, "add", member));
  useUnsaved(() => {
    const [member] = entry.unsavedTexts();
    return member ? { edit: { collection: "sets", key: name, op: "patch", patch: { add: [member] } } } : undefined;
  });
  if (!data) return html`<${Failure} error=${error} />`;
  const clear = async () => {
    if (!(await ask(t.sets.confirmDelete(name), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => grapevine.sets.delete(name), "sets");
  };
  return html`<h2 class="mono">${name}</h2>
    <p class="muted">${t.sets.members(data.size)}</p>
    ${
      mayWrite &&
      html`<form onSubmit=${entry.submit}>
        <div class="entry">
          <input ref=${entry.field} required autofocus=${data.size === 0} placeholder=${t.sets.member} aria-label=${t.sets.member} autocomplete="off" />
          <button class="main">${t.common.add}</button>
        </div>
        ${entry.progress}${entry.failures}
      </form>`
    }
    <${Failure} error=${failure ?? error} />
    <ul class="members">
      ${data.members.map((member) => html`<${MemberRow} key=${JSON.stringify(member)} name=${name} member=${member} />`)}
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

/** @param {{ name: string, member: Member }} properties */
function MemberRow({ name, member }) {
  const { run, isRunning, error } = useAction();
  const text = typeof member === "string" ? member : JSON.stringify(member);
  const remove = async () => {
    await changeSet(name, "remove", member);
    notify(texts.removed(text), { label: t.common.undo, act: () => changeSet(name, "add", member) });
  };
  return html`<li>
    <span class="mono">${text}</span>
    <${Failure} error=${error} />
    ${mayWrite && html`<${IconButton} icon="close" label=${`${t.common.remove}: ${text}`} aria-disabled=${isRunning} onClick=${() => run(remove)} />`}
  </li>`;
}
