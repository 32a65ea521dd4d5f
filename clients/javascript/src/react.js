/**
 * Hooks for React and React Native. Each one follows the copy of the nearest `CopyProvider`, and
 * renders its component again only when its own result changes. On a server, importing them opens
 * nothing.
 *
 * @module
 */
"use client";

import { createElement, useEffect, useMemo, useState, useSyncExternalStore } from "react";
import { readingOf } from "./copy/app/form.js";
import { isSame } from "./copy/merge_patch.js";
import { CopyContext, useCopy } from "./react_context.js";
import { useKeptCursor } from "./react_cursor.js";
import { useLastingEffect } from "./react_effect.js";
import { useSelection } from "./react_selection.js";

export { explain } from "./copy/app/explain.js";
export * from "./react_conflicts.js";
export { useCopy } from "./react_context.js";
export * from "./react_kept.js";
export * from "./react_query.js";
export * from "./react_submit.js";

/** @import { ReactNode } from "react" */
/** @import { Attachment, Collection, CopyState, Doc, FieldPath } from "./client.js" */
/** @import { FieldValue, FolderState, Live, LocalCopy } from "./client.js" */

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

/**
 * Like `copy.collection`.
 * @template {object} [T=Record<string, unknown>]
 * @param {string} prefix
 * @param {import("./copy/app/collection.js").CollectionOptions<NoInfer<T>>} [options]
 * @returns {Collection<T>}
 */
export function useCollection(prefix, options) {
  return useCopy().collection(prefix, options);
}

/** @template V @param {Live<V>} live */
const useLive = ({ subscribe, getSnapshot }) =>
  useSyncExternalStore(subscribe, getSnapshot, getSnapshot);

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
 * Returns one field of a record for an input. Each call of `set` is saved. If a node or the device
 * refuses the value, it stays, `error` says why, and the field tries again. While `isSaving` is
 * true, a reload would lose the last keys; `close` and `clear` of the copy wait for them.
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
  useKeptCursor(input.value);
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
