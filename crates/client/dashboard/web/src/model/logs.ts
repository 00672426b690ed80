// The logs of services: Docker's frames, the prefixes of `timestamps` and `details`, and a bounded buffer.
import { lineSplitter } from "./lines.ts";

/** Lines and characters per line, which bound the memory of a page that stays open. */
export const MOST_LINES = 10_000;
const LONGEST_LINE = 4000;

const GAP = "[Lines of this task may be missing here, because the stream was interrupted.]";

const HEADER = 8;
const PREFIX = /^(\d{4}-\S+Z) \S*task\.id=([^\s,]+)\S* /;
/** Colours and cursor movements, which would show as noise. */
const CONTROL = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|[\x00-\x08\x0b-\x1f\x7f]/g;

export interface LogLine {
  /** RFC 3339 with a fixed width, so that text order is time order. */
  time: string;
  /** Empty for a notice of the daemon. */
  task: string;
  text: string;
  isError: boolean;
}

function parse(raw: string, isError: boolean): LogLine {
  const [prefix = "", time = "", task = ""] = PREFIX.exec(raw) ?? [];
  const text = raw.slice(prefix.length).replace(/\n$/, "").replace(CONTROL, "");
  // A slice would keep the whole of a long line in memory.
  return { time, task, isError, text: text.length > LONGEST_LINE ? [text.slice(0, LONGEST_LINE), "…"].join("") : text };
}

/** Returns a reader of a log stream. That of a service with a terminal has no frames. */
export function logReader(hasTerminal: boolean, each: (line: LogLine) => void): (bytes: Uint8Array) => void {
  if (hasTerminal) return lineSplitter((line) => each(parse(line, false)));
  const decoder = new TextDecoder();
  let pending = new Uint8Array();
  return (bytes) => {
    const all = new Uint8Array(pending.length + bytes.length);
    all.set(pending);
    all.set(bytes, pending.length);
    const view = new DataView(all.buffer);
    let at = 0;
    while (at + HEADER <= all.length) {
      const end = at + HEADER + view.getUint32(at + 4);
      if (end > all.length) break;
      each(parse(decoder.decode(all.subarray(at + HEADER, end)), all[at] !== 1));
      at = end;
    }
    pending = all.subarray(at);
  };
}

export type NumberedLine = LogLine & { number: number };

/** The newest lines of several streams, in time order. */
export class LogBuffer {
  private lines: NumberedLine[] = [];
  private added = 0;
  /** The time of each task's newest line. */
  private newest = new Map<string, string>();

  /** Returns the function that adds the lines of a new stream. It drops those that an earlier stream has brought, and marks a gap. */
  connect(): (line: LogLine) => void {
    const seen = new Map(this.newest);
    const awaited = new Set(seen.keys());
    return (line) => {
      // A stream begins with a limited number of past lines. If the first is new, there may have been more.
      if (awaited.delete(line.task) && line.time > (seen.get(line.task) ?? ""))
        this.lines.push({ ...line, text: GAP, isError: true, number: this.added++ });
      if (line.task && line.time <= (seen.get(line.task) ?? "")) return;
      if (line.task) this.newest.set(line.task, line.time);
      this.lines.push({ ...line, time: line.time || (this.lines.at(-1)?.time ?? ""), number: this.added++ });
      if (this.lines.length >= 2 * MOST_LINES) this.read();
    };
  }

  /** Adds a line that no other stream brings. */
  add(line: LogLine) {
    this.lines.push({ ...line, number: -++this.added });
    if (this.lines.length >= 2 * MOST_LINES) this.read();
  }

  read(): NumberedLine[] {
    this.lines = this.lines.sort((a, b) => (a.time < b.time ? -1 : Number(a.time > b.time))).slice(-MOST_LINES);
    return [...this.lines];
  }
}
