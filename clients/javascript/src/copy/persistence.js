// Asks the browser to keep a copy. Otherwise Safari deletes it after seven days without a visit.

/** @import { SyncedStore } from "./synced_store.js" */

/**
 * Asks as soon as the store has work that only this device has, and puts the answer into its state.
 * Firefox shows the question to the person, so somebody who only reads is not asked.
 * @param {SyncedStore} store
 */
export function persistUnsentWork(store) {
  const check = async () => {
    const { waiting, refused, setAside, waitingFiles, failedFiles } = store.state;
    if (waiting + refused + setAside + waitingFiles + failedFiles === 0) return;
    store.removeEventListener("state", check);
    const isPersistent = await globalThis.navigator?.storage?.persist?.().catch(() => false);
    // A page without HTTPS cannot ask. Outside a browser, there is nobody to ask.
    if (isPersistent !== undefined || globalThis.isSecureContext === false)
      store.setState({ isPersistent: Boolean(isPersistent) });
  };
  store.addEventListener("state", check);
  check();
}
