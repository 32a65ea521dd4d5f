// The export of all contacts to a file.
import { grapevine, saveFile } from "../../data.js";
import { t } from "../../texts/views.js";
import { Failure, html, useAction } from "../../ui.js";

/** @param {Parameters<typeof grapevine.contacts.export>[0]} query */
export async function exportContacts(query) {
  const response = await grapevine.contacts.export(query);
  return response.blob().catch(() => Promise.reject(new Error(t.export.interrupted)));
}

export default function Export() {
  const { run, isRunning, error } = useAction();
  const save = async (/** @type {"vcard3" | "vcard4" | "csv"} */ format) => {
    await saveFile(await exportContacts({ format }), format === "csv" ? "contacts.csv" : "contacts.vcf");
  };
  return html`<h2>${t.contacts.export}</h2>
    <p class="muted">${t.export.help}</p>
    <div class="stack">
      ${
        /** @type {const} */ (["vcard3", "vcard4", "csv"]).map(
          (format) =>
            html`<button type="button" disabled=${isRunning} onClick=${() => run(() => save(format))}>
              ${t.export[format]}
            </button>`,
        )
      }
    </div>
    <${Failure} error=${error} />`;
}
