// Copies a text of the page to the clipboard.
import { t } from "../texts/views.js";
import { notify } from "../ui.js";

/** Without HTTPS, the page has no `navigator.clipboard`, and a browser can also forbid it. @param {Node | null} [node] */
export function copyText(node) {
  if (node) getSelection()?.selectAllChildren(node);
  notify(document.execCommand("copy") ? t.common.copied : t.common.copyByHand);
}
