// Reads one map for its form.
import { applyEdits } from "../../../../../../clients/javascript/src/client.js";
import { ifFound, path, readJson } from "../../../../../../clients/javascript/src/util.js";
import { copy, grapevine, LIST_WAIT_MS, onlyKey, pendingChange, read } from "../../data.js";

/** @typedef {import("./columns.js").MapEntry} MapEntry */

/** Reads a map with its pending change. Rejects if it is unknown whether the map exists. @param {string} key */
export async function readRecord(key) {
  const startedAt = performance.now();
  const change = await pendingChange("maps", key);
  const fromNode = async () => applyEdits(await (onlyKey ? getEntry(key) : listEntry(key)), change?.edits ?? []);
  /** @type {MapEntry | undefined} */
  const map = await read("maps", fromNode, (copy) => copy.get("maps", key), LIST_WAIT_MS);
  return { map, change, startedAt, deleted: map ? undefined : await readDeleted(key) };
}

/** A copy keeps a map that somebody has deleted under its edit. @param {string} key @returns {Promise<MapEntry | undefined>} */
async function readDeleted(key) {
  const changes = await copy?.pending({ collection: "maps", key });
  return applyEdits(undefined, changes?.find(({ state }) => state === "set_aside")?.edits ?? []);
}

/** The list has more about a map than its fields, and the shortest key with this prefix is the first. @param {string} key */
async function listEntry(key) {
  const { items } = await grapevine.maps.list({ prefix: key, limit: 1 });
  return items.find((item) => item.key === key);
}

/** A token for one key may read no list. @param {string} key @returns {Promise<MapEntry | undefined>} */
async function getEntry(key) {
  /** @type {Response | undefined} */
  const response = await ifFound(grapevine.request("GET", path("maps", key), { isRaw: true }));
  if (!response) return undefined;
  const conflicts = await ifFound(grapevine.maps.conflicts(key));
  return {
    key,
    fields: readJson(await response.text()),
    conflicts: conflicts?.items.length ?? 0,
    updated_at: "",
    version: response.headers.get("Grapevine-Version") ?? "",
    expires_at: response.headers.get("Grapevine-Expires") ?? undefined,
  };
}
