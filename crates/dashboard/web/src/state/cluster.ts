// Keeps the mirror of the cluster up to date, and knows whether it is.
import { ApiError, asApiError, filtered, get } from "../api/http.ts";
import { documents, pause, persist, stream } from "../api/socket.ts";
import type { ClusterEvent } from "../api/types.ts";
import { type Cluster, join } from "../model/cluster.ts";
import { EVENT_TYPES } from "../model/events.ts";
import { type List, Mirror } from "../model/mirror.ts";
import { cell } from "./cell.ts";
import { readSession } from "./session.ts";

/** Milliseconds between two reads, during which events accumulate. Slow reads get as long a pause as they took. */
const COALESCE = 200;
/** Milliseconds between reads of what changes without an event. They also detect a lost quorum, which has none. */
const SILENT_CHANGES = 5000;
/** Milliseconds after which a list of nodes has failed. An election takes less. */
const LEADER_WAIT = 8000;

export const cluster = cell<Cluster | undefined>(undefined);
/** Why the cluster that is shown may be out of date. */
export const outage = cell<ApiError | undefined>(undefined);
/** For each type of object that is not mirrored, a number that changes when its list should be read again. */
export const generations = cell<Record<string, number>>({});

let mirror: Mirror | undefined;
let wake = () => {};

/** Adds the ended tasks of a service to the mirror. */
export function needHistory(service: string) {
  mirror?.needHistory(service);
  if (mirror?.isStale) wake();
}

async function refreshForever(own: Mirror, changedTypes: Set<string>, signal: AbortSignal) {
  let silentAt = performance.now();
  while (!signal.aborted) {
    const begun = performance.now();
    // A service or a node that was removed since the last read makes a list of tasks fail.
    await own.refresh().catch((error: unknown) => (asApiError(error).status === 404 ? own.refresh() : Promise.reject(asApiError(error))));
    signal.throwIfAborted();
    const joined = join(own);
    // The reason why a service lacks tasks is in those that have ended.
    for (const { id, health } of joined.services) if (health.ready < health.desired) own.needHistory(id);
    cluster.set(joined);
    outage.set(undefined);
    const known = generations.get();
    if (changedTypes.size > 0)
      generations.set({ ...known, ...Object.fromEntries([...changedTypes].map((type) => [type, (known[type] ?? 0) + 1])) });
    changedTypes.clear();

    await pause(Math.max(COALESCE, performance.now() - begun), signal);
    for (;;) {
      if (!document.hidden && performance.now() - silentAt >= SILENT_CHANGES) {
        silentAt = performance.now();
        own.markSilent(joined);
      }
      if (own.isStale || changedTypes.size > 0) break;
      const woken = new AbortController();
      wake = () => woken.abort();
      await pause(SILENT_CHANGES, woken.signal);
      signal.throwIfAborted();
    }
  }
}

/** Follows the cluster until the stream of events ends or a read fails. */
async function follow(outer: AbortSignal) {
  const attempt = new AbortController();
  const signal = AbortSignal.any([outer, attempt.signal]);
  const list: List = (path, filters) => get(filtered(path, filters), { signal, timeout: path === "/nodes" ? LEADER_WAIT : undefined });
  const changedTypes = new Set(EVENT_TYPES);
  try {
    await readSession(signal);
    await new Promise<void>((resolve, reject) => {
      // The lists are read after the stream has opened, so that no change falls between them.
      const opened = () => {
        const own = (mirror = new Mirror(list));
        refreshForever(own, changedTypes, signal).catch(reject);
        return documents((event: ClusterEvent) => {
          own.mark(event);
          if (event.Type !== "task") changedTypes.add(event.Type);
          wake();
        });
      };
      stream(filtered("/events", { type: EVENT_TYPES }), signal, opened).then(resolve, reject);
    });
  } finally {
    attempt.abort();
  }
}

export function followCluster(signal: AbortSignal) {
  const ended = (error?: ApiError) => outage.set(error ?? new ApiError(502, "The stream of events has ended."));
  void persist(signal, () => follow(signal), ended);
}
