// The terminal emulator, a bundle of its own.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";

/**
 * The content security policy forbids the style elements and attributes that xterm.js writes. Until `signal` aborts, the document makes
 * elements that set the same styles through the object model, which the policy allows. The option `documentOverride` would miss the
 * scroll bar and the cells.
 */
function avoidInlineStyles(signal: AbortSignal) {
  const create = (name: string) => document.createElementNS("http://www.w3.org/1999/xhtml", name);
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
  Reflect.set(document, "createElement", (name: string) =>
    name === "style" ? styleElement() : Object.assign(create(name), { setAttribute }),
  );
  signal.addEventListener("abort", () => Reflect.deleteProperty(document, "createElement"));
}

/** Shows a terminal that fills `parent`, until `signal` aborts. */
export function openTerminal(parent: HTMLElement, signal: AbortSignal): Terminal {
  avoidInlineStyles(signal);
  const terminal = new Terminal({
    fontFamily: getComputedStyle(parent).fontFamily,
    fontSize: 13,
    lineHeight: 1.2,
    theme: { background: "#0e0f16", foreground: "#dfe1ec" },
    // A container's output must not open pages.
    linkHandler: { activate: () => undefined },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  terminal.open(parent);
  fit.fit();
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(parent);
  signal.addEventListener("abort", () => {
    observer.disconnect();
    terminal.dispose();
  });
  return terminal;
}
