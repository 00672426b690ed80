// Reads all lines that the hosts keep, because the live view begins with only the last ones.
import { useState } from "preact/hooks";
import { asApiError } from "../api/http.ts";
import { pause, stream } from "../api/socket.ts";
import { LogBuffer, type LogLine, type NumberedLine, logReader } from "../model/logs.ts";
import { throttled, useAbortable } from "./hooks.ts";

/** Milliseconds after the last key before a search begins. */
const TYPING = 300;

/** Docker's format has no other way to tell the daemon's lines from those of a task. */
const NOTICE = "[starling] ";
const MOST_GAPS = 3;

export interface LogSource {
  path: string;
  hasTerminal: boolean;
}

export interface LogSearch {
  /** The newest that match. */
  lines: NumberedLine[];
  /** The number of lines that were read, and of those that match. */
  read: number;
  matched: number;
  /** The time of each task's newest line. */
  ends: Map<string, string>;
  isDone: boolean;
  /** Why lines may be missing. */
  gaps: string[];
}

/** Searches again whenever `key` changes, and not at all without one. */
export function useLogSearch(sources: LogSource[], key: string | undefined, matches: (line: LogLine) => boolean): LogSearch | undefined {
  const [state, setState] = useState<LogSearch>();
  useAbortable(
    async (signal) => {
      if (key === undefined) return setState(undefined);
      const [buffer, search] = [
        new LogBuffer(),
        { read: 0, matched: 0, ends: new Map<string, string>(), isDone: false, gaps: [] as string[] },
      ];
      const show = () => setState({ ...search, lines: buffer.read() });
      const render = throttled(show, signal);
      const add = (line: LogLine) => {
        const isNotice = !line.task || line.text.startsWith(NOTICE);
        if (isNotice) search.gaps = [...new Set([...search.gaps, line.text.replace(NOTICE, "")])].slice(0, MOST_GAPS);
        if (line.task && !isNotice) {
          search.read++;
          search.ends.set(line.task, line.time);
          if (matches(line)) {
            search.matched++;
            buffer.add(line);
          }
        }
        render();
      };
      show();
      await pause(TYPING, signal);
      const read = ({ path, hasTerminal }: LogSource) =>
        stream(`${path}/logs?stdout=1&stderr=1&timestamps=1&details=1`, signal, () => logReader(hasTerminal, add)).catch((error: unknown) =>
          search.gaps.push(asApiError(error).message),
        );
      await Promise.all(sources.map(read));
      search.isDone = true;
      render();
    },
    [JSON.stringify(sources), key],
  );
  return state;
}
