import { safeUrl } from "../../../../../clients/javascript/src/util.js";

/** Saves what comes from a node as a file. @param {Blob} blob @param {string} name */
export async function saveFile(blob, name) {
  const link = document.createElement("a");
  // Without its type, an SVG keeps its exact bytes.
  link.href = await safeUrl(blob.slice());
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
