/**
 * Hooks for React and React Native. Each one follows the copy of the nearest `CopyProvider`, and
 * renders its component again only when its own result changes.
 *
 * @module
 */
"use client";

import {
  createContext,
  createElement,
  useContext,
  useEffect,
  useMemo,
  useRef,
  useState,
  useSyncExternalStore,
} from "react";
import { readingOf } from "./copy/app/form.js";
import { Selection } from "./copy/app/selection.js";
import { isSame } from "./copy/merge_patch.js";
import { useLastingEffect } from "./react_effect.js";
import { formatJson, writeWhere } from "./util.js";

/** @import { ReactNode } from "react" */
/** @import { Attachment, Collection, CopyState, Doc, FieldPath } from "./client.js" */
/** @import { FieldValue, FolderState, Live, LiveQuery, LocalCopy, Query } from "./client.js" */

const CopyContext = createContext(/** @type {LocalCopy | undefined} */ (undefined));

/**
 * Gives the hooks their copy. If `copy` is a function, the provider calls it once on the device,
 * shows `fallback` until then, and closes that copy when it is removed. An error goes to the error
 * boundary.
 * @param {{ copy: LocalCopy | (() => Promise<LocalCopy>), fallback?: ReactNode,
 *   children?: ReactNode }} props
 * @returns {ReactNode}
 */
export function CopyProvider({ copy, fallback = null, children }) {
  const [open] = useState(() => (typeof copy === "function" ? copy : undefined));
  const [opened, setOpened] = useState(/** @type {{ copy?: LocalCopy, error?: unknown }} */ ({}));
  useLastingEffect(() => {
    let isMounted = true;
    const opening = open?.();
    opening?.then(
      (copy) => isMounted && setOpened({ copy }),
      (error) => isMounted && setOpened({ error }),
    );
    return () => {
      isMounted = false;
      opening?.then(
        (copy) => copy.close(),
        () => {},
      );
    };
  }, [open]);
  if (opened.error) throw opened.error;
  const value = typeof copy === "function" ? opened.copy : copy;
  return value ? createElement(CopyContext.Provider, { value }, children) : fallback;
}

export function useCopy() {
  const copy = useContext(CopyContext);
  if (!copy) throw new Error("the hooks of Grapevine need a <CopyProvider> above their component");
  return copy;
}

/**
 * Like `copy.collection`.
 * @template {object} [T=Record<string, unknown>]
 * @param {string} prefix
 * @param {{ indexes?: readonly FieldPath<NoInfer<T>>[] }} [options]
 * @returns {Collection<T>}
 */
export function useCollection(prefix, options) {
  return useCopy().collection(prefix, options);
}

/** @template V @param {Live<V>} live */
const useLive = ({ subscribe, getSnapshot }) =>
  useSyncExternalStore(subscribe, getSnapshot, getSnapshot);

/**
 * Returns a part of a live value. It stays the same object while `isEqual` says so.
 * @template V, S
 * @param {Live<V>} live
 * @param {(value: V) => S} select It may be a new function in each render.
 * @param {(one: S, other: S) => boolean} isEqual
 * @returns {S}
 */
function useSelection(live, select, isEqual) {
  const shown = useRef(/** @type {{ value?: V, result: S } | undefined} */ (undefined));
  /** @type {{ value?: V, result: S } | undefined} */
  let last;
  const getResult = () => {
    const value = live.getSnapshot();
    if (last && last.value === value) return last.result;
    const [next, previous] = [select(value), last ?? shown.current];
    last = { value, result: previous && isEqual(previous.result, next) ? previous.result : next };
    return last.result;
  };
  const result = useSyncExternalStore(live.subscribe, getResult, getResult);
  useEffect(() => {
    shown.current = { result };
  });
  return result;
}

/**
 * @template T
 * @typedef {object} QueryResult
 * @property {readonly Doc<T>[]} records
 * @property {boolean} isLoaded False until the disk of this device was read.
 * @property {boolean} isComplete False until the first download has ended.
 */

/**
 * Returns the records of a query. Its functions may use the props and the state of the component.
 * @template {object} T
 * @param {Collection<T>} collection
 * @param {Query<T>} [query]
 * @returns {QueryResult<T>}
 */
export function useQuery(collection, query = {}) {
  // A function is new in each render, so it runs here, on the result of `where`.
  const hasFunction = Boolean(query.filter) || typeof query.order === "function";
  const stable = hasFunction ? { where: query.where } : query;
  const key = writeWhere(stable.where ?? {}) + formatJson(stable);
  const live = useMemo(() => preload(collection.query(stable)), [collection, key]);
  const loaded = useRef({ collection, live });
  useEffect(() => {
    if (live.isLoaded) loaded.current = { collection, live };
  });
  /** @param {readonly Doc<T>[]} docs @returns {QueryResult<T>} */
  const select = (docs) => {
    const { isLoaded, isComplete } = live;
    // While a changed query reads the disk, the records that it has too stay, with their inputs.
    const isChanging = !isLoaded && loaded.current.collection === collection;
    const known = isChanging ? loaded.current.live.getSnapshot() : docs;
    const records = hasFunction || isChanging ? Selection.of(known, query) : docs;
    return { records, isLoaded, isComplete };
  };
  return useSelection(live, select, isSameResult);
}

/**
 * If the records are in memory, the query has them in its first render.
 * @template V
 * @param {LiveQuery<V>} live
 */
function preload(live) {
  live.subscribe(() => {})();
  return live;
}

/** @template T @param {QueryResult<T>} one @param {QueryResult<T>} other */
const isSameResult = (one, other) =>
  one.isLoaded === other.isLoaded &&
  one.isComplete === other.isComplete &&
  one.records.length === other.records.length &&
  one.records.every((record, index) => record === other.records[index]);

/**
 * Returns one record. If it is undefined although `isComplete`, it does not exist.
 * @template {object} T
 * @param {Collection<T>} collection
 * @param {string} id
 * @returns {{ record: Doc<T> | undefined, isLoaded: boolean, isComplete: boolean }}
 */
export function useRecord(collection, id) {
  const query = /** @type {Query<T>} */ ({ where: { _id: id } });
  const { records, ...progress } = useQuery(collection, query);
  return { record: records[0], ...progress };
}

/**
 * @typedef {{ value: string, onChange: (event: { target: { value: string } }) => void,
 *   onBlur: () => void, onCompositionStart: () => void, onCompositionEnd: () => void }} InputProps
 *   The props of an `<input>` or a `<textarea>`.
 */
/**
 * @template V
 * @typedef {import("./copy/app/field.js").FieldStatus<V> & { set: (value: V) => void,
 *   input: [string] extends [V] ? InputProps : unknown }} Field Only a text has an `input`.
 */

/**
 * Returns one field of a record for an input. Each call of `set` is saved.
 * @template {object} T
 * @template {FieldPath<T>} P
 * @param {Collection<T>} collection
 * @param {Doc<NoInfer<T>>} record
 * @param {P} path A field, or a nested one such as `address.city`.
 * @returns {Field<FieldValue<T, P>>}
 */
export function useField(collection, record, path) {
  const { key, database } = readingOf(record);
  // The field follows the record by itself, so a newer state of that needs no new field.
  const field = useMemo(() => collection.field(record, path), [collection, key, database, path]);
  const status = useLive(field);
  /** @type {InputProps} */
  const input = {
    value: String(status.value ?? ""),
    onChange: ({ target }) => field.set(/** @type {FieldValue<T, P>} */ (target.value)),
    onBlur: field.finish,
    onCompositionStart: () => field.setComposing(true),
    onCompositionEnd: () => field.setComposing(false),
  };
  return { ...status, set: field.set, input };
}

/** Returns the value of a counter, and the functions that count. @param {string} key */
export function useCounter(key) {
  const counter = useCopy().counter(key);
  const value = useLive(counter);
  return useMemo(
    () => ({
      value,
      increment: (by = 1) => counter.increment(by),
      decrement: (by = 1) => counter.decrement(by),
    }),
    [counter, value],
  );
}

/**
 * Follows a shared folder, and returns its state. The copy goes on following it until `unfollow`.
 * An error, such as one folder too many, goes to the error boundary.
 * @param {string} prefix
 * @returns {FolderState}
 */
export function useFolder(prefix) {
  const copy = useCopy();
  const database = useStatus(() => copy.session.database);
  const [, rethrow] = useState();
  useEffect(() => {
    if (!database) return;
    copy.follow(prefix).catch((error) => {
      if (!copy.session.isStopped && database === copy.session.database)
        rethrow(() => {
          throw error;
        });
    });
  }, [copy, prefix, database]);
  return useLive(useMemo(() => copy.folder(prefix), [copy, prefix])) ?? "loading";
}

/** Returns the members of one of the user's own folders. @param {string} prefix */
export function useMembers(prefix) {
  const copy = useCopy();
  return useLive(useMemo(() => copy.members(prefix), [copy, prefix]));
}

/** Fetches a file, and returns its `state` and its `url`. @param {Attachment} attachment */
export function useFile(attachment) {
  const isSameStatus = (/** @type {object} */ one, /** @type {object} */ other) =>
    Object.keys({ ...one, ...other }).every((name) => Object(one)[name] === Object(other)[name]);
  return useSelection(useCopy().session.files.live(attachment), (status) => status, isSameStatus);
}

/**
 * Returns `copy.state`. Each synchronization changes that, so `select` can take a part of it.
 * @template [S=CopyState]
 * @param {(state: CopyState) => S} [select]
 * @returns {S}
 */
export function useStatus(select = (state) => /** @type {S} */ (state)) {
  return useSelection(useCopy().status, select, isSame);
}
