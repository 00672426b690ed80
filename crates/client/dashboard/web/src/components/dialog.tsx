import { useId, useLayoutEffect, useRef } from "preact/hooks";
import type { Parent } from "./basics.tsx";
import { Icon } from "./icon.tsx";

/** The browser keeps the focus from the rest of the page, but lets it leave for its own toolbar. */
function keepFocus(event: KeyboardEvent, dialog: HTMLElement) {
  const stops = [...dialog.querySelectorAll<HTMLElement>(":is(a, button, input, select, [tabindex]):not(:disabled, [tabindex='-1'])")];
  const [from, to] = event.shiftKey ? [stops[0], stops.at(-1)] : [stops.at(-1), stops[0]];
  if (event.key !== "Tab" || document.activeElement !== from) return;
  event.preventDefault();
  to?.focus();
}

export function Dialog({ title, onClose, children }: Parent & { title: string; onClose: () => void }) {
  const [element, id] = [useRef<HTMLDialogElement>(null), useId()];
  useLayoutEffect(() => {
    const [dialog, opener] = [element.current, document.activeElement];
    dialog?.showModal();
    dialog?.querySelector<HTMLInputElement>("input")?.select();
    dialog?.querySelector<HTMLElement>("input, select")?.focus();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  return (
    <dialog ref={element} aria-labelledby={id} onClose={onClose} onKeyDown={(event) => keepFocus(event, event.currentTarget)}>
      <header>
        <h2 id={id}>{title}</h2>
        <button class="button quiet" aria-label="Close" onClick={onClose}>
          <Icon name="close" />
        </button>
      </header>
      {children}
    </dialog>
  );
}
