// Searches the contacts of the copy as a node does.
import { language } from "./texts.js";

/** @import { Contact } from "../../../../clients/javascript/src/client.js" */

const sorter = new Intl.Collator(language);

/** For each list of contacts: the contacts by name, with their words. @type {WeakMap<Contact[], { contact: Contact, text: string }[]>} */
const indexes = new WeakMap();

/** Returns the contacts that match, by name. @param {Contact[]} contacts @param {{ q: string, group: string }} query */
export function searchContacts(contacts, { q, group }) {
  const words = plain(q).split(" ").filter(Boolean);
  const digits = /^[+\d\s()./-]+$/.test(q) && q.replace(/\D/g, "").replace(/^0+/, "");
  const found = indexOf(contacts).filter(({ contact, text }) => {
    const hasWords = words.every((word) => text.includes(WITHOUT_SPACES.test(word) ? word : ` ${word}`));
    const isFound = hasWords || (digits && contact.phones.some(({ number }) => number.replace(/\D/g, "").includes(digits)));
    return isFound && (!group || contact.groups.includes(group));
  });
  return found.map(({ contact }) => contact);
}

/** @param {Contact[]} contacts */
function indexOf(contacts) {
  const byName = () => contacts.toSorted((one, other) => sorter.compare(one.name, other.name));
  const index = indexes.get(contacts) ?? byName().map((contact) => ({ contact, text: searched(contact) }));
  indexes.set(contacts, index);
  return index;
}

/** @param {Contact} contact */
function searched(contact) {
  const { name, nickname, organization, department, title, address, addresses, groups, emails, phones } = contact;
  const places = addresses.flatMap(({ locality, region, country }) => [locality, region, country]);
  const texts = [name, nickname, organization, department, title, address, ...places, ...groups];
  const digits = phones.map(({ number }) => number.replace(/\D/g, ""));
  return ` ${plain([...texts, ...emails.map(({ address }) => address), ...digits].join(" "))}`;
}

/** Scripts without spaces between words: a match can begin at any character. */
const WITHOUT_SPACES = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]/u;
/** @type {Record<string, string>} */
const LETTERS = { đ: "d", ð: "d", ø: "o", ł: "l", ß: "ss", æ: "ae", œ: "oe", þ: "th", ı: "i" };

/** Removes accents, case and punctuation, as the nodes do for a search. @param {string} text */
function plain(text) {
  const letters = text.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();
  return letters
    .replace(/[đðøłßæœþı]/g, (letter) => LETTERS[letter])
    .replace(/[^\p{L}\p{N}]+/gu, " ")
    .trim();
}
