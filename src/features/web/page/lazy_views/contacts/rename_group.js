// The form that renames a group of contacts.
import { grapevine } from "../../data.js";
import { t } from "../../texts/views.js";
import { Failure, go, html, link, notify } from "../../ui.js";
import { useLayoutEffect } from "../../vendor/hooks.js";
import { Input, useForm } from "../form_fields.js";
import { useCurrent } from "../use_current.js";

/** @param {{ group: string }} properties */
export default function RenameGroup({ group }) {
  const isOpen = useCurrent(true);
  const { isRunning, error, invalid, formAttributes } = useForm(async ({ to }) => {
    if (to !== group) {
      await grapevine.contacts.renameGroup(group, to).catch((error) => {
        throw error.kind === "conflict" ? Object.assign(new Error(t.contacts.nameTaken), { field: "to" }) : error;
      });
      notify(t.contacts.renamed);
    }
    // A large group takes a while, and the person may have opened another view.
    if (isOpen.current) go("contacts", "group", to);
  });
  useLayoutEffect(() => formAttributes.ref.current?.querySelector("input")?.select(), []);
  return html`<h2>${t.contacts.renameTitle}</h2>
    <p class="muted">${t.contacts.renameHelp}</p>
    <form ...${formAttributes}>
      <${Input} label=${t.common.name} name="to" invalid=${invalid} defaultValue=${group} readonly=${isRunning} autofocus required pattern=".*\\S.*" maxlength="128" />
      <${Failure} error=${error} />
      ${isRunning && html`<progress aria-label=${t.contacts.renameTitle}></progress>`}
      <div class="actions">
        <button class="main" disabled=${isRunning}>${t.contacts.rename}</button>
        <a class="button" href=${link("contacts", "group", group)}>${t.common.cancel}</a>
      </div>
    </form>`;
}
