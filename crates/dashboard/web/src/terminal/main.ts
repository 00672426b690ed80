import "@xterm/xterm/css/xterm.css"; export { Terminal } from "@xterm/xterm";
