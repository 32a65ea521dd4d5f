// One file for a user interface: its state, and its content with a URL.

import { abortReason, hasBinaryBlobs, throwIfAborted } from "../../../platform.js";
import { concatBytes, passiveType, safeUrl, toBase64 } from "../../../util.js";
import { Live } from "../live.js";

/** @import { Session } from "../session.js" */
/** @import { Attachment, FileStatus } from "../../../types.js" */

/** @type {FileStatus} */
const INITIAL = { state: "on_its_way", transferredBytes: 0 };

/** @typedef {{ url: string, blob?: Blob, bytes?: Uint8Array }} Content */

/** @param {Uint8Array<ArrayBuffer>[]} parts @param {string} type @returns {Promise<Content>} */
async function contentOf(parts, type) {
  if (hasBinaryBlobs()) {
    const blob = new Blob(parts, { type });
    return { blob, url: await safeUrl(blob) };
  }
  const bytes = concatBytes(parts);
  return { bytes, url: `data:${passiveType(type)};base64,${toBase64(bytes)}` };
}

/**
 * Calls `set` with each new status. Returns the function that ends this.
 * @param {Session} session
 * @param {Attachment} attachment
 * @param {(status: FileStatus) => void} set
 */
function follow(session, attachment, set) {
  /** @type {Content | undefined} */
  let content;
  let { database } = session;
  let isActive = true;
  let updates = Promise.resolve();
  const dropContent = () => {
    if (content?.blob) URL.revokeObjectURL(content.url);
    content = undefined;
  };
  const update = async () => {
    const files = await session.files.current();
    if (database !== session.database) dropContent();
    database = session.database;
    const { hasContent, ...status } = await files.status(attachment);
    if (!hasContent) dropContent();
    else if (!content && isActive) {
      const parts = await files.read(attachment);
      if (!parts) return enqueue();
      content = await contentOf(parts, attachment.type);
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
   */
  async blob(options) {
    const { blob } = await this.#content(options);
    if (!blob) throw new TypeError("a Blob of React Native takes no bytes: use bytes() or url()");
    return blob;
  }

  /** Like `blob`. @param {{ signal?: AbortSignal }} [options] @returns {Promise<Uint8Array>} */
  async bytes(options) {
    const { blob, bytes = new Uint8Array() } = await this.#content(options);
    return blob ? new Uint8Array(await blob.arrayBuffer()) : bytes;
  }

  /**
   * Like `blob`, but it returns a URL. In a browser, free it with `URL.revokeObjectURL`.
   * @param {{ signal?: AbortSignal }} [options]
   */
  async url(options) {
    const { blob, url } = await this.#content(options);
    return blob ? safeUrl(blob) : url;
  }

  /** @param {{ signal?: AbortSignal }} [options] @returns {Promise<Content>} */
  async #content({ signal } = {}) {
    throwIfAborted(signal);
    let unsubscribe = () => {};
    let onAbort = () => {};
    return new Promise((resolve, reject) => {
      onAbort = () => reject(signal && abortReason(signal));
      signal?.addEventListener("abort", onAbort);
      unsubscribe = this.subscribe(({ state, url, blob, bytes, error }) => {
        if (url) resolve({ url, blob, bytes });
        else if (state === "failed") reject(error);
      });
    }).finally(() => {
      signal?.removeEventListener("abort", onAbort);
      unsubscribe();
    });
  }
}
