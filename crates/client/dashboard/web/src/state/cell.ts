import { useLayoutEffect, useState } from "preact/hooks";

/** A value outside of the components. Those that call `use` render again when it changes. */
export function cell<T>(value: T) {
  const listeners = new Set<() => void>();
  return {
    get: () => value,
    set(next: T) {
      if (Object.is(next, value)) return;
      value = next;
      for (const listener of listeners) listener();
    },
    use(): T {
      const [, render] = useState(0);
      const rendered = value;
      useLayoutEffect(() => {
        const listener = () => render((times) => times + 1);
        listeners.add(listener);
        if (!Object.is(rendered, value)) listener();
        return () => void listeners.delete(listener);
      }, []);
      return value;
    },
  };
}
