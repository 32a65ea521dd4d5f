// Runs transactions on the application's SQLite driver, one at a time.

import { GrapevineError } from "../../error.js";
import { setBounded, sleep } from "../../util.js";

/** @import { SqliteDriver, SqliteStatement, SqliteValue } from "./interface.js" */

/**
 * Queues a statement. After one has failed, the later ones fail too, and so does the transaction.
 * @typedef {(sql: string, ...values: SqliteValue[]) => Promise<any[]>} Execute
 */

/** A transaction waits this long for the lock of another process. */
const LOCK_TIMEOUT_MS = 30_000;
const MAX_LOCK_PAUSE_MS = 10;
/** A synchronous driver never waits, so timers and sockets get a turn after this time. */
const MAX_BLOCKING_MS = 50;

/**
 * Drivers that may share one native connection must share this.
 * @typedef {object} Turns
 * @property {Promise<unknown>} queue
 * @property {SqliteConnection} [configuredBy] The last one that has set the durability.
 */

/**
 * Lets other work run. A paused application on Android runs no timers, not even one of 0 ms, but
 * its `setImmediate` needs none.
 */
const yieldTurn = () => new Promise((resolve) => (globalThis.setImmediate ?? setTimeout)(resolve));

export class SqliteConnection {
  #driver;
  #turns;
  /** @type {Map<string, SqliteStatement>} */
  #statements = new Map();
  /** @type {string | undefined} */
  #durability;
  #pausedAt = 0;

  /** @param {SqliteDriver} driver @param {Turns} turns */
  constructor(driver, turns) {
    this.#turns = turns;
    this.#driver = driver;
  }

  /**
   * @template T
   * @param {"read" | "strict" | "relaxed"} mode
   * @param {(execute: Execute) => Promise<T>} run
   * @returns {Promise<T>}
   */
  transaction(mode, run) {
    const result = this.#turns.queue.then(() => this.#transaction(mode, run));
    this.#turns.queue = result.catch(() => {});
    return result;
  }

  /** Empties the write-ahead log, which has deleted rows too, unless another process uses it. */
  truncateLog() {
    const truncate = () => this.#execute("all", "PRAGMA wal_checkpoint(TRUNCATE)");
    this.#turns.queue = this.#turns.queue.then(truncate).catch(() => {});
    return this.#turns.queue;
  }

  /** @template T @param {string} mode @param {(execute: Execute) => Promise<T>} run */
  async #transaction(mode, run) {
    if (performance.now() - this.#pausedAt > MAX_BLOCKING_MS) {
      await yieldTurn();
      this.#pausedAt = performance.now();
    }
    const isConfigured = mode === this.#durability && this.#turns.configuredBy === this;
    if (mode !== "read" && !isConfigured) await this.#configure(mode);
    /** @type {Promise<any>} */
    let last = Promise.resolve();
    let isActive = true;
    /** @type {Execute} */
    const execute = (sql, ...values) => {
      if (!isActive) throw new Error("the transaction has ended");
      last = last.then(() => this.#execute(sql.startsWith("SELECT") ? "all" : "run", sql, values));
      last.catch(() => {});
      return last;
    };
    await execute(mode === "read" ? "BEGIN" : "BEGIN IMMEDIATE");
    try {
      const result = await run(execute);
      execute("COMMIT");
      isActive = false;
      await last;
      return result;
    } catch (error) {
      isActive = false;
      await last.catch(() => {});
      // After some errors, SQLite has rolled back by itself.
      await this.#execute("run", "ROLLBACK").catch(() => {});
      throw error;
    }
  }

  /** @param {string} durability */
  async #configure(durability) {
    if (!this.#durability) {
      // SQLite's own wait for a lock would block the whole program.
      await this.#execute("all", "PRAGMA busy_timeout = 0");
      await this.#execute("all", "PRAGMA journal_mode = WAL");
      await this.#execute("run", "PRAGMA fullfsync = ON");
      // Otherwise the records of a former user or team stay readable in free pages.
      await this.#execute("all", "PRAGMA secure_delete = ON");
    }
    const level = durability === "strict" ? "FULL" : "NORMAL";
    await this.#execute("run", `PRAGMA synchronous = ${level}`);
    this.#durability = durability;
    this.#turns.configuredBy = this;
  }

  /** @param {"all" | "run"} method @param {string} sql @param {SqliteValue[]} values */
  async #execute(method, sql, values = []) {
    for (let deadline; ; await sleep(Math.random() * MAX_LOCK_PAUSE_MS)) {
      try {
        const statement = this.#statements.get(sql) ?? (await this.#driver.prepare(sql));
        // A pragma takes effect when it is prepared.
        if (!sql.startsWith("PRAGMA")) setBounded(this.#statements, sql, statement);
        return await statement[method](...values);
      } catch (cause) {
        // The drivers differ in their codes, but all pass on the message of SQLite.
        const { message } = /** @type {Error} */ (cause);
        if (/disk is full/.test(message))
          throw Object.assign(new Error(message, { cause }), { name: "QuotaExceededError" });
        if (/file is not a database/.test(message))
          throw new GrapevineError(
            "the file is no SQLite database, or its encryption key differs",
            {
              kind: "unreadable-copy",
              cause,
            },
          );
        deadline ??= performance.now() + LOCK_TIMEOUT_MS;
        if (!/database is locked/.test(message) || performance.now() > deadline) throw cause;
      }
    }
  }
}
