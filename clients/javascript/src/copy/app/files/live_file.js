// One file for a user interface: its state, and its content as a `Blob` and a URL.

import { safeUrl } from "../../../util.js";
import { Live } from "../live.js";

/** @import { Session } from "../session.js" */
/** @import { Attachment, FileStatus } from "../../../types.js" */

/** @type {FileStatus} */
const INITIAL = { state: "on_its_way", transferredBytes: 0 };

/**
 * Calls `set` with each new status. Returns the function that ends this.
 * @param {Session} session
 * @param {Attachment} attachment
 * @param {(status: FileStatus) => void} set
 */
function follow(session, attachment, set) {
  /** @type {{ blob: Blob, url: string } | undefined} */
  let content;
  let { database } = session;
  let isActive = true;
  let updates = Promise.resolve();
  const dropContent = () => {
    if (content) URL.revokeObjectURL(content.url);
    content = undefined;
  };
  const update = async () => {
    const files = await session.files.current();
    if (database !== session.database) dropContent();
    database = session.database;
    const { hasContent, ...status } = await files.status(attachment);
    if (!hasContent) dropContent();
    else if (!content && isActive) {
      const blob = await files.read(attachment);
      if (!blob) return enqueue();
      content = { blob, url: await safeUrl(blob) };
    }
    if (isActive && database === session.database) set({ ...status, ...content });
  };
  const enqueue = () => {
    updates = updates.then(async () => {
      const { ready } = session;
      if (!isActive) return;
      await update().catch((error) => {
        // A new token has closed the database.
        if (ready !== session.ready) return enqueue();
        dropContent();
        if (isActive) set({ ...INITIAL, state: "failed", error });
      });
    });
  };
  const release = session.files.use(attachment, enqueue);
  enqueue();
  return () => {
    isActive = false;
    release();
    updates.then(dropContent);
    set(INITIAL);
  };
}

/**
 * The copy fetches the file while it has a subscriber. The `url` of its status is valid as long.
 * @extends {Live<FileStatus>}
 */
export class LiveFile extends Live {
  /** @param {Session} session @param {Attachment | Error} source @internal */
  constructor(session, source) {
    /** @param {(status: FileStatus) => void} set */
    const start = (set) => {
      if (!(source instanceof Error)) return follow(session, source, set);
      set({ ...INITIAL, state: "failed", error: source });
      return () => {};
    };
    super(INITIAL, start, source instanceof Error ? undefined : session);
  }

  /**
   * Waits until the device has the file, also through a time without a network. Rejects if its
   * download has the state `failed`.
   * @param {{ signal?: AbortSignal }} [options]
   * @returns {Promise<Blob>}
   */
  async blob({ signal } = {}) {
    signal?.throwIfAborted();
    let unsubscribe = () => {};
    let onAbort = () => {};
    return new Promise((resolve, reject) => {
      onAbort = () => reject(signal?.reason);
      signal?.addEventListener("abort", onAbort);
      unsubscribe = this.subscribe(({ state, blob, error }) => {
        if (blob) resolve(blob);
        else if (state === "failed") reject(error);
      });
    }).finally(() => {
      signal?.removeEventListener("abort", onAbort);
      unsubscribe();
    });
  }

  /**
   * Like `blob`, but it returns a URL. Free it with `URL.revokeObjectURL`.
   * @param {{ signal?: AbortSignal }} [options]
   */
  async url(options) {
    return safeUrl(await this.blob(options));
  }
}
