// Reads a birthday in the forms that the import reads (`csv/days.rs` in the contacts' model). A test compares the two.
import { fold } from "../../contact_search.js";

/** The beginnings of the names of each month, in the languages of the import. */
const MONTHS = [
  "jan ene gen sty янв oca",
  "feb fev lut фев sub",
  "mar maart мар",
  "apr avr abr kwi апр nis",
  "may mai mag mei maj мая",
  "jun juin giu cze июн haz",
  "jul juil lug lip июл tem",
  "aug aout ago sie авг agu",
  "sep set wrz сен eyl",
  "oct okt out ott paz окт eki",
  "nov lis ноя kas",
  "dec dez dic gru дек ara des",
].map((names) => names.split(" "));
/** Apple's programs write this year for a birthday without one. */
const NO_YEAR = "1604";
/** A year of two digits is read as Excel reads it: 00 to 29 are 2000 to 2029. */
const CENTURY_PIVOT = 30;

/** `1975-3-14` or `19750314`, or either with `--` for the year. A time can follow. */
const ISO_DATE = /^(?:(\d{4}|-)-(\d\d?)-(\d\d?)|(\d{4}|--)(\d\d)(\d\d?))(?:[Tt ]|$)/;
const THREE_NUMBERS = /^(\d{1,4})[/.-](\d{1,4})[/.-](\d{1,4})(?= |$)/;

/**
 * Returns the days that a text can mean, as `1975-03-14` or `--03-14`: none if it is no date, and two for `3/4/1975`.
 * An empty text means "", and so does `0/0/00`, the empty date of Outlook.
 * @param {string} given
 * @returns {string[]}
 */
export function readBirthday(given) {
  const text = given.trim();
  if (!text || /^0+$/.test(text.replace(/\D/g, ""))) return [""];
  const iso = ISO_DATE.exec(text)?.slice(1).filter(Boolean);
  if (iso) return dayOf(iso[0] === NO_YEAR || iso[0].startsWith("-") ? "-" : iso[0], iso[1], iso[2]);
  const [date, first, second, last] = THREE_NUMBERS.exec(text) ?? THREE_NUMBERS.exec(inDigits(text)) ?? [];
  if (!date) return [];
  if (first.length === 4) return dayOf(first, second, last);
  const year = last.length === 2 ? `${Number(last) < CENTURY_PIVOT ? 20 : 19}${last}` : last;
  // No country writes the month first and uses dots.
  const monthFirst = date.includes(".") ? [] : dayOf(year, first, second);
  return [...new Set([...dayOf(year, second, first), ...monthFirst])];
}

/** Rewrites a date that has words or spaces as `14.3.1975` or `1975.3.14`. @param {string} text */
function inDigits(text) {
  const numbers = text.match(/\d+/g) ?? [];
  const words = text.split(/[ ./-]/).map((word) => fold(word).replace(/\P{L}/gu, ""));
  const month = words.map((word) => 1 + MONTHS.findIndex((names) => names.some((name) => word.startsWith(name)))).find(Boolean);
  if (month) return numbers.length === 2 ? `${numbers[0]}.${month}.${numbers[1]}` : "";
  // The page itself writes `14 tháng 3, 1975` in Vietnamese.
  const isDayFirst = numbers[2]?.length === 4 && (text.includes(". ") || words.includes("thang"));
  return numbers.length === 3 && (numbers[0].length === 4 || isDayFirst) ? numbers.join(".") : "";
}

/** Returns the day in a list, which is empty if there is no such day. @param {string} year @param {string} month @param {string} day */
function dayOf(year, month, day) {
  const rest = `-${month.padStart(2, "0")}-${day.padStart(2, "0")}`;
  // February 29 needs a leap year.
  const date = (year === "-" ? "2000" : year) + rest;
  return new Date(date).toJSON()?.slice(0, 10) === date ? [year + rest] : [];
}
