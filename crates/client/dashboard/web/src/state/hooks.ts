import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, asApiError, filtered, get } from "../api/http.ts";
import { documents, pause, persist, stream } from "../api/socket.ts";
import type { ClusterEvent } from "../api/types.ts";
import { type ShownEvent, describe, isNotable } from "../model/events.ts";
import { generations } from "./cluster.ts";

/** Milliseconds until a failed read is tried again. */
const RETRY = 5000;
/** Milliseconds between two reads of a path, during which changes accumulate. */
const REST = 500;
/** Milliseconds between two renderings of a stream. */
const RENDER_INTERVAL = 150;
/** The events that a page keeps. */
const MOST_EVENTS = 2000;

/** An effect that gets a signal instead of returning a function to clean up. */
export function useAbortable(effect: (signal: AbortSignal) => unknown, inputs: unknown[]) {
  useEffect(() => {
    const controller = new AbortController();
    effect(controller.signal);
    return () => controller.abort();
  }, inputs);
}

/** Returns a function that calls `render` soon, once for any number of calls. */
export function throttled(render: () => void, signal: AbortSignal): () => void {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    setTimeout(() => {
      isDue = false;
      if (!signal.aborted) render();
    }, RENDER_INTERVAL);
  };
}

export interface Loaded<T> {
  value?: T;
  error?: ApiError;
  isLoading: boolean;
  /** The version for which the value was asked, and when it arrived. */
  version?: unknown;
  at?: number;
}

/** Reads `path`, and again when `version` changes. The last value stays meanwhile, and after a failure. */
export function useGet<T>(path: string | undefined, version?: unknown, exact = false): Loaded<T> {
  const [state, setState] = useState<Loaded<T>>({ isLoading: true });
  // A change does not cancel the read in progress: in a busy cluster, none would ever complete.
  const [asked, ask] = useState(version);
  const newest = useRef(version);
  newest.current = version;
  const isDue = version !== asked && !state.isLoading;
  useEffect(() => {
    const timer = isDue ? setTimeout(() => ask(newest.current), REST) : undefined;
    return () => clearTimeout(timer);
  }, [isDue, asked]);
  useAbortable(
    async (signal) => {
      const isAborted = () => signal.aborted;
      while (path && !isAborted()) {
        setState((old) => ({ ...old, isLoading: true }));
        try {
          return setState({ value: await get<T>(path, { signal, exact }), isLoading: false, version: asked, at: Date.now() });
        } catch (failure) {
          if (isAborted()) return;
          const error = asApiError(failure);
          setState(({ value }) => ({ value, error, isLoading: false }));
          if (error.status === 403 || error.status === 501) return;
          await pause(RETRY, signal);
        }
      }
    },
    [path, asked],
  );
  return state;
}

/** Reads a list, and again after events of these types. */
export function useList<T>(path: string | undefined, ...types: string[]): Loaded<T> {
  const known = generations.use();
  return useGet(path, types.map((type) => known[type]).join());
}

/** The events that the manager has kept and those that follow, the newest first. */
export function useEvents(types: string[]): Loaded<ShownEvent[]> {
  const [state, setState] = useState<Loaded<ShownEvent[]>>({ isLoading: true });
  useAbortable(
    (signal) => {
      let events = new Map<string, ShownEvent>();
      const trim = () => {
        const value = [...events.values()].sort((a, b) => a.time - b.time).slice(-MOST_EVENTS);
        events = new Map(value.map((event) => [event.key, event]));
        return value;
      };
      const render = throttled(() => setState({ value: trim().reverse(), isLoading: false }), signal);
      const opened = () => {
        render();
        return documents((received: ClusterEvent) => {
          if (!isNotable(received)) return;
          const event = describe(received);
          events.set(event.key, event);
          if (events.size > 2 * MOST_EVENTS) trim();
          render();
        });
      };
      const path = `${filtered("/events", { type: types })}&since=1`;
      return persist(
        signal,
        () => stream(path, signal, opened),
        (error) => setState(({ value }) => ({ value, error, isLoading: false })),
      );
    },
    [types.join()],
  );
  return state;
}

/** A number that changes every so many milliseconds, for reading what has no events. */
export function useTicks(interval: number): number {
  const [ticks, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || setTicks((old) => old + 1), interval);
    return () => clearInterval(timer);
  }, [interval]);
  return ticks;
}

export const useMinutes = () => useTicks(60_000);
