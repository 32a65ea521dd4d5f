// Lets an action see what the person has done while it waited for a node.
import { useLayoutEffect, useRef } from "../vendor/hooks.js";

/**
 * Returns a reference to the value of the latest rendering. It holds undefined after the view has closed.
 * @template T
 * @param {T} value
 */
export function useCurrent(value) {
  const reference = useRef(/** @type {T | undefined} */ (value));
  reference.current = value;
  useLayoutEffect(
    () => () => {
      reference.current = undefined;
    },
    [],
  );
  return reference;
}
