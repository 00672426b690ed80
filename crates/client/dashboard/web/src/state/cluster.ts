// Keeps the mirror of the cluster up to date, and knows whether it is.
import { ApiError, asApiError, filtered, get } from "../api/http.ts";
import { documents, pause, persist, stream } from "../api/socket.ts";
import type { ClusterEvent } from "../api/types.ts";
import { type Cluster, join } from "../model/cluster.ts";
import { EVENT_TYPES } from "../model/events.ts";
import { replicasOf } from "../model/health.ts";
import { type List, Mirror } from "../model/mirror.ts";
import { cell } from "./cell.ts";
import { readSession } from "./session.ts";

/** Milliseconds between two reads, during which events accumulate. Slow reads get as long a pause as they took. */
const COALESCE = 200;
/** Milliseconds between reads of what changes without an event. They also detect a lost quorum, which has none. */
const SILENT_CHANGES = 5000;
/** Milliseconds after which a list of nodes has failed. An election takes less. */
const LEADER_WAIT = 8000;
/** Milliseconds without those reads, in a hidden tab or on a sleeping computer, after which events may have been lost unnoticed. */
const LONGEST_GAP = 60_000;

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

/** Returns after a gap, when the stream and the mirror have to be replaced. */
async function refreshUntilGap(own: Mirror, changedTypes: Set<string>, signal: AbortSignal) {
  async function read() {
    // A service or a node that was removed since the last read makes a list of tasks fail.
    await own.refresh().catch((error: unknown) => (asApiError(error).status === 404 ? own.refresh() : Promise.reject(asApiError(error))));
    signal.throwIfAborted();
    return join(own);
  }
  // Unlike `performance.now`, this clock runs while the computer sleeps.
  let silentAt = Date.now();
  for (;;) {
    const begun = performance.now();
    let joined = await read();
    // The reason why a service lacks tasks is in those that have ended. Without them, one that has failed would show as starting.
    // Only they show that a global service lacks any.
    const unclear = joined.services.filter(({ service, health }) => health.ready < health.desired || replicasOf(service) === undefined);
    if (unclear.filter(({ id }) => own.needHistory(id)).length > 0) joined = await read();
    cluster.set(joined);
    outage.set(undefined);
    const known = generations.get();
    if (changedTypes.size > 0)
      generations.set({ ...known, ...Object.fromEntries([...changedTypes].map((type) => [type, (known[type] ?? 0) + 1])) });
    changedTypes.clear();

    await pause(Math.max(COALESCE, performance.now() - begun), signal);
    for (;;) {
      signal.throwIfAborted();
      const gap = Math.abs(Date.now() - silentAt);
      if (!document.hidden && gap >= SILENT_CHANGES) {
        if (gap > LONGEST_GAP) return;
        silentAt = Date.now();
        own.markSilent(joined);
      }
      if (own.isStale || changedTypes.size > 0) break;
      const woken = new AbortController();
      wake = () => woken.abort();
      await pause(SILENT_CHANGES, woken.signal);
    }
  }
}

/** Follows the cluster until a gap. Fails if the stream of events ends or a read fails. */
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
        refreshUntilGap(own, changedTypes, signal).then(resolve, reject);
        return documents((event: ClusterEvent) => {
          own.mark(event);
          if (event.Type !== "task") changedTypes.add(event.Type);
          wake();
        });
      };
      const ended = () => reject(new ApiError(502, "The stream of events has ended."));
      stream(filtered("/events", { type: EVENT_TYPES }), signal, opened).then(ended, reject);
    });
  } finally {
    attempt.abort();
  }
}

export function followCluster(signal: AbortSignal) {
  const ended = (error?: ApiError) => error && outage.set(error);
  void persist(signal, () => follow(signal), ended);
}
