import assert from "node:assert/strict";
import { test } from "node:test";
import { counted, linkOf, toneOf } from "../src/model/problems.ts";

const problem = { ID: "kind/a", Kind: "kind", Severity: "error", Problem: "it is down", Remedy: "start it" };

test("notes do not count, and an unknown severity does", () => {
  const Problems = ["error", "warning", "note", "new"].map((Severity) => ({ ...problem, Severity }));
  assert.deepEqual(counted({ Problems }).map(toneOf), ["bad", "warn", "warn"]);
});

test("a problem links to its most specific object", () => {
  const objects = [{ Volume: "data", Service: "db" }, { Service: "db", Stack: "a" }, { Stack: "a/b" }, { NodeID: "n" }, {}];
  assert.deepEqual(
    objects.map((it) => linkOf({ ...problem, ...it })),
    ["#/volumes?q=data", "#/services/db", "#/stacks/a%2Fb", "#/nodes/n", undefined],
  );
});
