/**
 * A client for Grapevine, an offline-first database in which every node accepts writes at any time.
 *
 * It runs in browsers and in Node 26 or later, and needs nothing else. React Native needs Expo,
 * and a call of `setPlatform`. Every node serves the client at `/client.js`.
 *
 * ```js
 * import { Grapevine } from "http://127.0.0.1:7801/client.js";
 * const grapevine = new Grapevine({ nodes: ["http://127.0.0.1:7801", "http://127.0.0.1:7802"] });
 * await grapevine.kv.put("greeting", "hello");
 * ```
 *
 * If a node fails, the client goes on with the next one. It repeats only what is safe to repeat.
 * `LocalCopy` keeps data on the device, for reads and edits without a network.
 *
 * @module
 */

export { Leadership } from "./cluster.js";
export * from "./copy/app/collection.js";
export { explain } from "./copy/app/explain.js";
export { LiveField } from "./copy/app/field.js";
export { attachmentsOf, parseAttachment } from "./copy/app/files/attachment.js";
export { LiveFile } from "./copy/app/files/live_file.js";
export { Form } from "./copy/app/form.js";
export { Live, LiveCounter } from "./copy/app/live.js";
export { LiveQuery } from "./copy/app/live_query.js";
export { LocalCopy } from "./copy/app/local_copy.js";
export { sendEdit } from "./copy/app/send_edit.js";
export { StoredCopy } from "./copy/app/stored_copy.js";
export { compareValues, matcher } from "./copy/app/where.js";
export { applyEdits } from "./copy/edits.js";
export { isSame } from "./copy/merge_patch.js";
export { valueAt } from "./copy/rows.js";
export { sqliteStorage } from "./copy/storage/sqlite.js";
export { GrapevineError } from "./error.js";
export { Grapevine } from "./grapevine.js";
export { setPlatform } from "./platform.js";
export { Subscription } from "./subscription.js";
export * from "./types.js";
export { throttle, uuid } from "./util.js";

/** @typedef {import("./copy/app/batch.js").Batch} Batch */
/** @typedef {import("./platform.js").Platform} Platform */
/** @template T @typedef {import("./copy/app/form.js").Changes<T>} Changes */
