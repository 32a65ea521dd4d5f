// The form for a new contact, and for an edit of one.

import { uuid } from "../../../../../../clients/javascript/src/util.js";
import { describeRefusal, edit } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatBirthday } from "../../texts.js";
import { describe, Failure, go, html, link, notify, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { applyEdits } from "../client.js";
import { useFieldError } from "../form_fields.js";
import { useCurrent } from "../use_current.js";
import { readBirthday } from "./birthday.js";
import { contactOf, draftOf, NAME_PARTS, patchOf } from "./contact_draft.js";
import { Entries, Field, Groups, withNewGroup } from "./contact_fields.js";
import { readFieldError } from "./field_error.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Contact} Contact */
/** @typedef {import("../../../../../../clients/javascript/src/client.js").Refusal} Refusal */
/** @typedef {import("./contact_draft.js").Draft} Draft */
/** @typedef {import("../form_fields.js").FieldError} FieldError */

const LINES = ["nickname", "organization", "department", "title"];
const LISTS = [
  { list: "phones", type: "tel", add: t.fields.addPhone },
  { list: "emails", type: "email", add: t.fields.addEmail },
  { list: "urls", type: "url", add: t.fields.addUrl },
  { list: "addresses", add: t.fields.addAddress },
];

/** @param {{ contact?: Contact, refusal?: Refusal }} properties */
export default function ContactForm({ contact: latest, refusal }) {
  // Somebody else may edit the contact meanwhile. The edit is the difference from what this form has read, or last saved.
  const [contact, setContact] = useState(latest);
  const [initial] = useState(() => draftOf(contact ?? { phones: [{}], emails: [{}] }));
  const [draft, setDraft] = useState(/** @type {Draft} */ ({ ...initial, newGroup: "" }));
  const [key] = useState(() => contact?.id ?? uuid());
  const { invalid, setInvalid, formAttributes } = useFieldError(() => refusal && readFieldError(refusal.reason, initial));
  // The refusal that the form has opened with is out of date after a save, and is shown at its field if it has one.
  const [oldRefusal, setOldRefusal] = useState(invalid ? undefined : refusal);
  const currentDraft = useCurrent(draft);
  const isSaved = useRef(false);
  const { run, isRunning, error } = useAction();
  const set = (/** @type {Draft} */ changes) => setDraft((/** @type {Draft} */ old) => ({ ...old, ...changes }));
  const content = contentOf(draft, contact);
  const change = () =>
    contact
      ? { collection: "contacts", key, op: "patch", patch: patchOf(contact, content) }
      : { collection: "contacts", key, op: "create", contact: contactOf(content) };
  useUnsaved(() => !isSaved.current && isChanged(contact, draft) && { edit: change(), read: contact });

  /** Returns the contact with the edit. Rejects if a node refuses it. */
  const send = async () => {
    if (!isChanged(contact, draft)) return contact;
    const sent = change();
    const refused = await edit(sent, contact);
    const edited = applyEdits(contact, [/** @type {any} */ ({ ...sent, version: contact?.version })]);
    // A form that is about to close must not look like the saved contact.
    if (refused || currentDraft.current !== draft) setContact(edited);
    setOldRefusal(undefined);
    if (refused) throw new Error(describeRefusal(refused));
    return edited;
  };
  const save = async () => {
    const wrongDate = checkBirthday(content.birthday);
    setInvalid(wrongDate);
    if (wrongDate) return;
    try {
      const saved = await send();
      // While the node responded, the person may have left, or typed more.
      if (!currentDraft.current) return;
      if (currentDraft.current !== draft && isChanged(saved, currentDraft.current)) return notify(t.contacts.savedInPart);
      isSaved.current = true;
      go("contacts", "id", key);
    } catch (error) {
      const wrongField = readFieldError(describe(error), draft);
      if (!currentDraft.current) return notify(wrongField?.message ?? describe(error));
      if (!wrongField) throw error;
      setInvalid(wrongField);
    }
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(save);
  };
  const field = (/** @type {string} */ part, /** @type {any} */ options = { maxlength: 256 }) =>
    html`<${Field} part=${part} values=${draft} set=${set} invalid=${invalid} ...${options} />`;
  // Phones show the parts, so a person who corrects the name needs to see them.
  const showsParts = Boolean(contact?.name_parts) && draft.name !== contact?.name;
  const back = contact ? link("contacts", "id", contact.id) : link("contacts");
  const [day, otherDay] = readBirthday(draft.birthday);
  const understood = day === undefined || otherDay || !draft.birthday.trim() ? "" : formatBirthday(day) || t.fields.noBirthday;
  return html`<form class="contact-form" onSubmit=${submit} ...${formAttributes}>
    <h2>${contact?.name ?? t.contacts.add}</h2>
    ${field("name", { required: true, pattern: ".*\\S.*", maxlength: 256, autofocus: !invalid })}
    <details open=${showsParts}>
      <summary>${t.fields.name_parts}</summary>
      ${showsParts && html`<p class="muted">${t.fields.namePartsHelp}</p>`}
      <div class="columns">${NAME_PARTS.map((name) => field(name))}</div>
    </details>
    <div class="columns">${LINES.map((name) => field(name))}</div>
    ${LISTS.map((list) => html`<${Entries} ...${list} entries=${draft[list.list]} set=${set} invalid=${invalid} />`)}
    ${initial.address && field("address", { rows: 3, maxlength: 1_024 })}
    <${Groups} draft=${draft} set=${set} invalid=${invalid} />
    ${field("birthday", { placeholder: t.fields.birthdayHelp, title: t.fields.birthdayHelp, hint: understood })}
    ${field("note", { rows: 4, maxlength: 65_536 })}
    <div class="sticky stack">
      <${Failure} error=${error ?? (oldRefusal && describeRefusal(oldRefusal))} />
      <div class="actions">
        <button class="main" disabled=${isRunning}>${t.common.save}</button>
        <a class="button" href=${back}>${t.common.cancel}</a>
      </div>
    </div>
  </form>`;
}

/** Returns what the form saves. A birthday that the person has not touched stays as it is. @param {Draft} draft @param {Contact} [contact] */
function contentOf(draft, contact) {
  const days = draft.birthday === contact?.birthday ? [] : readBirthday(draft.birthday);
  return withNewGroup({ ...draft, birthday: days.length === 1 ? days[0] : draft.birthday });
}

/** @param {Contact | undefined} contact @param {Draft} draft */
function isChanged(contact, draft) {
  return Object.keys(patchOf(contact, contentOf(draft, contact))).length > 0;
}

/** The form checks this itself, because there may be no network. @param {string} text @returns {FieldError | undefined} */
function checkBirthday(text) {
  const days = readBirthday(text);
  if (days.length === 1) return undefined;
  const [one, other] = days.map((day) => `${day} (${formatBirthday(day)})`);
  return { name: "birthday", message: one ? t.problems.twoDates(one, other) : t.fields.birthdayWrong };
}
