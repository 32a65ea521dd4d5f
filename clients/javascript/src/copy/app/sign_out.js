// Makes a sign-out hold in all tabs.
//
// `StoredCopy.clear` leaves a new random mark in the database. A message to the other tabs could
// come after their next download, so each of their transactions checks that mark.

import { GrapevineError } from "../../error.js";

/** @import { Database } from "../database.js" */

export function signedOutError() {
  const message = "no user is signed in: give the client an access token";
  return new GrapevineError(message, { kind: "signed-out" });
}

export function clearedError() {
  const message =
    "the browser has cleared the local copy, with its unsent edits: give the client an access token";
  return new GrapevineError(message, { kind: "storage-cleared" });
}

/** @param {Database} database @returns {Promise<string>} */
export async function readMark(database) {
  return (await database.read(["meta"], ({ meta }) => meta.get("cleared"))) ?? "";
}

/**
 * After the next sign-out, all writes through this connection fail. Call it after a store has set
 * its own callbacks.
 * @param {Database} database
 * @param {string} mark
 * @param {() => void} onSignOut May be called more than once.
 */
export function guardUntilSignOut(database, mark, onSignOut) {
  const write = database.write.bind(database);
  const { onMessage, onClose } = database;
  database.write = (names, run, durability) =>
    write(
      [...new Set([...names, "meta"])],
      async (tables) => {
        // The read runs beside those of `run`, so an edit takes no longer.
        const current = tables.meta.get("cleared").catch(() => mark);
        const result = await run(tables);
        if (((await current) ?? "") === mark) return result;
        onSignOut();
        throw signedOutError();
      },
      durability,
    );
  database.onMessage = (message) => {
    if (!message)
      readMark(database).then(
        (current) => current === mark || onSignOut(),
        () => {},
      );
    onMessage?.(message);
  };
  database.onClose = () => {
    onClose?.();
    onSignOut();
  };
}
