// SQLite files for tests. `SQLITE_DRIVER` can name another driver, such as `libsql`.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const driver = await import(process.env.SQLITE_DRIVER ?? "node:sqlite");

/** @type {typeof import("node:sqlite").DatabaseSync} */
export const Database = driver.DatabaseSync ?? driver.default;

let directory = "";

/** Returns a path that is deleted when the process ends. */
export function temporaryPath() {
  if (!directory) {
    directory = mkdtempSync(join(tmpdir(), "grapevine-"));
    process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
  }
  return join(directory, crypto.randomUUID());
}
