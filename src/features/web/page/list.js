// A list of any length: read page by page, and rendered row by row, as far as somebody scrolls.

import { html, onChange } from "./ui.js";
import { useEffect, useLayoutEffect, useRef, useState } from "./vendor/hooks.js";

/** Browsers draw nothing that is taller than this. A longer list scrolls faster instead. */
const MAX_HEIGHT_PX = 15_000_000;
/** Rows that are drawn above and below the visible ones. */
const MARGIN = 8;
/** The next page is read when fewer rows than this are left. */
const AHEAD = 1_500;
/** How many pages stay in memory. The others are read again when somebody scrolls back. */
const MAX_PAGES = 50;

/**
 * @template T
 * @typedef {{ cursor: string | null, start: number, count: number, items?: T[], isRead?: boolean, isOld?: boolean, requestId?: number }} Part
 */

/** The rows that were read so far. @template T */
export class Rows {
  /** @type {Part<T>[]} */
  #parts = [{ cursor: null, start: 0, count: 0 }];
  #onUpdate;
  /** @type {Set<Part<T>>} */
  #reading = new Set();
  #lastRequestId = 0;
  /** The first and the last row that are visible. */
  visibleRange = [0, 0];
  isDone = false;
  /** @type {unknown} */
  error;

  /**
   * @param {(cursor: string | null) => Promise<{ items: T[], next: string | null }>} read
   * @param {() => void} onUpdate
   */
  constructor(read, onUpdate) {
    this.read = read;
    this.#onUpdate = onUpdate;
    this.#load(this.#parts[0]);
  }

  get length() {
    const last = this.#parts[this.#parts.length - 1];
    return last.start + last.count;
  }

  /** Returns the row, or undefined while it is read. @param {number} index */
  at(index) {
    const part = this.#parts.findLast(({ start }) => start <= index);
    if (part && !this.error && (!part.items || part.isOld)) this.#load(part);
    return part?.items?.[index - part.start];
  }

  /** Reads the next page. */
  more() {
    const last = this.#parts[this.#parts.length - 1];
    if (!this.isDone && !this.error && !last.isRead) this.#load(last);
  }

  /** Reads everything again that is visible. The rest stays until it is visible and read again. */
  refresh() {
    const [first, last] = this.visibleRange;
    this.error = undefined;
    const loads = [];
    for (const part of this.#parts) {
      const isVisible = part.start <= last && part.start + part.count >= first;
      if (isVisible) loads.push(this.#load(part, true));
      else part.isOld = true;
    }
    return Promise.all(loads);
  }

  /** @param {Part<T>} part @param {boolean} [again] */
  async #load(part, again) {
    if (this.#reading.has(part) && !again) return;
    this.#reading.add(part);
    const requestId = ++this.#lastRequestId;
    try {
      const { items, next } = await this.read(part.cursor);
      const index = this.#parts.indexOf(part);
      // A later read may have completed first.
      if (index < 0 || requestId < (part.requestId ?? 0)) return;
      Object.assign(part, { items, count: items.length, isRead: true, isOld: false, requestId });
      this.error = undefined;
      // If the page ends elsewhere than before, the pages after it begin elsewhere too.
      if (this.#parts[index + 1]?.cursor !== next) {
        this.#parts.length = index + 1;
        this.isDone = next === null;
        if (next !== null) this.#parts.push({ cursor: next, start: 0, count: 0 });
      }
      let start = 0;
      for (const each of this.#parts) {
        each.start = start;
        start += each.count;
      }
      const cached = this.#parts.filter((each) => each.items);
      if (cached.length > MAX_PAGES) (index > this.#parts.length / 2 ? cached[0] : cached[cached.length - 1]).items = undefined;
    } catch (error) {
      this.error = error;
    } finally {
      this.#reading.delete(part);
      this.#onUpdate();
    }
  }
}

/**
 * Returns the rows of a list, once the first page is there. They are read again when `inputs` change; the old ones stay until
 * the new ones are there.
 * @template T
 * @param {(cursor: string | null) => Promise<{ items: T[], next: string | null }>} read
 * @param {unknown[]} inputs
 * @returns {Rows<T> | undefined}
 */
export function useRows(read, inputs, subscribe = onChange) {
  const [, draw] = useState(0);
  const rowsRef = useRef(/** @type {Rows<T> | undefined} */ (undefined));
  useEffect(() => {
    let isCurrent = true;
    const rows = new Rows(read, () => {
      if (!isCurrent) return;
      rowsRef.current = rows;
      draw((count) => count + 1);
    });
    const stop = subscribe(() => rows.refresh());
    return () => {
      stop();
      isCurrent = false;
    };
  }, inputs);
  return rowsRef.current;
}

/**
 * A list whose rows have one height. The arrow keys choose a row, and Enter opens it. With `check`, a person can select several
 * rows: with Space, with Ctrl or Shift and a click, or with a click on an element that has `data-check`. With `header`, the
 * list is a table: `header` and `children` give the cells of a row.
 * @param {{ rows: Rows<any>, height: number, label: string, header?: any, selected?: string, idOf: (item: any) => string, open: (item: any) => void, checked?: Map<string, unknown>, check?: (items: any[], isChecked: boolean) => void, children: (item: any) => any }} properties
 */
export function List({ rows, height, label, header, selected, idOf, open, checked, check, children }) {
  const box = useRef(/** @type {HTMLDivElement | null} */ (null));
  const [{ top, viewHeight }, setView] = useState({ top: 0, viewHeight: 800 });
  const [active, setActive] = useState(-1);
  const measure = () => {
    const { scrollTop = 0, clientHeight = 0 } = box.current ?? {};
    setView({ top: scrollTop, viewHeight: clientHeight - (header ? height : 0) });
  };
  useLayoutEffect(() => {
    const observer = new ResizeObserver(measure);
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);

  const full = rows.length * height;
  const drawn = Math.min(full, MAX_HEIGHT_PX);
  const speed = drawn > viewHeight ? (full - viewHeight) / (drawn - viewHeight) : 1;
  const offset = top * speed;
  const first = Math.max(0, Math.floor(offset / height) - MARGIN);
  const last = Math.min(rows.length, Math.ceil((offset + viewHeight) / height) + MARGIN);
  rows.visibleRange = [first, last];
  if (last + AHEAD > rows.length) rows.more();

  /** The row that a range begins with. */
  const anchor = useRef(-1);
  // Another search or order has other rows, so the old positions mean nothing.
  useLayoutEffect(() => {
    anchor.current = -1;
    setActive(-1);
    box.current?.scrollTo({ top: 0 });
    measure();
  }, [rows]);
  const toggle = (/** @type {number} */ index, /** @type {boolean} */ isRange) => {
    const start = isRange && anchor.current >= 0 ? anchor.current : index;
    const items = Array.from({ length: Math.abs(index - start) + 1 }, (_, step) => rows.at(Math.min(index, start) + step));
    check?.(items.filter(Boolean), !checked?.has(idOf(rows.at(index))));
    anchor.current = index;
  };

  const move = (/** @type {KeyboardEvent} */ event) => {
    if (event.target !== box.current) return;
    const page = Math.floor(viewHeight / height) - 1;
    const steps = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity };
    const step = steps[/** @type {keyof typeof steps} */ (event.key)];
    if (event.key === "Enter" && rows.at(active)) return open(rows.at(active));
    if (event.key === " " && check && rows.at(active)) {
      event.preventDefault();
      return toggle(active, event.shiftKey);
    }
    if (step === undefined) return;
    event.preventDefault();
    const next = Math.max(0, Math.min(rows.length - 1, (active < 0 && step > 0 ? -1 : active) + step));
    setActive(next);
    const [from, to] = [next * height, (next + 1) * height];
    const targetOffset = from < offset ? from : to > offset + viewHeight ? to - viewHeight : offset;
    if (box.current) box.current.scrollTop = targetOffset / speed;
  };

  const drawnRows = [];
  for (let index = first; index < last; index++) {
    const item = rows.at(index);
    const id = item && idOf(item);
    const choose = (/** @type {any} */ event) => {
      setActive(index);
      const isCheck = checked || event.shiftKey || event.ctrlKey || event.metaKey || event.target.closest("[data-check]");
      if (check && isCheck) return toggle(index, event.shiftKey);
      anchor.current = index;
      open(item);
    };
    const style = `transform: translateY(${Math.round(top + index * height - offset)}px); height: ${height}px`;
    drawnRows.push(
      html`<div
        key=${index}
        id=${`row-${index}`}
        role=${header ? "row" : "option"}
        class=${`row ${index === active ? "active" : ""}`}
        aria-selected=${checked ? undefined : id !== undefined && id === selected}
        aria-checked=${checked?.has(id)}
        ...${header ? { "aria-rowindex": index + 2 } : { "aria-posinset": index + 1, "aria-setsize": rows.isDone ? rows.length : -1 }}
        style=${style}
        onClick=${item && choose}
      >
        ${item ? children(item) : html`<span class="row-placeholder"></span>`}
      </div>`,
    );
  }
  const current = active >= first && active < last ? `row-${active}` : undefined;
  return html`<div
    ref=${box}
    class="list"
    role=${header ? "grid" : "listbox"}
    aria-rowcount=${header && (rows.isDone ? rows.length + 1 : -1)}
    tabindex="0"
    aria-label=${label}
    aria-multiselectable=${checked && true}
    aria-activedescendant=${current}
    onScroll=${measure}
    onKeyDown=${move}
    onFocus=${() => active < 0 && setActive(first + (first > 0 ? MARGIN : 0))}
  >
    ${header && html`<div role="row" class="row head" aria-rowindex="1" style=${`height: ${height}px`}>${header}</div>`}
    <div role="presentation" class="list-space" style=${`height: ${drawn}px`}>${drawnRows}</div>
  </div>`;
}
