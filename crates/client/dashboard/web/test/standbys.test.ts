import assert from "node:assert/strict";
import { test } from "node:test";
import { copiedAgo, copyState } from "../src/model/standbys.ts";

const member = { NodeID: "w2", Host: "w2" };

test("an age of zero is a copy", () => {
  const members = [member, { ...member, Age: 0 }, { ...member, Age: 150e9 }];
  assert.deepEqual(members.map(copiedAgo), ["no copy yet", "0 seconds ago", "2 minutes ago"]);
});

test("a synchronous standby is in step or not", () => {
  const young = { ...member, Age: 1e9 };
  const states = [copyState(young), copyState(young, "commit"), copyState({ ...young, InStep: true }, "commit")];
  assert.deepEqual(states, ["1 second ago", "not in step", "in step"]);
});
