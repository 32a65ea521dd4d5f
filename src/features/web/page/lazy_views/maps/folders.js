// Finds the folders under a prefix: the longer prefixes, up to the next slash. It skips the keys inside each folder.
import { read } from "../../data.js";
import { useEffect, useState } from "../../vendor/hooks.js";
import { requestPage } from "./sorted_records.js";

/** `next` is the query for the rest, or null at the end. @typedef {{ items: string[], next: object | null }} FolderPage */

/** A page of folders ends at the first of these limits. */
const MAX_REQUESTS = 30;
const MAX_RECORDS = 2_000;
/** The records of the first request after a folder, and the maximum of any request. */
const MIN_LIMIT = 10;
const MAX_LIMIT = 1_000;
/** It sorts after every other character. */
const LAST_CHARACTER = "\u{10ffff}";

/** Returns "" for a key that is directly under the prefix. @param {string} prefix @param {string} key */
function folderOf(prefix, key) {
  return key.slice(0, key.indexOf("/", prefix.length) + 1);
}

/** @param {string} prefix @param {{ key: string }[]} records */
function foldersOf(prefix, records) {
  return [...new Set(records.map(({ key }) => folderOf(prefix, key)))].filter(Boolean);
}

/** @param {string} prefix @param {object} start @param {AbortSignal} signal @returns {Promise<FolderPage>} */
async function scan(prefix, start, signal) {
  const items = [];
  /** @type {object | null} */
  let next = start;
  let limit = MIN_LIMIT;
  let records = 0;
  for (let requests = 0; next && requests < MAX_REQUESTS && records < MAX_RECORDS; requests++) {
    const page = await requestPage({ prefix, limit, ...next }, signal);
    records += page.items.length;
    items.push(...foldersOf(prefix, page.items));
    const last = page.items.at(-1)?.key ?? "";
    const folder = folderOf(prefix, last);
    const after = folder + LAST_CHARACTER;
    // If a key itself has that character after the slash, a skip would go backwards.
    const canSkip = folder && !last.startsWith(after);
    next = page.next ? (canSkip ? { after } : { cursor: page.next }) : null;
    // A folder can be between any two keys that are in no folder. So these must be read, in growing pages.
    limit = canSkip ? MIN_LIMIT : Math.min(MAX_LIMIT, limit * 10);
  }
  return { items, next };
}

/** Returns the folders so far. `more` reads the next page, if there is one. @param {string} prefix */
export function useFolders(prefix) {
  const [state, setState] = useState(/** @type {{ prefix?: string, folders: string[], more?: () => void }} */ ({ folders: [] }));
  useEffect(() => {
    const closing = new AbortController();
    /** @param {string[]} known @param {object} start */
    const load = async (known, start) => {
      const fromNode = () => scan(prefix, start, closing.signal);
      /** @type {FolderPage} */
      const { items, next } = await read("maps", fromNode, async (copy) => {
        const records = (await copy.list("maps", prefix)).map(({ value }) => value);
        return { items: foldersOf(prefix, records), next: null };
        // The table shows the error, and the button tries again.
      }).catch(() => ({ items: [], next: start }));
      const folders = [...known, ...items];
      if (!closing.signal.aborted) setState({ prefix, folders, more: next ? () => load(folders, next) : undefined });
    };
    load([], {});
    return () => closing.abort();
  }, [prefix]);
  return state.prefix === prefix ? state : { folders: [], more: undefined };
}
