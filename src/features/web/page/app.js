// The frame of the page: the parts to choose from, the state of the connection, and the chosen part.
import { ConflictCount } from "./counts.js";
import { changes, copyError, DATA, EDIT_WAIT_MS, isUnreachable, keepsCopy, mayOpen, readStatus, signedOut } from "./data.js";
import { lazy } from "./lazy.js";
import { t } from "./texts.js";
import { describe, Failure, go, html, Icon, link, notify, Overlay, useCopyState, useData, useLatest, useRoute } from "./ui.js";
import "./unsaved.js";
import { useEffect } from "./vendor/hooks.js";
import { Contacts } from "./views/contacts.js";
import { ContactsMenu } from "./views/contacts_menu.js";
import { DropTarget } from "./views/drop_target.js";
import { SignIn } from "./views/sign_in.js";
import { SignOut } from "./views/sign_out.js";

const VIEWS = {
  contacts: Contacts,
  counters: lazy("data/counters"),
  keys: lazy("data/keys"),
  maps: lazy("maps/maps"),
  sets: lazy("data/sets"),
  topics: lazy("data/topics"),
  cluster: lazy("admin/cluster"),
  access: lazy("admin/access"),
  users: lazy("admin/users"),
  transfer: lazy("admin/transfer"),
  offline: lazy("offline"),
};
/** The parts of the page, with their views. */
const PARTS = /** @type {const} */ ({
  contacts: ["contacts"],
  data: DATA,
  topics: ["topics"],
  cluster: ["cluster"],
  access: ["access", "users"],
  transfer: ["transfer"],
});

export function App() {
  const reason = useLatest(changes, "access", () => signedOut);
  return html`${reason ? html`<${SignIn} isWrong=${reason === "refused"} />` : html`<${Frame} />`}<${Overlay} key=${reason} />`;
}

function Frame() {
  const [first, ...rest] = useRoute();
  const { data: status, error } = useData(readStatus, [], { everyMs: 5_000 });
  const parts = Object.entries(PARTS).flatMap(([part, views]) => {
    const allowed = views.filter((view) => mayOpen(view, status));
    return allowed.length ? [{ part: /** @type {keyof typeof PARTS} */ (part), views: allowed }] : [];
  });
  const name = /** @type {keyof typeof VIEWS} */ (first in VIEWS ? first : (parts[0]?.views[0] ?? "offline"));
  useShortcuts();
  useLateResults();
  useEffect(() => {
    document.title = `${name === "offline" ? t.offline.title : t.nav[name]} · Grapevine`;
  }, [name]);
  const View = VIEWS[name];
  return html`
    <a class="skip" href="#content" onClick=${skip}>${t.nav.skip}</a>
    <nav class="nav" aria-label=${t.nav.main}>
      <a class="brand" href=${link("contacts")}
        ><img src=${new URL("icon.svg", import.meta.url).href} alt="" /><span>Grapevine</span></a
      >
      <ul>
        ${parts.map(
          ({ part, views }) =>
            html`<li>
              <a href=${link(views[0])} aria-current=${views.some((view) => view === name) ? "page" : undefined}
                ><${Icon} name=${part} /><span>${t.nav[part]}</span>
                ${part === "contacts" && html`<${ConflictCount} collection="contacts" />`}
                ${part === "data" && html`<${ConflictCount} collection="maps" />`}</a
              >
            </li>`,
        )}
      </ul>
      ${name === "contacts" && html`<${ContactsMenu} route=${rest} />`}
      <div class="device">
        <${Connection} node=${status && (status.node.name || location.host)} isLost=${isUnreachable(error)} />
        <${SignOut} />
      </div>
    </nav>
    <main id="content" tabindex="-1">
      <${CopyFailure} />
      <${View} key=${name} route=${rest} status=${status} />
    </main>
    ${name !== "transfer" && html`<${DropTarget} />`}
  `;
}

function CopyFailure() {
  const error = /** @type {{ kind?: string } | undefined} */ (useLatest(changes, "state", () => keepsCopy && copyError));
  return html`<${Failure} error=${error && (error.kind === "old-copy" ? t.state.oldCopy : t.errors.storage)} />`;
}

/** Says in words whether a node can be reached, and what waits. @param {{ node?: string, isLost: boolean }} properties */
function Connection({ node, isLost }) {
  const state = useCopyState();
  const isOnline = !isLost && state?.isOnline !== false;
  const waiting = state?.waiting ?? 0;
  const failed = state ? state.refused + state.setAside : 0;
  const kind = !isOnline ? "offline" : failed || waiting || !node ? "waiting" : "online";
  return html`<a class=${`connection ${kind}`} href=${link("offline")}>
    <span class="dot"></span>
    <span class="connection-text" role="status">
      <span>${isOnline ? (node ? t.state.online(node) : t.state.connecting) : t.state.offline}</span>
      ${waiting > 0 && html`<strong>${t.state.waiting(waiting)}</strong>`}
      ${failed > 0 && html`<strong>${t.state.failed(failed)}</strong>`}
    </span>
  </a>`;
}

/** Says what became of edits for which no form waits any more. */
function useLateResults() {
  useEffect(() => {
    const closing = new AbortController();
    const isLate = (/** @type {{ edit: { at: string } }} */ { edit }) => Date.now() - Date.parse(edit.at) > EDIT_WAIT_MS;
    const listen = (/** @type {string} */ name, /** @type {(count: number) => void} */ tell) => {
      const count = (/** @type {any} */ { detail }) => detail.some(isLate) && tell(detail.length);
      changes.addEventListener(name, count, { signal: closing.signal });
    };
    listen("editsMerged", (count) => notify(t.offline.merged(count)));
    listen("editsRefused", (count) => notify(t.state.failed(count), { label: t.offline.show, act: () => go("offline") }));
    return () => closing.abort();
  }, []);
}

/** @param {Event} event */
function skip(event) {
  event.preventDefault();
  document.getElementById("content")?.focus();
}

/** `/` goes to the search, `n` makes something new, and the digits choose a part. */
function useShortcuts() {
  useEffect(() => {
    const press = (/** @type {KeyboardEvent} */ event) => {
      const target = /** @type {HTMLElement} */ (event.target);
      if (event.ctrlKey || event.metaKey || event.altKey || target.closest("input, textarea, select, dialog")) return;
      const part = Object.values(PARTS)[Number(event.key) - 1];
      if (part) return go(part[0]);
      const selector = { "/": "input[type=search]", n: "[data-new]" }[event.key];
      const element = selector && /** @type {HTMLElement | null} */ (document.querySelector(selector));
      if (!element) return;
      event.preventDefault();
      event.key === "n" ? element.click() : element.focus();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
}

addEventListener("unhandledrejection", (event) => notify(describe(event.reason)));
