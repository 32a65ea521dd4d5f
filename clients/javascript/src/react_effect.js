// An effect for what a component keeps in its state, such as an open copy.

import { useEffect, useInsertionEffect, useRef } from "react";

/**
 * Like `useEffect`, but it goes on while an `<Activity>` hides the component. React shows that
 * component again with its old state, and the first key press must not find a closed object there.
 * @param {() => (() => void) | undefined} start Returns the function that ends it, which must not
 *   set a state.
 * @param {unknown[]} dependencies
 */
export function useLastingEffect(start, dependencies) {
  const running = useRef(/** @type {{ stop?: () => void } | undefined} */ (undefined));
  useEffect(() => {
    running.current ??= { stop: start() };
  }, dependencies);
  // Only this kind of effect tells a removal from hiding.
  useInsertionEffect(
    () => () => {
      running.current?.stop?.();
      running.current = undefined;
    },
    dependencies,
  );
}
