/**
 * The hook for a Yjs document. It has its own entry, so that the other hooks need no Yjs.
 *
 * @module
 */
"use client";

import { useState, useSyncExternalStore } from "react";
import * as Y from "yjs";
import { useCopy } from "./react.js";
import { useLastingEffect } from "./react_effect.js";
import { YjsProvider } from "./yjs.js";

/**
 * @typedef {object} YjsStatus
 * @property {Y.Doc} [doc] It is undefined until the document is loaded.
 * @property {YjsProvider["state"]} state
 * @property {string} [error] Why this device or a node has not stored the document.
 * @property {() => Promise<void>} retry Sends a refused document again.
 */

/** @type {YjsStatus} */
const LOADING = { state: "saved", retry: async () => {} };

/**
 * Opens the document under a prefix. Another prefix or another user gets a new one.
 * @param {string} prefix It ends with a slash.
 * @returns {YjsStatus}
 */
export function useYDoc(prefix) {
  const copy = useCopy();
  const getDatabase = () => copy.session.database;
  const database = useSyncExternalStore(copy.status.subscribe, getDatabase, getDatabase);
  const [current, setCurrent] = useState({ copy, prefix, database, status: LOADING });
  useLastingEffect(() => {
    const doc = new Y.Doc();
    const provider = new YjsProvider(copy, prefix, doc);
    const retry = () => provider.retry();
    let status = LOADING;
    const update = () => {
      const { state, refusal } = provider;
      const error = provider.error ? Object(provider.error).message : refusal?.reason;
      if (doc.isDestroyed || (status.doc && status.state === state && status.error === error))
        return;
      status = { doc, state, error, retry };
      setCurrent({ copy, prefix, database, status });
    };
    provider.whenLoaded.then(() => {
      provider.addEventListener("state", update);
      update();
    });
    return () => doc.destroy();
  }, [copy, prefix, database]);
  const isCurrent =
    current.copy === copy && current.prefix === prefix && current.database === database;
  return isCurrent && !current.status.doc?.isDestroyed ? current.status : LOADING;
}
