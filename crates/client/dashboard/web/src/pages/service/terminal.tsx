import { useRef, useState } from "preact/hooks";
import { asApiError, get, post } from "../../api/http.ts";
import { openSocket, statusOf } from "../../api/socket.ts";
import { Notice } from "../../components/basics.tsx";
import { MOST_CHOICES } from "../../components/logs.tsx";
import { Empty } from "../../components/states.tsx";
import { type ShownService, isServing } from "../../model/cluster.ts";
import type { ShownTask } from "../../model/health.ts";
import type { Status } from "../../model/tasks.ts";
import { wordsOf } from "../../model/words.ts";
import { useAbortable } from "../../state/hooks.ts";
import { route, setQuery } from "../../state/route.ts";
import type * as Emulator from "../../terminal/main.ts";

/** The emulator is larger than the rest of the dashboard, so it is loaded only for a terminal. */
const SCRIPT = "/terminal.js";
const STYLES = "/terminal.css";

async function loadEmulator(): Promise<typeof Emulator> {
  if (!document.querySelector(`link[href="${STYLES}"]`)) {
    const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href: STYLES });
    await new Promise((resolve, reject) => {
      link.onload = resolve;
      link.onerror = () => {
        link.remove();
        reject(new Error("The terminal could not be loaded. Check that 'starling ui' still runs."));
      };
      document.head.append(link);
    });
  }
  return (await import(SCRIPT)) as typeof Emulator;
}

interface Exec {
  task: ShownTask;
  command: string[];
}

/** Runs a command until it ends, and returns how it did. */
async function run({ task, command }: Exec, parent: HTMLElement, signal: AbortSignal, connected: () => void): Promise<string> {
  const { openTerminal } = await loadEmulator();
  signal.throwIfAborted();
  const terminal = openTerminal(parent, signal);
  const engine = `/nodes/${task.node}/engine`;
  const settings = { AttachStdin: true, AttachStdout: true, AttachStderr: true, Tty: true, Env: ["TERM=xterm-256color"] };
  const { Id } = await post<{ Id: string }>(`${engine}/containers/${task.container}/exec`, {
    ...settings,
    Cmd: command,
    ConsoleSize: [terminal.rows, terminal.cols],
  });
  const socket = await openSocket("terminal", `${engine}/exec/${Id}/start?hangup=1`, signal);
  const send = (bytes: Uint8Array<ArrayBuffer>) => socket.readyState === WebSocket.OPEN && socket.send(bytes);
  terminal.onData((text) => send(new TextEncoder().encode(text)));
  terminal.onBinary((text) => send(Uint8Array.from(text, (letter) => letter.charCodeAt(0))));
  // A resize fails once the command has ended, which the socket reports.
  terminal.onResize(({ rows, cols }) => void post(`${engine}/exec/${Id}/resize?h=${rows}&w=${cols}`).catch(() => undefined));
  socket.onopen = () => {
    connected();
    terminal.focus();
  };
  await new Promise((resolve, reject) => {
    socket.onclose = resolve;
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer | string>) =>
      typeof data === "string" ? reject(statusOf(data)) : terminal.write(new Uint8Array(data));
  });
  signal.throwIfAborted();
  const { ExitCode } = await get<{ ExitCode: number | null }>(`${engine}/exec/${Id}/json`);
  if (ExitCode === null) throw new Error("The connection was lost.");
  return `The command exited with status ${ExitCode}.`;
}

export function TerminalTab({ service }: { service: ShownService }) {
  const chosen = route.use().query.task;
  const running = service.tasks.filter(isServing).filter((task, index) => task.id === chosen || index < MOST_CHOICES);
  const task = running.find(({ id }) => id === chosen) ?? running[0];
  // The command is not in the address, and only a click starts it: a link must not run anything.
  const [command, setCommand] = useState("sh");
  const [exec, setExec] = useState<Exec>();
  const [status, setStatus] = useState<Status>();
  const frame = useRef<HTMLDivElement>(null);
  useAbortable(
    async (signal) => {
      if (!exec || !frame.current) return setStatus(undefined);
      setStatus({ tone: "busy", label: "Connecting…" });
      const connected = () =>
        setStatus({ tone: "good", label: `Connected to ${exec.task.name} on ${exec.task.host}. Shift+Tab leaves the terminal.` });
      const end = await run(exec, frame.current, signal, connected).catch(asApiError);
      if (!signal.aborted) setStatus(end instanceof Error ? { tone: "bad", label: end.message } : { tone: "idle", label: end });
    },
    [exec],
  );
  const isOpen = status?.tone === "busy" || status?.tone === "good";
  function submitted(event: Event) {
    event.preventDefault();
    const words = wordsOf(command);
    if (isOpen || !task) setExec(undefined);
    else if (words) setExec({ task, command: words });
    else setStatus({ tone: "bad", label: "The command is empty, or has a quote that is not closed." });
  }
  return (
    <div class="card fills">
      <form class="toolbar" onSubmit={submitted}>
        <select aria-label="Task" disabled={isOpen} value={task?.id} onChange={(event) => setQuery({ task: event.currentTarget.value })}>
          {running.map(({ id, name, host }) => (
            <option key={id} value={id}>
              {name} on {host}
            </option>
          ))}
        </select>
        <input
          class="mono"
          aria-label="Command"
          required
          disabled={isOpen}
          spellcheck={false}
          value={command}
          onInput={(event) => setCommand(event.currentTarget.value)}
        />
        <button class={isOpen ? "button" : "button primary"} disabled={!task && !isOpen}>
          {isOpen ? "Disconnect" : "Connect"}
        </button>
      </form>
      {status && <Notice tone={status.tone}>{status.label}</Notice>}
      {exec ? (
        <div class="terminal-frame" role="region" aria-label="Terminal">
          <div ref={frame} />
        </div>
      ) : (
        <Empty icon="terminal" title={task ? "Run a command in a task" : "No task is running"}>
          {task && "The audit log records who opened a terminal."}
        </Empty>
      )}
    </div>
  );
}
