// The numbers in the menus, which follow the data: contacts, groups and conflicts.
import { grapevine, LIST_WAIT_MS, read, signedOut } from "./data.js";
import { language, t } from "./texts.js";
import { html, onChange, useLatest } from "./ui.js";
import { useEffect } from "./vendor/hooks.js";

/** After counting, the page pauses for this many times as long, because counting a large book is work for the node. */
const PAUSE_FACTOR = 5;
const MAX_PAUSE_MS = 5_000;
/** A node stops counting conflicts above this number. */
const MAX_EXACT_CONFLICTS = 999;
const sorter = new Intl.Collator(language);

/**
 * Returns a hook with the newest result of `count`. All its users share one request. After an error, the last result stays.
 * @template T
 * @param {() => Promise<T>} count
 */
function liveCount(count) {
  /** @type {T | undefined} */
  let result;
  const events = new EventTarget();
  let [isCounting, isOutdated] = [false, false];
  const update = async () => {
    isOutdated = true;
    if (isCounting) return;
    isCounting = true;
    while (isOutdated && !signedOut) {
      isOutdated = false;
      const start = performance.now();
      result = await count().catch(() => result);
      events.dispatchEvent(new Event("change"));
      await new Promise((resolve) => setTimeout(resolve, Math.min(MAX_PAUSE_MS, (performance.now() - start) * PAUSE_FACTOR)));
    }
    isCounting = false;
  };
  return () => {
    useEffect(() => {
      update();
      return onChange(update);
    }, []);
    return useLatest(events, "change", () => result);
  };
}

/** The number of contacts and the groups, from a node or from the copy. A token for only some contacts gets none. */
export const useSummary = liveCount(async () => {
  const fromCopy = async (/** @type {import("../../../../clients/javascript/src/client.js").LocalCopy} */ copy) => {
    const contacts = await copy.list("contacts");
    const names = contacts.flatMap(({ value }) => value.groups);
    const groups = [...Map.groupBy(names, (name) => name)].map(([name, { length }]) => ({ name, contacts: length }));
    return { contacts: contacts.length, groups, more: !copy.state.complete.includes("contacts") };
  };
  const summary = await read("contacts", () => grapevine.contacts.summary(), fromCopy, LIST_WAIT_MS);
  summary.groups.sort((one, other) => sorter.compare(one.name, other.name));
  return summary;
});

/** @type {() => { contacts: number, maps: number } | undefined} */
export const useConflictCounts = liveCount(() => grapevine.request("GET", "/v1/conflicts/count"));

/** The number of conflicts, if there are any. @param {{ collection: "contacts" | "maps" }} properties */
export function ConflictCount({ collection }) {
  const count = useConflictCounts()?.[collection];
  if (!count) return null;
  const text = count > MAX_EXACT_CONFLICTS ? `${MAX_EXACT_CONFLICTS}+` : count;
  const label = `${t.conflicts.title}: ${text}`;
  return html`<b class="conflict-count" role="img" aria-label=${label} title=${label}>${text}</b>`;
}
