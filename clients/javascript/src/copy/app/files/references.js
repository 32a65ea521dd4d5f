// Says whether a record of the copy still names a file.

import { formatJson } from "../../../util.js";
import { memberName, recordKey, UUID } from "./attachment.js";

/** @import { Attachment } from "../../../types.js" */
/** @import { SyncedStore } from "../../synced_store.js" */

export class References {
  #records;
  /** The UUIDs in all records. They are read once, until a record changes. @type {Promise<Set<string>> | undefined} */
  #names;

  /** @param {SyncedStore} records */
  constructor(records) {
    this.#records = records;
    records.addEventListener("rows", (event) => {
      if (/** @type {CustomEvent} */ (event).detail?.length !== 0) this.#names = undefined;
    });
  }

  /** @param {Attachment} attachment */
  async has(attachment) {
    const records = this.#records;
    const key = recordKey(attachment.file);
    // The record may only have left the filter.
    if (records.filter?.appliesTo({ collection: "maps", key })) return true;
    const name = memberName(attachment);
    if (formatJson(await records.read("maps", [key])).includes(name)) return true;
    // The file may have moved. Or its record has died with the same node, and is set aside.
    this.#names ??= Promise.all([records.list("maps"), records.pending()]).then(
      (sources) => new Set(formatJson(sources).match(new RegExp(UUID, "g"))),
      (error) => {
        this.#names = undefined;
        throw error;
      },
    );
    return (await this.#names).has(name);
  }
}
