// The panel beside the table of maps.
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { go, html, IconButton } from "../../ui.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";

/** Takes the focus, and gives it back when it closes. @param {{ children: any }} properties */
export function Panel({ children }) {
  const panel = useRef(/** @type {HTMLElement | null} */ (null));
  const [opener] = useState(/** @type {HTMLElement | null} */ (document.activeElement));
  const focused = useRef(/** @type {HTMLElement | null} */ (null));
  const hasLostControl = () => focused.current?.isConnected === false;
  const noteFocus = (/** @type {any} */ { target }) => {
    if (target !== panel.current) focused.current = target;
  };
  useLayoutEffect(() => {
    const element = /** @type {HTMLElement} */ (panel.current);
    if (!element.contains(document.activeElement)) element.focus();
    // A control that disappears, such as "Cancel", would leave the keyboard outside the panel.
    const observer = new MutationObserver(() => {
      if (hasLostControl() && document.activeElement === document.body) element.focus({ preventScroll: true });
    });
    observer.observe(element, { childList: true, subtree: true });
    return () => {
      observer.disconnect();
      queueMicrotask(() => document.activeElement === document.body && opener?.focus());
    };
  }, []);
  const press = (/** @type {KeyboardEvent} */ event) => {
    if (event.key === "Escape") go("maps");
    // The person goes on typing after Enter, while the next form still loads.
    else if (hasLostControl()) event.stopPropagation();
  };
  return html`<section
    ref=${panel}
    class="detail"
    tabindex="-1"
    aria-label=${t.contacts.details}
    onKeyDown=${press}
    onFocusIn=${noteFocus}
  >
    <${IconButton} icon="close" label=${texts.close} onClick=${() => go("maps")} />
    ${children}
  </section>`;
}

/** Returns a function that says whether a form is still open. After a late response, a closed one must not change the route. */
export function useIsOpen() {
  const isOpen = useRef(true);
  useLayoutEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );
  return () => isOpen.current;
}
