// All that changes a copy: new edits, uploads and downloads.

export { rowWriter } from "../rows.js";
export { download } from "./download.js";
export { enqueue } from "./enqueue.js";
export { discardAll } from "./pending.js";
export { Uploader } from "./upload.js";
