import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { rollBackStack } from "../src/actions/stacks.ts";
import type { StackRevision } from "../src/api/stacks.ts";
import { causeOf, lastFailed, sourceOf, versionOf } from "../src/model/stacks.ts";
import { at } from "./objects.ts";

const revision = (Number: number, more: Partial<StackRevision> = {}) => ({
  Number,
  CreatedAt: at(0),
  Cause: "deploy",
  Outcome: "succeeded",
  Services: [],
  ...more,
});
const member = (Name: string, Runs?: number) => ({ Name, Action: "update", Image: "app:1", Runs });

test("a revision says who caused it, and where it went back to", () => {
  const all = [{ Atomic: true, User: "ci" }, { Cause: "rollback", Restores: 1 }, { Cause: "return" }];
  assert.deepEqual(
    all.map((it) => causeOf(revision(3, it))),
    ["Atomic deploy by ci", "Rollback to revision 1", "Automatic return to no services"],
  );
});

test("a service that has not reached the last revision stands out", () => {
  const last = revision(2, { Services: [member("job", 2), member("web", 1), member("edited")] });
  assert.deepEqual(
    ["job", "web", "edited", "added"].map((name) => versionOf(last, name).label),
    ["2", "1, not 2", "Not recorded", "Not recorded"],
  );
});

test("a failure outlasts its return, but not the next deploy", () => {
  const failed = revision(2, { Failure: { Service: "web", Message: "exit 1" } });
  assert.equal(lastFailed([revision(1), failed]), failed);
  assert.equal(lastFailed([failed, revision(3, { Cause: "return" })]), failed);
  assert.equal(lastFailed([failed, revision(3)]), undefined);
});

function daemon(context: TestContext) {
  const state = { Revisions: [revision(2)], Services: [member("web")], Notes: [], Plan: { Notes: [] }, writes: [] as string[] };
  Object.defineProperty(globalThis, "localStorage", { value: { getItem: () => null }, configurable: true });
  context.mock.method(globalThis, "fetch", (path: string, { method }: RequestInit) => {
    if (method === "POST" && !path.includes("dryRun=1")) state.writes.push(path);
    return Promise.resolve(Response.json(state));
  });
  return state;
}

test("a rollback applies only what its dry run has shown", async (context) => {
  const state = daemon(context);
  for (const change of [() => state.Revisions.push(revision(3)), () => state.Services.push(member("db"))]) {
    const { apply } = await rollBackStack("a/b", 1);
    change();
    await assert.rejects(apply, { status: 409 });
  }
  await (await rollBackStack("a/b", 1)).apply();
  assert.deepEqual(state.writes, ["/api/v1.52/stacks/a%2Fb/rollback?to=1&after=3"]);
});

test("a revision names its commit and its message", () => {
  assert.equal(sourceOf({ Commit: "0123456789abcdef", Dirty: true, Message: "Fix" }), "Commit 0123456789ab (dirty): Fix");
  assert.equal(sourceOf({ Message: "Fix" }), "Fix");
});
