// The parts that every view is made of.

import { sleep, throttle } from "../../../../clients/javascript/src/util.js";
import { changes, mayWrite, outbox, viewOf } from "./data.js";
import { attempt, describe } from "./errors.js";
import "./input.js";
import { formatAgo, formatTime, t } from "./texts.js";
import { useCallback, useEffect, useRef, useState } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { h } from "./vendor/preact.js";

export { describe };
export const html = htm.bind(h);

/** Changes that arrive within this time lead to one new reading. */
const SETTLE_MS = 50;
/** A view can stay open this long after the route has changed. */
const VIEW_CLOSE_MS = 500;
/** The display time of a notification, without and with a button. */
const [TOAST_MS, ACTION_TOAST_MS] = [7_000, 15_000];

const ICONS = {
  access: "M7 11V7a5 5 0 0 1 10 0v4M5 11h14v10H5z",
  all: "M3 13l4 4L17 7M13 16l1 1 8-9",
  back: "M15 18l-6-6 6-6",
  cake: "M4 21h16M5 21v-9h14v9M5 16c2 2 3-1 5 0s2 1 4 0 3 2 5 0M12 12V8M12 5v-1",
  camera: "M3 8h4l2-3h6l2 3h4v11H3zM12 16a3 3 0 1 0 0-6 3 3 0 0 0 0 6z",
  check: "M5 13l4 4L19 7",
  close: "M6 6l12 12M18 6L6 18",
  cluster:
    "M12 8V5M12 16v3M8 12H5M16 12h3M12 8a4 4 0 1 0 0 8 4 4 0 0 0 0-8zM12 5a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3zM12 22a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3zM3.5 13.5a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3zM20.5 13.5a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3z",
  conflict: "M12 4l9 16H3zM12 10v4M12 17h.01",
  contacts: "M12 12a4 4 0 1 0 0-8 4 4 0 0 0 0 8zM4 21c0-4 3.6-6 8-6s8 2 8 6",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  data: "M5 6c0 4 14 4 14 0S5 2 5 6zM5 6v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0",
  download: "M12 4v11M7 11l5 5 5-5M5 20h14",
  group: "M3 6h13l5 6-5 6H3z",
  mail: "M3 5h18v14H3zM3 7l9 6 9-6",
  menu: "M4 6h16M4 12h16M4 18h16",
  merge: "M6 20c0-5 6-5 6-10V4M18 20c0-5-6-5-6-10M8 8l4-4 4 4",
  minus: "M5 12h14",
  mobile: "M7 3h10v18H7zM11 18h2",
  note: "M4 6h16M4 12h16M4 18h10",
  offline: "M4 4l16 16M8.5 15.5a5 5 0 0 1 6 0M5 12a10 10 0 0 1 4-2.3M19 12a10 10 0 0 0-6-2.8M12 19h.01",
  people: "M9 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7zM2 20c0-7 14-7 14 0M16 4.5a3.5 3.5 0 0 1 0 6M18 15c2 .5 4 2 4 5",
  phone: "M5 4h4l2 5-2.5 1.5a11 11 0 0 0 5 5L15 13l5 2v4l-1 1A15 15 0 0 1 4 5z",
  place: "M12 21s7-6 7-11a7 7 0 1 0-14 0c0 5 7 11 7 11zM12 12a2 2 0 1 0 0-4 2 2 0 0 0 0 4z",
  plus: "M12 5v14M5 12h14",
  search: "M11 18a7 7 0 1 0 0-14 7 7 0 0 0 0 14zM20 20l-4-4",
  topics: "M4 5h16v11H10l-5 4v-4H4z",
  transfer: "M9 9V3h6v6M7 9h10v10l-2 2H9l-2-2zM12 6h.01",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5",
  upload: "M12 16V5M7 9l5-5 5 5M5 20h14",
  web: "M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18zM3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18",
};

/** @param {{ name: keyof typeof ICONS }} properties */
export function Icon({ name }) {
  return html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;
}

/** A button that shows only an icon. @param {any} properties */
export function IconButton({ icon, label, ...rest }) {
  return html`<button type="button" class="quiet square" aria-label=${label} title=${label} ...${rest}>
    <${Icon} name=${icon} />
  </button>`;
}

/** The button for something new. @param {{ view: string, label: string }} properties */
export function NewLink({ view, label }) {
  return (
    mayWrite &&
    html`<a class="button main square" data-new href=${link(view, "new")} aria-label=${label} title=${label}>
      <${Icon} name="plus" />
    </a>`
  );
}

/** What a list or a view shows when it has nothing. @param {any} properties */
export function Empty({ title, help, children }) {
  return html`<div class="empty">
    <strong>${title}</strong>
    <p>${help}</p>
    ${children}
  </div>`;
}

/** @param {{ at: string }} properties */
export function Ago({ at }) {
  return html`<time datetime=${at} title=${formatTime(at)}>${formatAgo(at)}</time>`;
}

/** The name of a collection, as the page has it. @param {string} collection */
export function nameOfCollection(collection) {
  return t.nav[/** @type {"contacts"} */ (viewOf(collection))] ?? collection;
}

/** @param {{ error: unknown }} properties */
export function Failure({ error }) {
  return error ? html`<p class="failure" role="alert">${describe(error)}</p>` : null;
}

/** Resolves when the view of the last deleted item has closed. @type {Promise<unknown> | undefined} */
let deletion;

/**
 * Deletes the open item, and goes to its list. `useData` delays its reloads meanwhile, because the view would read the item again.
 * @param {() => Promise<unknown>} remove
 * @param {string} [view] The view of the list. Omit it if the route has already changed.
 */
export function deleteOpenItem(remove, view) {
  const result = remove().then(() => view && go(view));
  deletion = result.then(() => sleep(VIEW_CLOSE_MS)).catch(() => {});
  return result;
}

/**
 * Loads data, and loads it again when `inputs` or the stored data change. Keeps the old data until the new is there.
 * @template T
 * @param {() => Promise<T>} load
 * @param {unknown[]} inputs
 * @param {{ everyMs?: number, isLive?: boolean }} [options]
 * @returns {{ data?: T, error?: unknown, isLoaded: boolean, reload: () => void }}
 */
export function useData(load, inputs, { everyMs, isLive = true } = {}) {
  const [state, setState] = useState(/** @type {{ data?: T, error?: unknown, isLoaded: boolean }} */ ({ isLoaded: false }));
  const lastRequestId = useRef(0);
  const displayedId = useRef(0);
  const reload = useCallback(() => {
    const requestId = ++lastRequestId.current;
    // Data can change faster than a node responds, so a view cannot wait for the last request.
    const isLatest = () => {
      displayedId.current = Math.max(displayedId.current, requestId);
      return requestId === displayedId.current;
    };
    load().then(
      (data) => isLatest() && setState({ data, isLoaded: true }),
      (error) => isLatest() && setState((old) => ({ ...old, error, isLoaded: true })),
    );
  }, inputs);
  useEffect(() => {
    reload();
    let isOpen = true;
    const reloadIfOpen = async () => {
      await deletion;
      if (isOpen) reload();
    };
    const stop = isLive ? onChange(reloadIfOpen) : () => {};
    const timer = everyMs ? setInterval(() => document.hidden || reload(), everyMs) : 0;
    return () => {
      isOpen = false;
      displayedId.current = ++lastRequestId.current;
      clearInterval(timer);
      stop();
    };
  }, [reload]);
  return { ...state, reload };
}

/** Calls `act` soon after data has changed, here or on a node. Returns a function that ends this. @param {() => void} act */
export function onChange(act) {
  let isSubscribed = true;
  const settle = throttle(() => isSubscribed && act(), SETTLE_MS);
  changes.addEventListener("change", settle);
  return () => {
    isSubscribed = false;
    changes.removeEventListener("change", settle);
  };
}

/**
 * Returns what `read` returns, and draws again after each event of `target`.
 * @template T @param {EventTarget | undefined} target @param {string} event @param {() => T} read @returns {T}
 */
export function useLatest(target, event, read) {
  const [value, setValue] = useState(read);
  useEffect(() => {
    const update = () => setValue(read);
    target?.addEventListener(event, update);
    // An event may have come after the first drawing, before there was a listener.
    update();
    return () => target?.removeEventListener(event, update);
  }, []);
  return value;
}

/** The state of the copy or of its outbox, always the current one. */
export const useCopyState = () => useLatest(changes, "state", () => outbox?.state);

/** Runs an action of the person. `run` ignores a call while its action runs, and never rejects. */
export function useAction() {
  const [state, setState] = useState(/** @type {{ isRunning: boolean, error?: unknown }} */ ({ isRunning: false }));
  // The state changes only with the next rendering, and a second call can come before that.
  const isBusy = useRef(false);
  const run = async (/** @type {() => Promise<unknown>} */ act) => {
    if (isBusy.current) return;
    isBusy.current = true;
    setState({ isRunning: true });
    try {
      await attempt(act);
      setState({ isRunning: false });
    } catch (error) {
      setState({ isRunning: false, error });
    } finally {
      isBusy.current = false;
    }
  };
  return { run, ...state };
}

/** The path after `#`, in parts, without its query. */
export function useRoute() {
  const hash = useLatest(globalThis, "hashchange", () => location.hash);
  return hash
    .replace(/^#\/?|\?.*/g, "")
    .split("/")
    .map(decode);
}

/** @param {string} part */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** Returns the link to a route of this page. @param {string[]} parts */
export function link(...parts) {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}

/** @param {string[]} parts */
export function go(...parts) {
  location.hash = link(...parts);
}

/** Questions and messages, which `Overlay` shows. */
const overlay = new EventTarget();

/** Shows a notification for some seconds. @param {string} text @param {{ label: string, act: () => void }} [action] */
export function notify(text, action) {
  overlay.dispatchEvent(new CustomEvent("notify", { detail: { text, action } }));
}

/**
 * Asks the person before something is done.
 * @param {string} question
 * @param {{ help?: string, yes: string, no?: string }} options With `no`, that button has the focus.
 * @returns {Promise<boolean>}
 */
export function ask(question, { help, yes, no }) {
  return new Promise((resolve) =>
    overlay.dispatchEvent(new CustomEvent("ask", { detail: { question, help, yes, no, resolve } })),
  );
}

/** Shows questions and messages above the page. */
export function Overlay() {
  const [confirmation, setConfirmation] = useState(/** @type {any} */ (undefined));
  const [toast, setToast] = useState(/** @type {any} */ (undefined));
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useEffect(() => {
    let timer = 0;
    overlay.addEventListener("ask", (event) => setConfirmation(/** @type {CustomEvent} */ (event).detail));
    overlay.addEventListener("notify", (event) => {
      const { detail } = /** @type {CustomEvent} */ (event);
      setToast(detail);
      clearTimeout(timer);
      timer = Number(setTimeout(() => setToast(undefined), detail.action ? ACTION_TOAST_MS : TOAST_MS));
    });
  }, []);
  useEffect(() => {
    if (!confirmation) return;
    dialog.current?.showModal();
    // A question that another one replaces is declined. Otherwise its action would never end.
    return () => confirmation.resolve(false);
  }, [confirmation]);
  const closeDialog = (/** @type {boolean} */ yes) => {
    // This returns the focus to the element that had it.
    dialog.current?.close();
    confirmation.resolve(yes);
    setConfirmation(undefined);
  };
  const act = () => {
    setToast(undefined);
    attempt(async () => toast.action.act()).catch((error) => notify(describe(error)));
  };
  return html`
    ${
      confirmation &&
      html`<dialog ref=${dialog} key=${confirmation} aria-labelledby="question" onCancel=${() => closeDialog(false)}>
        <h2 id="question">${confirmation.question}</h2>
        ${confirmation.help && html`<p>${confirmation.help}</p>`}
        <div class="actions">
          <button type="button" autofocus=${Boolean(confirmation.no)} onClick=${() => closeDialog(false)}>
            ${confirmation.no ?? t.common.cancel}
          </button>
          <button type="button" class="main" autofocus=${!confirmation.no} onClick=${() => closeDialog(true)}>${confirmation.yes}</button>
        </div>
      </dialog>`
    }
    <div class="told" role="status">
      ${
        toast &&
        html`<p>
          ${toast.text}
          ${toast.action && html`<button type="button" class="link" onClick=${act}>${toast.action.label}</button>`}
        </p>`
      }
    </div>
  `;
}
