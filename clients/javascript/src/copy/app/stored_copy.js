// The copy of one user as it lies on the disk. It needs no token and no node, so it serves the
// screens of an application on which nobody is signed in.

import { uuid } from "../../util.js";
import { FORMAT, openDatabase } from "../database.js";
import { readState } from "../state.js";
import { discardAll, saveDraft } from "../sync/pending.js";
import { findDatabase } from "./accounts.js";
import { FileStore } from "./files/file_store.js";

/** @import { CopyOptions, CopyStorage, Edit, Identity, ReadValue } from "../../types.js" */
/** @import { Database } from "../database.js" */

/** A copy that need not be open. Open copies in all tabs see its changes. */
export class StoredCopy {
  #storage;

  /** @param {string} id The `id` of a `LocalCopy`. @param {{ storage?: CopyStorage }} [options] */
  constructor(id, { storage } = {}) {
    this.id = id;
    this.#storage = storage;
  }

  /**
   * Returns the copy that the user of a token has on this device. Unlike `LocalCopy.open`, it stores
   * nothing about the token.
   * @param {string} token
   * @param {Pick<CopyOptions, "name" | "storage"> & { identity: Identity }} options
   */
  static async find(token, { name = "grapevine", storage, identity }) {
    const id = await findDatabase(name, token, identity, storage);
    return id === undefined ? undefined : new StoredCopy(id, { storage });
  }

  /** Counts the edits that no node has, as the `state` of a copy does. */
  async unsent() {
    const database = await openDatabase(this.id, this.#storage);
    const { waiting, refused, setAside } = await database
      .read(["edits", "setAside", "meta"], (tables) => readState(tables, [], []))
      .finally(() => database.close());
    return { waiting, refused, setAside };
  }

  /**
   * Sets the content of a form aside, until the user sends it with `retry` or discards it.
   * @param {Edit} edit
   * @param {ReadValue} [read] The entity as the person saw it.
   */
  saveDraft(edit, read) {
    return this.#change((database) =>
      database.write(["setAside", "meta"], (tables) => saveDraft(tables, edit, read)),
    );
  }

  /** Discards all pending changes. */
  discardEdits() {
    return this.#change((database) => database.write(["edits", "setAside"], discardAll));
  }

  /** Signs the user out in all tabs, and deletes their copied data. Unsent work stays. */
  clear() {
    return this.#change(async (database) => {
      await database.write(["entities", "meta", "counts"], async ({ entities, meta, counts }) => {
        entities.clear();
        // With another series of ids, later edits would conflict with those that wait.
        const lastEdit = await meta.get("lastEdit");
        meta.clear();
        if (lastEdit) meta.put(lastEdit, "lastEdit");
        meta.put(FORMAT, "format");
        meta.put(uuid(), "cleared");
        counts.clear();
      });
      // The other tabs must hide the data, even if the files cannot be removed.
      database.broadcast();
      await new FileStore(database).removeCached(() => true);
    });
  }

  /** Like `clear`, but it also deletes all unsent work. */
  async delete() {
    const database = await openDatabase(this.id, this.#storage);
    database.close();
    await database.delete();
  }

  /** @param {(database: Database) => Promise<unknown>} change */
  async #change(change) {
    const database = await openDatabase(this.id, this.#storage);
    try {
      await change(database);
      database.broadcast();
    } finally {
      database.close();
    }
  }
}
