// The terminal emulator, a bundle of its own.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";

/**
 * The content security policy forbids the style elements and attributes that xterm.js writes. This document gives it elements that
 * set the same styles through the object model, which the policy allows.
 */
function strictDocument(signal: AbortSignal): Document {
  const create = document.createElement.bind(document) as (name: string) => HTMLElement;
  function styleElement() {
    const sheet = new CSSStyleSheet();
    document.adoptedStyleSheets.push(sheet);
    signal.addEventListener("abort", () => (document.adoptedStyleSheets = document.adoptedStyleSheets.filter((it) => it !== sheet)));
    return Object.defineProperty(create("template"), "textContent", { set: (text: string) => sheet.replaceSync(text) });
  }
  function setAttribute(this: HTMLElement, name: string, value: string) {
    if (name === "style") this.style.cssText = value;
    else Element.prototype.setAttribute.call(this, name, value);
  }
  const createElement = (name: string) =>
    name === "style" ? styleElement() : Object.assign(document.createElement(name), { setAttribute });
  return new Proxy(document, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key);
      return key === "createElement" ? createElement : typeof value === "function" ? (value.bind(target) as unknown) : value;
    },
  });
}

/** Shows a terminal that fills `parent`, until `signal` aborts. */
export function openTerminal(parent: HTMLElement, signal: AbortSignal): Terminal {
  const { fontFamily } = getComputedStyle(parent);
  const strict = strictDocument(signal);
  const terminal = new Terminal({
    documentOverride: strict,
    fontFamily,
    fontSize: 13,
    lineHeight: 1.2,
    theme: { background: "#0e0f16", foreground: "#dfe1ec" },
    // A container's output must not open pages.
    linkHandler: { activate: () => undefined },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  // The scroll bar's styles are made here, and ignore `documentOverride`.
  Reflect.set(document, "createElement", Reflect.get(strict, "createElement"));
  try {
    terminal.open(parent);
  } finally {
    Reflect.deleteProperty(document, "createElement");
  }
  fit.fit();
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(parent);
  signal.addEventListener("abort", () => {
    observer.disconnect();
    terminal.dispose();
  });
  return terminal;
}
