// The merged live logs of services, or of one task.
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { ApiError } from "../api/http.ts";
import { persist, stream } from "../api/socket.ts";
import type { ShownService } from "../model/cluster.ts";
import { clock, count, hash } from "../model/format.ts";
import { LogBuffer, MOST_LINES, type LogLine, type NumberedLine, logReader } from "../model/logs.ts";
import { matcher } from "../model/search.ts";
import { throttled, useAbortable } from "../state/hooks.ts";
import { type LogSearch, useLogSearch } from "../state/log-search.ts";
import { route, setQuery } from "../state/route.ts";
import { Notice } from "./basics.tsx";
import { Search, Toggle } from "./page.tsx";
import { Empty, Loading } from "./states.tsx";

/** Lines that are rendered at first, and added by each "Show earlier lines". */
const WINDOW = 200;
/** Past lines to ask of each task, and of all together. */
const TAIL = 300;
const TAIL_OF_ALL = 3000;
/** Services whose logs are merged. Each needs a connection to the daemon, of which a user has 256. */
const MOST_SERVICES = 30;
/** Pixels from the end within which the view counts as following. */
const NEAR_END = 24;

function useLogs(services: ShownService[], task: string | undefined) {
  const [lines, setLines] = useState<NumberedLine[]>();
  const [errors, setErrors] = useState<Record<string, ApiError | undefined>>({});
  const tasks = task ? 1 : services.reduce((sum, service) => sum + service.health.desired, 0);
  const tail = Math.min(TAIL, Math.ceil(TAIL_OF_ALL / Math.max(tasks, 1)));
  const sources = services.map(({ id, service }) => ({
    path: task ? `/tasks/${encodeURIComponent(task)}` : `/services/${id}`,
    hasTerminal: service.Spec.TaskTemplate.ContainerSpec?.TTY ?? false,
  }));
  useAbortable(
    (signal) => {
      const buffer = new LogBuffer();
      const render = throttled(() => setLines(buffer.read()), signal);
      setLines(undefined);
      setErrors({});
      for (const { path, hasTerminal } of sources) {
        const ended = (error?: ApiError) => setErrors((old) => ({ ...old, [path]: error }));
        const opened = () => {
          const add = buffer.connect();
          ended();
          render();
          return logReader(hasTerminal, (line) => {
            add(line);
            render();
          });
        };
        void persist(
          signal,
          () => stream(`${path}/logs?follow=1&stdout=1&stderr=1&timestamps=1&details=1&tail=${tail}`, signal, opened),
          ended,
        );
      }
    },
    [JSON.stringify(sources)],
  );
  return { sources, tail, lines, error: Object.values(errors).find(Boolean) };
}

const Line = ({ line, name }: { line: NumberedLine; name: string }) =>
  useMemo(
    () => (
      <div class={line.isError ? "line stderr" : "line"}>
        <time title={line.time}>{line.time && clock(Date.parse(line.time))}</time>{" "}
        <b class={`hue${hash(name) % 8}`} title={name}>
          {name}
        </b>{" "}
        <span>{line.text}</span>
      </div>
    ),
    [line, name],
  );

function extentOf({ read, matched, isDone }: LogSearch): string {
  if (!isDone) return `Searching: ${count(read, "line")} so far`;
  const shown = matched > MOST_LINES ? `; the newest ${MOST_LINES.toLocaleString("en")} are shown` : "";
  return `${matched.toLocaleString("en")} of all ${count(read, "line")} that the hosts keep${shown}`;
}

/** The most tasks in a menu. The list of tasks links to the others. */
export const MOST_CHOICES = 200;

export function Logs({ services }: { services: ShownService[] }) {
  const { q, stderr, task: chosen } = route.use().query;
  const only = services.length === 1 ? services[0] : undefined;
  const task = only && chosen;
  const { sources, tail, lines: recent, error } = useLogs(services.slice(0, MOST_SERVICES), task);
  const [paused, setPaused] = useState<NumberedLine[]>();
  const [showsAll, setShowsAll] = useState(false);
  const [length, setLength] = useState(WINDOW);
  const view = useRef<HTMLDivElement>(null);

  const known = useMemo(() => new Map(services.flatMap((service) => service.tasks).map((it) => [it.id, it.name])), [services]);
  const nameOf = (line: LogLine) => known.get(line.task) ?? (line.task.slice(0, 8) || "starling");
  const hasWords = matcher(q);
  const matches = (line: LogLine) => (!stderr || line.isError) && (!q || hasWords(`${nameOf(line)} ${line.text}`));
  const search = useLogSearch(sources, q || stderr || showsAll ? `${stderr ?? ""} ${q ?? ""}` : undefined, matches);
  const isLater = (line: LogLine) => line.task && line.time > (search?.ends.get(line.task) ?? "");
  const live = search ? [...search.lines, ...(search.isDone ? (recent ?? []).filter(isLater) : [])] : recent;
  const lines = paused ?? live;
  const found = (lines ?? []).filter(matches);

  const shown = found.slice(-length);
  const nameWidth = shown.reduce((most, line) => Math.max(most, nameOf(line).length), 0);

  const resume = () => {
    setPaused(undefined);
    setLength(WINDOW);
  };
  useLayoutEffect(resume, [task, q, stderr]);
  useLayoutEffect(() => {
    if (!paused) view.current?.scrollTo({ top: view.current.scrollHeight });
  });
  const scrolled = ({ scrollHeight, scrollTop, clientHeight }: HTMLElement) => {
    if (!paused && scrollHeight - scrollTop - clientHeight > NEAR_END) setPaused(live);
  };
  const choices = only?.tasks.filter((it, index) => it.id === task || (it.container && index < MOST_CHOICES));
  return (
    <div class="card fills">
      <div class="toolbar">
        <Search of="logs" />
        {choices && (
          <select aria-label="Task" value={task ?? ""} onChange={(event) => setQuery({ task: event.currentTarget.value })}>
            <option value="">All tasks</option>
            {choices.map((it) => (
              <option key={it.id} value={it.id}>
                {it.name} on {it.host} ({it.state})
              </option>
            ))}
          </select>
        )}
        <Toggle name="stderr">Only stderr</Toggle>
        <span class="muted end" role="status" aria-label="Extent">
          {search ? extentOf(search) : `${count(found.length, "line")}, from the last ${tail} of each task on`}
        </span>
        <button class={paused ? "button primary" : "button"} onClick={() => (paused ? resume() : setPaused(live))}>
          {paused ? "Resume" : "Pause"}
        </button>
      </div>
      {services.length > MOST_SERVICES && <Notice tone="warn">These are the logs of the first {MOST_SERVICES} services.</Notice>}
      {search?.gaps.map((gap) => (
        <Notice tone="warn" title="Lines may be missing.">
          {gap}
        </Notice>
      ))}
      {error && (
        <Notice tone="warn" title="The logs are interrupted.">
          {error.message}
        </Notice>
      )}
      <div
        class="logs"
        style={{ "--name-width": `${nameWidth}ch` }}
        role="log"
        aria-label="Log lines"
        aria-live="off"
        tabIndex={0}
        ref={view}
        onScroll={(event) => scrolled(event.currentTarget)}
      >
        {found.length > length && (
          <button
            class="button"
            onClick={() => {
              setPaused(lines);
              setLength(length + WINDOW);
            }}
          >
            Show earlier lines
          </button>
        )}
        {found.length <= length && found.length >= tail && !search && (
          <button
            class="button"
            onClick={() => {
              setPaused(undefined);
              setShowsAll(true);
            }}
          >
            Load all lines that the hosts keep
          </button>
        )}
        {shown.map((line) => (
          <Line key={line.number} line={line} name={nameOf(line)} />
        ))}
        {!lines && !error && <Loading />}
        {lines && found.length === 0 && search?.isDone !== false && (
          <Empty icon="events" title={search?.read ? "No lines match" : "No output yet"}>
            New lines appear as they are written.
          </Empty>
        )}
      </div>
    </div>
  );
}
