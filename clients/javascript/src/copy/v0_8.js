// Fetches the guards again that 0.8.0 and earlier releases have stored in a copy.
//
// Their nodes showed the role that had hidden a concurrent revocation. Later nodes show `none`, but
// list no change for that. So such a guard becomes a deferred record, which a download requests by
// itself. Its key stays in `meta` until the row has the revocation, because the device may have
// been upgraded before its node. Each opening of the copy then defers it again.

import { path } from "../util.js";
import { withAccess } from "./members.js";
import { memberOf } from "./merge_patch.js";

/** @import { Conflict } from "../api.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { Database, Row, Tables } from "./database.js" */

const ROWS_PER_READ = 1_000;

/** Returns the members whose role may hide a revocation, which would be a conflict. @param {Row} [row] */
const doubtfulMembers = (row) =>
  memberOf(row?.value, "conflicts") ? withAccess(row?.value.fields?.members) : [];

/** @param {Tables} tables */
export async function convertFrom08({ entities, meta }) {
  const keys = [];
  for (let from = ""; ;) {
    const rows = await entities.list({ from: ["maps", from], to: ["maps", []] }, ROWS_PER_READ);
    keys.push(...rows.filter((row) => doubtfulMembers(row).length).map(({ key }) => key));
    if (rows.length < ROWS_PER_READ) break;
    from = `${rows[rows.length - 1].key}\0`;
  }
  if (keys.length) meta.put(keys, "oldGuards");
}

/** @param {Tables} tables */
export async function deferOldGuards({ meta }) {
  const guards = (await meta.get("oldGuards")) ?? [];
  const folders = ((await meta.get("folders")) ?? []).map(([prefix]) => prefix);
  // Without the share, a record of a followed folder would look deleted.
  const unshared = guards.filter((key) => !folders.some((folder) => key.startsWith(folder)));
  for (const scope of await meta.keys({ from: ["maps"], to: ["maps", []] })) {
    const progress = await meta.get(scope);
    // A node that is behind replaces no row without a new write.
    const state = progress?.state.name === "behind" ? progress.state.base : progress?.state;
    // The other states read all records anyway, or have no rows.
    if (!progress || (state?.name !== "reading" && state?.name !== "current")) continue;
    const [, prefix, rights] = scope;
    const inside = (rights === "folder" ? guards : unshared).filter((key) =>
      key.startsWith(prefix),
    );
    state.deferred = [...new Set([...state.deferred, ...inside])];
    meta.put(progress, scope);
  }
}

/**
 * Forgets the guards whose rows hide no revocation any more. Call it after a download.
 * @param {Grapevine} client
 * @param {Database} database
 * @param {AbortSignal} signal
 */
export async function confirmOldGuards(client, database, signal) {
  try {
    const guards = await database.read(["meta"], ({ meta }) => meta.get("oldGuards"));
    if (!guards) return;
    /** @type {Set<string>} */
    const confirmed = new Set();
    for (const key of guards) {
      const row = await database.read(["entities"], ({ entities }) => entities.get(["maps", key]));
      if (signal.aborted) return;
      if (!(await hidesRevocation(client, key, row))) confirmed.add(key);
    }
    await database.write(["meta"], async ({ meta }) => {
      const rest = ((await meta.get("oldGuards")) ?? []).filter((key) => !confirmed.has(key));
      if (rest.length) meta.put(rest, "oldGuards");
      else meta.delete("oldGuards");
    });
  } catch {
    // The synchronization itself has succeeded, and the next opening tries again.
  }
}

/** @param {Grapevine} client @param {string} key @param {Row} [row] */
async function hidesRevocation(client, key, row) {
  const names = doubtfulMembers(row).map(([name]) => name);
  if (names.length === 0) return false;
  /** @type {AsyncGenerator<Conflict>} */
  const conflicts = client.pages(path("maps", key, "conflicts"));
  try {
    for await (const { field, path, value } of conflicts) {
      const roles = path.length > 1 ? { [path[1]]: value } : value;
      if (field === "members" && names.some((name) => memberOf(roles, name) === "none"))
        return true;
    }
  } catch (error) {
    if (![403, 404].includes(Object(error).status)) throw error;
  }
  return false;
}
