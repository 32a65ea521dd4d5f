// The loop of a download: it reads the state, asks a node, and stores the step. Several tabs may run
// it at once. `docs/design/local-copy.md` explains it.

import { throwIfAborted } from "../../platform.js";
import { indexRange, prefixRange } from "../database.js";
import { isSame } from "../merge_patch.js";
import {
  awaitedOf,
  firstProgress,
  isComplete,
  mayBeLost,
  omittedOf,
  positionOf,
  progressKey,
  readProgress,
} from "../progress.js";
import { continuePosition } from "./new_rights.js";
import { requestDeferred, requestPage } from "./page_request.js";
import { takeUndoneDeletions } from "./set_aside.js";
import { storePage } from "./store_page.js";
import { onGone, onPage } from "./transitions.js";

/** @import { ChangesPage } from "../../api.js" */
/** @import { GrapevineError } from "../../error.js" */
/** @import { CopyChange } from "../../types.js" */
/** @import { Database, Tables } from "../database.js" */
/** @import { Progress, State } from "../progress.js" */
/** @import { Scope } from "../scopes.js" */
/** @import { Next } from "./transitions.js" */

/**
 * @typedef {object} DownloadContext
 * @property {import("../../grapevine.js").Grapevine} client
 * @property {Database} database
 * @property {AbortSignal} signal
 * @property {(changes?: CopyChange[]) => Promise<void>} onChange
 * @property {() => Promise<void>} upload Sends all edits that wait.
 * @property {() => Promise<boolean>} repeat Sends the merged edits again. True if there are any.
 */
/** @typedef {{ next: Next, state?: State, changes?: CopyChange[] }} Outcome It has a state if rows were stored. */

/** A tab with another filter can make a download repeat this many requests. */
const MAX_OVERTAKEN_PAGES = 3;
const TABLES = ["entities", "meta", "edits", "counts", "setAside"];

/**
 * Gets the changes since the last time. Returns false if the scope is too large, or is denied.
 * @param {DownloadContext} context
 * @param {Scope} scope
 * @returns {Promise<boolean>}
 */
export async function download(context, scope) {
  return new Download(context, scope).run();
}

class Download {
  #context;
  #scope;
  /** The next page is requested while the last is stored. @type {{ since: string, page: Promise<ChangesPage> } | undefined} */
  #ahead;
  #hasRepeated = false;
  #overtakenPages = 0;
  /** As they were before the request. @type {import("../app/copy_filter.js").OtherFilter[] | undefined} */
  #otherFilters;

  /** @param {DownloadContext} context @param {Scope} scope */
  constructor(context, scope) {
    this.#context = context;
    this.#scope = scope;
  }

  async run() {
    const { database, signal, upload, onChange } = this.#context;
    const read = () => database.read(["meta"], (tables) => this.#readProgress(tables));
    let before = await read();
    if (before.state.name === "start" && !this.#scope.admits) {
      await continuePosition(database, this.#scope, (part) => download(this.#context, part));
      before = await read();
    }
    for (; ; before = await read()) {
      const page = await this.#request(before.state);
      throwIfAborted(signal);
      // The access token does not allow this collection, so there is nothing to copy.
      if (page === "forbidden") return true;
      if (page !== "gone" && (await this.#repeatsEdits(before.state, page))) continue;
      // Most pages are empty, and only move the position.
      const isIdle = before.state.name === "current" && page !== "gone" && !page.items.length;
      const { next, state, changes } = await database.write(
        TABLES,
        (tables) => this.#store(tables, before, page),
        isIdle && !page.access ? "relaxed" : "strict",
      );
      if (state && (changes?.length !== 0 || !isSame(summary(before.state), summary(state))))
        await onChange(changes);
      if (next === "done" || next === "stop") return next === "done";
      if (next === "upload") await upload();
      if (next === "deferred" && page !== "gone") {
        const extra = await requestDeferred(this.#context, this.#scope, page, omittedOf(state));
        if (!extra) return true;
        this.#ahead = { since: page.token, page: Promise.resolve(extra) };
      }
    }
  }

  /** @param {Tables} tables */
  async #readProgress({ meta }) {
    const scope = this.#scope;
    if (!this.#ahead) this.#otherFilters = await scope.filter?.readOthers(meta, scope);
    return (await readProgress(meta, scope)) ?? firstProgress(meta, scope);
  }

  /** @param {State} state @returns {Promise<ChangesPage | "gone" | "forbidden">} */
  async #request(state) {
    const ahead = this.#ahead?.since === positionOf(state) ? this.#ahead : undefined;
    this.#ahead = undefined;
    try {
      return await (ahead?.page ?? requestPage(this.#context, this.#scope, state));
    } catch (error) {
      const { kind } = /** @type {GrapevineError} */ (error);
      const hasPosition = positionOf(state) || awaitedOf(state);
      if (kind === "forbidden" || (kind === "gone" && hasPosition)) return kind;
      throw error;
    }
  }

  /** The writes that a node lacks may be edits of this copy. @param {State} state @param {ChangesPage} page */
  async #repeatsEdits(state, { awaited }) {
    const isKnown = state.name === "behind" && state.awaited === awaited;
    if (!awaited || isKnown || this.#hasRepeated) return false;
    this.#hasRepeated = true;
    return this.#context.repeat();
  }

  /** @param {Tables} tables @param {Progress} before @param {ChangesPage | "gone"} page @returns {Promise<Outcome>} */
  async #store(tables, before, page) {
    const { meta, edits } = tables;
    const scope = this.#scope;
    const [stored, [sent]] = await Promise.all([
      readProgress(meta, scope),
      edits.keys(indexRange("state", "sent"), 1),
    ]);
    // Another tab has sent edits, and has no results yet. If the page contains these edits, the
    // copy would apply them a second time.
    if (sent && page !== "gone" && page.items.length) return { next: "upload" };
    // Another tab has stored a newer page, or has cleared the copy.
    if (positionOf(stored?.state) !== positionOf(before.state)) return { next: "page" };
    if (page === "gone") return storeGone(tables, scope, before.state);
    if (scope.admits && !(await scope.admits(tables, page, before.state))) return { next: "stop" };
    const { state, rows, next } = onPage(before.state, page, await newRead(tables, scope, before));
    if (!rows) {
      meta.put({ ...before, state }, progressKey(scope));
      return { next };
    }
    const isOvertaken = await scope.filter?.isOvertaken(
      tables,
      scope,
      page.items,
      this.#otherFilters,
    );
    if (isOvertaken && this.#overtakenPages++ < MAX_OVERTAKEN_PAGES) return { next: "page" };
    if (next === "page") {
      this.#ahead = { since: page.token, page: requestPage(this.#context, scope, state) };
      this.#ahead.page.catch(() => {});
    }
    return storePage(tables, scope, before, page, { state, rows, next });
  }
}

/** The parts of a state that the copy shows. @param {State} state */
const summary = (state) => [state.name, awaitedOf(state), isComplete(state), omittedOf(state)];

/** Begins a new round, if the scope has no position of its own yet. @param {Tables} tables @param {Scope} scope @param {Progress} progress */
async function newRead({ entities, meta }, { collection, prefix }, { state }) {
  if ((state.name === "behind" ? state.base : state).name !== "start")
    return { round: 0, wasEmpty: false };
  const round = ((await meta.get("round")) ?? 0) + 1;
  meta.put(round, "round");
  return { round, wasEmpty: !(await entities.keys(prefixRange(collection, prefix), 1)).length };
}

/** @param {Tables} tables @param {Scope} scope @param {State} before @returns {Promise<Outcome>} */
async function storeGone(tables, scope, before) {
  const { state, next } = onGone(before);
  tables.meta.put({ state }, progressKey(scope));
  // The upload sends the retained counts again.
  tables.meta.put(1, "countCursor");
  // Some own deletions were followed by a new record. The full read must not take them for lost.
  if (!mayBeLost(before)) await takeUndoneDeletions(tables, scope);
  return { next };
}
