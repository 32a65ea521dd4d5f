// The operations on contacts.
import { listConflicts } from "./collections.js";
import { GrapevineError, problemError } from "./error.js";
import { lines } from "./events.js";
import { idempotent, path } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Conflict, Contact, ContactChange, ContactsSummary, Duplicates } from "./types.js" */
/** @import { CardReport, ImportCounts, Page, Paging, Schemas } from "./types.js" */

/** The address book. */
export class Contacts {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /**
   * @param {Paging & { q?: string, group?: string, sort?: "name" | "family" | "given",
   *   locale?: string, fields?: string }} [query]
   * @returns {Promise<Page<Contact>>}
   */
  list(query) {
    return this.#client.request("GET", "/v1/contacts", { query });
  }
  /** Counts the contacts, and lists the groups. @returns {Promise<ContactsSummary>} */
  summary() {
    return this.#client.request("GET", "/v1/contacts/summary");
  }
  /** @param {string} from @param {string} to @returns {Promise<void>} */
  renameGroup(from, to) {
    const call = { json: { from, to }, timeoutMs: 600_000 };
    return this.#client.request("POST", "/v1/groups/rename", call);
  }
  /** @param {string} id @returns {Promise<Contact>} */
  get(id) {
    return this.#client.request("GET", path("contacts", id));
  }
  /** @param {Schemas["ContactBody"]} contact @returns {Promise<Contact>} */
  create(contact) {
    return this.#client.request("POST", "/v1/contacts", { json: contact, ...idempotent() });
  }
  /** @param {string} id @param {Schemas["ContactBody"]} contact @returns {Promise<Contact>} */
  put(id, contact) {
    return this.#client.request("PUT", path("contacts", id), { json: contact });
  }
  /**
   * Changes some fields. An array replaces the whole array.
   * @param {string} id
   * @param {Schemas["ContactPatch"]} patch
   * @returns {Promise<Contact>}
   */
  patch(id, patch) {
    return this.#client.request("PATCH", path("contacts", id), { json: patch });
  }
  /** @param {string} id @returns {Promise<void>} */
  delete(id) {
    return this.#client.request("DELETE", path("contacts", id));
  }
  /** @param {string} id @returns {Promise<Blob>} */
  async photo(id) {
    /** @type {Response} */
    const response = await this.#client.request("GET", path("contacts", id, "photo"));
    return response.blob();
  }
  /** @param {string} id @param {Blob} image @returns {Promise<void>} */
  setPhoto(id, image) {
    return this.#client.request("PUT", path("contacts", id, "photo"), {
      body: image,
      headers: { "Content-Type": image.type },
    });
  }
  /** @param {string} id @returns {Promise<void>} */
  deletePhoto(id) {
    return this.#client.request("DELETE", path("contacts", id, "photo"));
  }
  /**
   * The changes that the responding node remembers, the newest first.
   * @param {string} id
   * @param {Paging} [query]
   * @returns {Promise<Page<ContactChange>>}
   */
  history(id, query) {
    return this.#client.request("GET", path("contacts", id, "history"), { query });
  }
  /** Takes back the newest change. @param {string} id @returns {Promise<Contact>} */
  undo(id) {
    return this.#client.request("POST", path("contacts", id, "undo"));
  }
  /** Brings a deleted contact back. @param {string} id @returns {Promise<Contact>} */
  restore(id) {
    return this.#client.request("POST", path("contacts", id, "restore"), { repeatable: true });
  }
  /**
   * The conflicts of a contact, or of all.
   * @param {string} [id]
   * @param {Paging} [query]
   * @returns {Promise<Page<Conflict>>}
   */
  conflicts(id, query) {
    return listConflicts(this.#client, "contacts", id, query);
  }
  /**
   * Shows the value of a conflict, and settles the field.
   * @param {string} id
   * @param {string} conflict
   * @returns {Promise<Contact>}
   */
  choose(id, conflict) {
    return this.#client.request("POST", path("contacts", id, "conflicts", conflict, "choose"));
  }
  /**
   * Keeps the visible value, and settles the field.
   * @param {string} id
   * @param {string} conflict
   * @returns {Promise<Contact>}
   */
  dismiss(id, conflict) {
    return this.#client.request("POST", path("contacts", id, "conflicts", conflict, "dismiss"));
  }
  /**
   * Groups of contacts that may be the same person.
   * @param {Paging} [query]
   * @returns {Promise<Page<Duplicates>>}
   */
  duplicates(query) {
    return this.#client.request("GET", "/v1/contacts/duplicates", { query });
  }
  /**
   * Merges the contact `other` into the contact `id`.
   * @param {string} id
   * @param {string} other
   * @returns {Promise<Contact>}
   */
  merge(id, other) {
    return this.#client.request("POST", path("contacts", id, "merge", other), { repeatable: true });
  }
  /**
   * Returns the contact `id` as it would be after merging `others` into it. Changes nothing.
   * @param {string} id
   * @param {string[]} others
   * @returns {Promise<Contact>}
   */
  previewMerge(id, others) {
    const query = { with: others.join() };
    return this.#client.request("GET", path("contacts", id, "merge"), { query });
  }
  /**
   * Undoes a merge: restores `other`, and removes from the contact `id` what it got.
   * @param {string} id
   * @param {string} other
   * @returns {Promise<Contact>}
   */
  unmerge(id, other) {
    return this.#client.request("POST", path("contacts", id, "unmerge", other), {
      repeatable: true,
    });
  }
  /**
   * Imports a file of contacts. A node skips the cards that it has imported before, so a failed
   * import can be repeated. With `restore`, it takes back later edits and deletions of these cards.
   * `dryRun` gives the same report and writes nothing. `name` is for the list of imports.
   * New contacts go into `group`. By default, each import has its own group; "" means none.
   * @param {Blob | string} file
   * @param {{ type: "text/vcard" | "text/csv" | (string & {}), map?: string, delimiter?: string,
   *   name?: string, group?: string, dryRun?: boolean, restore?: boolean,
   *   onCard?: (card: CardReport) => void, signal?: AbortSignal }} options
   * @returns {Promise<ImportCounts>}
   */
  async import(
    file,
    { type, map, delimiter, name, group, dryRun, restore, onCard = () => {}, signal },
  ) {
    const headers = { "Content-Type": type, Accept: "application/x-ndjson" };
    const call = {
      body: file,
      headers,
      // An empty parameter is not sent, and the node trims the name.
      query: { map, delimiter, name, group: group === "" ? " " : group, restore, dry_run: dryRun },
      signal,
      timeoutMs: 3_600_000,
      repeatable: true,
    };
    const response = await this.#client.open("POST", "/v1/contacts/import", call);
    for await (const line of lines(response, signal)) {
      const report = line && JSON.parse(line);
      if (report?.problem && report.summary) throw problemError(response.url, report.problem);
      if (report?.summary) return report.summary;
      if (report) onCard(report);
    }
    throw new GrapevineError("the import stopped; send the file again", {
      kind: "unreachable",
      mayHaveHappened: true,
    });
  }
  /**
   * The imports that can be undone, the newest first.
   * @param {Paging} [query]
   * @returns {Promise<Page<Schemas["ImportInfo"]>>}
   */
  imports(query) {
    return this.#client.request("GET", "/v1/imports", { query });
  }
  /**
   * Moves the contacts that an import created to the trash. Those that somebody has changed since
   * stay, and are listed in `kept`.
   * @param {string} id
   * @returns {Promise<Schemas["ImportUndoReport"]>}
   */
  undoImport(id) {
    const call = { timeoutMs: 3_600_000 };
    return this.#client.request("POST", path("imports", id, "undo"), call);
  }
  /**
   * @param {{ format?: "vcard3" | "vcard4" | "csv", group?: string, q?: string,
   *   ids?: string }} [query] `ids` are separated by commas.
   * @returns {Promise<Response>}
   */
  export(query) {
    return this.#client.open("GET", "/v1/contacts/export", { query });
  }
}
