import assert from "node:assert/strict";
import { test } from "node:test";
import { copiedAgo } from "../src/model/standbys.ts";

const member = { NodeID: "w2", Host: "w2" };

test("an age of zero is a copy", () => {
  const members = [member, { ...member, Age: 0 }, { ...member, Age: 150e9 }];
  assert.deepEqual(members.map(copiedAgo), ["no copy yet", "0 seconds ago", "2 minutes ago"]);
});
