import assert from "node:assert/strict";
import { test } from "node:test";
import type { Traffic } from "../src/api/types.ts";
import { counterKey, intervalOf, ratesOf } from "../src/model/traffic.ts";
import { at } from "./objects.ts";

/** For each route: its 2xx and 5xx responses, then its three buckets. */
const reading = (second: number, routes: Record<string, number[]>, more: Partial<Traffic> = {}): Traffic => ({
  Since: at(0),
  Time: at(second),
  LatencyBounds: [10, 110],
  Routes: Object.entries(routes).map(([Route, [good = 0, bad = 0, ...Latency]]) => ({
    ServiceName: "web",
    Route,
    Responses: [0, good, 0, 0, bad],
    Latency,
  })),
  ...more,
});

const rates = (before: Traffic, now: Traffic, routes = ["a"]) =>
  ratesOf(
    intervalOf(before, now) ?? assert.fail(),
    routes.map((route) => counterKey("web", route)),
  );

const GAP = { perSecond: null, errors: null, median: null, p95: null };
const FIRST = reading(10, { a: [100, 50, 0, 0, 150] });

test("rates count only the growth, of one route or of several", () => {
  // The second route has had its first requests.
  const now = reading(12, { a: [115, 55, 10, 10, 150], b: [80, 0, 0, 0, 80] });
  assert.deepEqual(rates(FIRST, now), { perSecond: 10, errors: 25, median: 10, p95: 100 });
  assert.deepEqual(rates(FIRST, now, ["a", "b", "removed"]), { perSecond: 50, errors: 5, median: 110, p95: 110 });
});

test("a route without requests has no share of errors and no latency", () => {
  assert.deepEqual(rates(FIRST, { ...FIRST, Time: at(13) }), { ...GAP, perSecond: 0 });
  assert.deepEqual(rates(reading(1, {}, { Routes: null }), reading(2, {}, { Routes: null })), { ...GAP, perSecond: 0 });
  assert.equal(intervalOf(FIRST, FIRST), undefined);
});

test("counters that begin again, and a clock that is set back, leave a gap", () => {
  const grown = { a: [200, 50, 100, 0, 150] };
  assert.deepEqual(rates(FIRST, reading(12, grown, { Since: at(11) })), GAP);
  assert.deepEqual(rates(FIRST, reading(12, { a: [200, 0, 200, 0, 0] })), GAP);
  assert.deepEqual(rates(FIRST, reading(9, grown)), GAP);
});

test("a silent node leaves the others' rates, and its return causes no burst", () => {
  const silent = { Unanswered: [{ ID: "w1", Hostname: "w1", Reason: "timed out" }] };
  const [second, third] = [reading(11, { a: [101, 50, 1, 0, 150] }, silent), reading(12, { a: [103, 50, 3, 0, 150] }, silent)];
  assert.deepEqual([rates(FIRST, second).perSecond, rates(second, third).perSecond], [1, 2]);
  assert.deepEqual(rates(third, reading(13, { a: [900, 50, 800, 0, 150] })), GAP);
});
