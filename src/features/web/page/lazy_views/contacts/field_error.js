// A node names a wrong value by its path, such as `phones[0].number`. This finds the field of the form, and its label.
import { t } from "../../texts/views.js";
import { describeProblem } from "../form_fields.js";
import { draftOf, ENTRY_PARTS, filledEntries, NAME_PARTS, TEXTS } from "./contact_draft.js";

/** @import { Draft } from "./contact_draft.js" */
/** @import { FieldError } from "../form_fields.js" */

/** A new contact has its entries by index, and a patch has them by id. */
const REFUSAL = /(?:^|: )(\w+)(?:\[(\d+)\]|\.(.+?))?(?:\.([a-z_]+))? ((?:has more than|must|is missing).*)$/s;

/** @param {string} name */
export const labelOf = (name) => t.fields[/** @type {"name"} */ (name)];

/** Returns the name of the input for a part of an entry. @param {string} list @param {string} id @param {string} part */
export const inputName = (list, id, part) => `${list}.${id}.${part}`;

/**
 * Returns undefined if the text names no field of the form.
 * @param {string} text The reason of a refusal, or a message that ends with it.
 * @param {Draft} [draft] The content that was refused. Without it, an error names the list of its entry.
 * @returns {FieldError | undefined}
 */
export function readFieldError(text, draft = draftOf()) {
  const [, field = "", index, key, part, problem] = REFUSAL.exec(text) ?? [];
  const error = (/** @type {string} */ name, label = labelOf(name)) => ({ name, message: describeProblem(label, problem) });
  if (field === "name_parts" && NAME_PARTS.includes(key)) return error(key);
  if (TEXTS.includes(field) || field === "groups") return error(field);
  if (!Object.hasOwn(ENTRY_PARTS, field)) return undefined;
  const entry = filledEntries(draft, field).find(({ id }, position) => id === key || String(position) === index);
  if (!entry || !part) return error(field);
  const hasOwnLabel = part === "label" || field === "addresses";
  return error(inputName(field, entry.id, part), labelOf(hasOwnLabel ? part : field));
}
