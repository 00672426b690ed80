// Rates of routes, from two readings of their counters.
import type { Traffic } from "../api/types.ts";

/** The place of 5xx among the classes of status. */
const SERVER_ERRORS = 4;

interface Growth {
  requests: number;
  errors: number;
  latency: number[];
}

/** The time between two readings. */
export interface Interval {
  /** Its end, in Unix milliseconds. */
  time: number;
  seconds: number;
  bounds: number[];
  /** Only the routes that had requests, by `counterKey`. Absent if the readings cannot be compared. */
  routes?: Map<string, Growth>;
}

/** Null is a gap in a graph. Without requests, there is no share of errors and no latency. */
export interface Rates {
  perSecond: number | null;
  /** Percent. */
  errors: number | null;
  /** Milliseconds. */
  median: number | null;
  p95: number | null;
}

export const counterKey = (service: string, route: string) => `${service} ${route}`;

const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);
const minus = (now: number[], before: number[] = []) => now.map((value, index) => value - (before[index] ?? 0));

/** Returns nothing if the manager has repeated its last answer. */
export function intervalOf(before: Traffic, now: Traffic): Interval | undefined {
  if (now.Time === before.Time) return undefined;
  const time = Date.parse(now.Time);
  const gap = { time, seconds: (time - Date.parse(before.Time)) / 1000, bounds: now.LatencyBounds };
  // A node that answers again adds all requests of its silence, which would look like a burst.
  const silent = new Set(now.Unanswered?.map((node) => node.ID));
  if (now.Since !== before.Since || !(gap.seconds > 0) || before.Unanswered?.some((node) => !silent.has(node.ID))) return gap;
  const known = new Map(before.Routes?.map((it) => [counterKey(it.ServiceName, it.Route), it]));
  const routes = new Map<string, Growth>();
  for (const it of now.Routes ?? []) {
    const key = counterKey(it.ServiceName, it.Route);
    const [responses, latency] = [minus(it.Responses, known.get(key)?.Responses), minus(it.Latency, known.get(key)?.Latency)];
    if ([...responses, ...latency].some((growth) => growth < 0)) return gap;
    if (sum(responses) > 0) routes.set(key, { requests: sum(responses), errors: responses[SERVER_ERRORS] ?? 0, latency });
  }
  return { ...gap, routes };
}

/** As in Prometheus: linear within a bucket, and at most the highest bound. */
function quantile(share: number, counts: number[], bounds: number[]): number | null {
  let rank = share * sum(counts);
  if (rank === 0) return null;
  for (const [index, upper] of bounds.entries()) {
    const [count, lower] = [counts[index] ?? 0, bounds[index - 1] ?? 0];
    if (rank <= count) return lower + ((upper - lower) * rank) / count;
    rank -= count;
  }
  return bounds.at(-1) ?? null;
}

/** The rates of these routes together. */
export function ratesOf(interval: Interval | undefined, keys: string[]): Rates {
  if (!interval?.routes) return { perSecond: null, errors: null, median: null, p95: null };
  const { routes, seconds, bounds } = interval;
  const latency: number[] = [];
  let [requests, errors] = [0, 0];
  for (const key of keys) {
    const growth = routes.get(key);
    if (!growth) continue;
    requests += growth.requests;
    errors += growth.errors;
    growth.latency.forEach((count, index) => (latency[index] = (latency[index] ?? 0) + count));
  }
  return {
    perSecond: requests / seconds,
    errors: requests > 0 ? (100 * errors) / requests : null,
    median: quantile(0.5, latency, bounds),
    p95: quantile(0.95, latency, bounds),
  };
}
