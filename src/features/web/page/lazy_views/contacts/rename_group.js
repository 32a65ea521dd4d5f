// The form that renames a group of contacts.
import { grapevine } from "../../data.js";
import { t } from "../../texts/views.js";
import { Failure, go, html, link, notify, useAction } from "../../ui.js";
import { useLayoutEffect, useRef } from "../../vendor/hooks.js";

/** @param {{ group: string }} properties */
export default function RenameGroup({ group }) {
  const { run, isRunning, error } = useAction();
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => input.current?.select(), [group]);
  const rename = async () => {
    const name = input.current?.value.trim() ?? "";
    await grapevine.contacts.renameGroup(group, name).catch((error) => {
      throw error.kind === "conflict" ? new Error(t.contacts.nameTaken) : error;
    });
    notify(t.contacts.renamed);
    // A large group takes a while, and the person may have opened another view.
    if (input.current) go("contacts", "group", name);
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(rename);
  };
  return html`<h2>${t.contacts.renameTitle}</h2>
    <p class="muted">${t.contacts.renameHelp}</p>
    <form key=${group} onSubmit=${submit}>
      <label>${t.common.name}<input ref=${input} defaultValue=${group} required pattern=".*\\S.*" maxlength="128" autocomplete="off" /></label>
      <${Failure} error=${error} />
      ${isRunning && html`<progress aria-label=${t.contacts.renameTitle}></progress>`}
      <div class="actions">
        <button class="main" disabled=${isRunning}>${t.contacts.rename}</button>
        <a class="button" href=${link("contacts", "group", group)}>${t.common.cancel}</a>
      </div>
    </form>`;
}
