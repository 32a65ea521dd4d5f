// Searches the contacts of the copy as a node does. The rules are those of `search/` and `phone/digits.rs` in the contacts' model.
import { language } from "./texts.js";

/** @import { Contact } from "../../../../clients/javascript/src/client.js" */

const sorter = new Intl.Collator(language);

/** A search can begin at this many later runs of digits in a number, if this many digits follow. */
const [MAX_STARTS, MIN_TAIL_DIGITS] = [4, 6];
/** The assigned country codes of ITU-T E.164. */
const COUNTRY_CODE = /^([17]|2[07]|3[0-469]|4[013-9]|5[1-8]|6[0-6]|8[1246]|9[0-58]|\d{0,3})/;
/** The default group of an import is not searched, because a few digits would find all its contacts. */
const IMPORT_GROUP = /^Imported \d{4}-\d\d-\d\d \([\da-f]+\)$/;
/** Scripts without spaces between words: a match can begin at any character. */
const WITHOUT_SPACES = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]/u;
/** @type {Record<string, string>} */
const LETTERS = { đ: "d", ð: "d", ɖ: "d", ø: "o", ł: "l", ß: "ss", æ: "ae", œ: "oe", þ: "th", ħ: "h", ı: "i", ŧ: "t", ς: "σ" };

/** For each list of contacts: the contacts by name, with their terms. @type {WeakMap<Contact[], { contact: Contact, text: string }[]>} */
const indexes = new WeakMap();

/** Returns the contacts that match, by name. @param {Contact[]} contacts @param {{ q: string, group: string }} query */
export function searchContacts(contacts, { q, group }) {
  const readings = readQuery(q).map((terms) => terms.map((term) => (WITHOUT_SPACES.test(term) ? term : ` ${term}`)));
  const found = indexOf(contacts).filter(({ contact, text }) => {
    const isFound = readings.some((terms) => terms.every((term) => text.includes(term)));
    return isFound && (!group || contact.groups.includes(group));
  });
  return found.map(({ contact }) => contact);
}

/** Returns the two readings of a query: `020 79` is the beginning of one number, or two words. @param {string} q */
function readQuery(q) {
  const tokens = fold(q).split(" ");
  const parts = tokens.map((token) => {
    if (termsOf(token).length === 0) return "";
    // The zero of `+44 (0)20` is only dialled inside the country.
    return /^[\d+()./-]+$/.test(token) ? token.replaceAll("(0)", "").replace(/\D/g, "") : ` ${token} `;
  });
  const [joined, apart] = [termsOf(parts.join("")), tokens.flatMap(termsOf)];
  return joined.length > 0 ? [joined, apart] : [apart];
}

/** @param {Contact[]} contacts */
function indexOf(contacts) {
  const byName = () => contacts.toSorted((one, other) => sorter.compare(one.name, other.name));
  const index = indexes.get(contacts) ?? byName().map((contact) => ({ contact, text: searchedText(contact) }));
  indexes.set(contacts, index);
  return index;
}

/** Returns the terms of a contact, each after a space. @param {Contact} contact */
function searchedText(contact) {
  const { name, name_parts, nickname, organization, department, title, address, addresses, groups, emails, phones } = contact;
  const texts = [
    ...[name, ...Object.values(name_parts ?? {}), nickname, organization, department, title, address],
    ...addresses.flatMap(({ locality, region, country }) => [locality, region, country]),
    ...groups.filter((group) => !IMPORT_GROUP.test(group)),
    ...emails.map(({ address }) => address),
    ...phones.flatMap(({ number, e164 }) => [number, e164 ?? ""]).flatMap(readPhone),
  ];
  return ` ${termsOf(fold(texts.join(" "))).join(" ")}`;
}

/** Returns all digits of a number, those after its country code, and those of its local forms. @param {string} number */
function readPhone(number) {
  const text = fold(number);
  const hasPlus = text.startsWith("+");
  const runs = (hasPlus ? text.replace("(0)", " ") : text).match(/\d+/g) ?? [];
  const digits = runs.join("");
  const international = hasPlus ? digits : (/^00(.*)/.exec(digits)?.[1] ?? "");
  const tails = runs.slice(1, 1 + MAX_STARTS).map((_, index) => runs.slice(index + 1).join(""));
  return [digits, international.replace(COUNTRY_CODE, ""), ...tails.filter((tail) => tail.length >= MIN_TAIL_DIGITS)];
}

/** Splits a folded text into words. A number loses its leading zeros, which depend on where it is dialled. @param {string} text */
function termsOf(text) {
  return (text.match(/[\p{L}\p{N}]+/gu) ?? []).map((word) => word.replace(/^0+(?=\d+$)/, ""));
}

/** Removes accents, case and invisible characters, and writes Arabic, Persian and Devanagari digits in ASCII. @param {string} text */
export function fold(text) {
  return text
    .normalize("NFKD")
    .replace(/[\p{M}\u00ad\u200b-\u200f\u2060\ufeff]/gu, "")
    .toLowerCase()
    .replace(/\P{ASCII}/gu, (letter) => LETTERS[letter] ?? letter)
    .replace(/[٠-٩۰-۹]/g, (digit) => String(digit.charCodeAt(0) % 16))
    .replace(/[०-९]/g, (digit) => String(digit.charCodeAt(0) - 0x966))
    .replace(/[\s\p{Cc}]+/gu, " ")
    .trim();
}
