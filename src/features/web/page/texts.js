// The texts in the language of the reader, and how that language writes times and sizes.

/** The languages by their own names. Each has its texts in `texts/`. */
export const LANGUAGES = { en: "English", vi: "Tiếng Việt" };
/** @typedef {keyof typeof LANGUAGES} Language */

const preferred = [localStorage.getItem("language"), ...navigator.languages].map((name) => name?.slice(0, 2));
/** The chosen language, or the first one of the browser that the page knows. */
export const language = /** @type {Language} */ (preferred.find((name) => name && name in LANGUAGES) ?? "en");
/** @type {{ default: typeof import("./texts/en.js").default }} */
const texts = await import(`./texts/${language}.js`);
/** The texts. */
export const t = texts.default;

/** @param {string} id */
export function chooseLanguage(id) {
  localStorage.setItem("language", id);
  location.reload();
}

const number = new Intl.NumberFormat(language);
const relative = new Intl.RelativeTimeFormat(language, { numeric: "auto" });
const moment = new Intl.DateTimeFormat(language, { dateStyle: "medium", timeStyle: "short" });
const UNITS = /** @type {const} */ ([
  ["day", 86_400],
  ["hour", 3_600],
  ["minute", 60],
]);

export const formatNumber = (/** @type {number | bigint} */ value) => number.format(value);
export const formatTime = (/** @type {string} */ time) => moment.format(new Date(time));

/** Writes a birthday, `1815-12-10` or `--12-10`, as a date. @param {string} birthday */
export function formatBirthday(birthday) {
  const hasYear = !birthday.startsWith("--");
  // 2000 has a February 29.
  const date = new Date(hasYear ? birthday : `2000${birthday.slice(1)}`);
  if (Number.isNaN(date.getTime())) return birthday;
  return date.toLocaleDateString(language, {
    day: "numeric",
    month: "long",
    year: hasYear ? "numeric" : undefined,
    timeZone: "UTC",
  });
}

/** Translates the label of a number or an address if it is a standard one. Apple writes `_$!<HomePage>!$_`. @param {string} label */
export function formatLabel(label) {
  const text = label.replace(/^_\$!<(.*)>!\$_$/, "$1");
  const known = new Map(Object.entries(t.labels));
  const words = text.toLowerCase().split(" ");
  return words.every((word) => known.has(word)) ? words.map((word) => known.get(word)).join(", ") : text;
}

/** Says how long ago a time was, or the time itself if that is long. @param {string} time */
export function formatAgo(time) {
  const seconds = (Date.parse(time) - Date.now()) / 1_000;
  if (Math.abs(seconds) > 30 * 86_400) return formatTime(time);
  const unit = UNITS.find(([, length]) => Math.abs(seconds) >= length);
  return unit ? relative.format(Math.round(seconds / unit[1]), unit[0]) : t.common.now;
}

/** @param {number} ms */
export function formatDuration(ms) {
  const [unit, length] = UNITS.find(([, length]) => ms >= length * 1_000) ?? ["second", 1];
  return new Intl.NumberFormat(language, { style: "unit", unit, unitDisplay: "long" }).format(Math.round(ms / 1_000 / length));
}

/** @param {number} bytes */
export function formatSize(bytes) {
  const power = Math.min(3, Math.floor(Math.log10(Math.max(bytes, 1)) / 3));
  const size = new Intl.NumberFormat(language, { maximumFractionDigits: power ? 1 : 0 }).format(bytes / 1_000 ** power);
  return `${size} ${["B", "kB", "MB", "GB"][power]}`;
}
