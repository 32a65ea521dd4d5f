// Reads contacts: from a node, or from the copy.
import { searchContacts } from "../contact_search.js";
import { language } from "../texts.js";
import { copy, loadClient } from "./copy.js";
import { changes, grapevine } from "./node.js";
import { LIST_WAIT_MS, pendingChange, read, withRefused } from "./reads.js";
import { onlyKey } from "./rights.js";

/** @import { Contact, GrapevineError, LocalCopy, Page, PendingChange } from "../../../../../clients/javascript/src/client.js" */

/** The fields that a row of the list shows. */
const LISTED = "name,organization,title,phones,conflicts,groups,photo,updated_at,version";
const FIRST_ROWS = 100;
const MORE_ROWS = 1_000;

/**
 * Reads a page of contacts.
 * @param {{ q: string, group: string }} query
 * @param {string | null} cursor
 * @returns {Promise<Page<Contact>>}
 */
export function listContacts({ q, group }, cursor) {
  if (onlyKey)
    return readContact(onlyKey).then((found) => ({
      items: searchContacts(found ? [found.contact] : [], { q, group }),
      next: null,
    }));
  const limit = cursor ? MORE_ROWS : FIRST_ROWS;
  const fromNode = async () => {
    const page = await grapevine.contacts.list({ q, group, cursor, fields: LISTED, limit, ...(!q && { locale: language }) });
    return q || group ? page : withRefused("contacts", page, cursor);
  };
  return cursor ? fromNode() : read("contacts", fromNode, (copy) => searchCopy(copy, { q, group }), LIST_WAIT_MS);
}

/** The contacts of the copy, until they change. @type {Promise<Contact[]> | undefined} */
let everyone;
changes.addEventListener("change", () => {
  everyone = undefined;
});

/** @param {LocalCopy} copy @param {{ q: string, group: string }} query @returns {Promise<Page<Contact>>} */
async function searchCopy(copy, query) {
  everyone ??= copy.list("contacts").then((all) => all.map(({ value }) => value));
  return { items: searchContacts(await everyone, query), next: null };
}

/**
 * Reads a contact, with the edits that wait. Returns undefined if it does not exist.
 * @param {string} id
 * @returns {Promise<{ contact: Contact, change?: PendingChange } | undefined>}
 */
export async function readContact(id) {
  const change = await pendingChange("contacts", id);
  const fromNode = async () => {
    try {
      const contact = await grapevine.contacts.get(id);
      await copy?.keep("contacts", id, contact);
      return change ? (await loadClient()).applyEdits(contact, change.edits) : contact;
    } catch (error) {
      if (/** @type {GrapevineError} */ (error).status !== 404) throw error;
      return change && copy?.get("contacts", id);
    }
  };
  const contact = await read("contacts", fromNode, (copy) => copy.get("contacts", id));
  return contact && { contact, change };
}
