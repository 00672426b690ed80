import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeStandbys } from "../src/api/types.ts";
import { problemsOf } from "../src/model/problems.ts";
import { copiedAgo, isUnprotected } from "../src/model/standbys.ts";
import { clusterOf, node } from "./objects.ts";

const claim = { Volume: "data", NodeID: "w1", Host: "w1", Status: "ready", Service: "db", Local: false };
const member = { NodeID: "w2", Host: "w2", Reachable: true, Overdue: false };

function problems(Standbys: Partial<VolumeStandbys>, Status = "ready") {
  const Claims = [{ ...claim, Status, Standbys: { Members: [member], ...Standbys } }];
  const all = problemsOf(clusterOf([node("w1")], [], []), { Volumes: null, Warnings: null, Starling: { Claims } });
  return all.map(({ tone, reason }) => `${tone}: ${reason}`);
}

test("standbys in trouble are problems, and a failed failover only while the host is away", () => {
  const Failover = { To: "w2", Phase: "failed", Error: "node w2 is down" };
  assert.deepEqual(problems({ Failover }), []);
  assert.deepEqual(problems({ Failover }, "down"), ["bad: Node w2 is down"]);
  assert.deepEqual(problems({ Obstacle: "too old", Shortage: "no node" }, "down"), ["bad: Too old", "warn: No node"]);
  const Members = [{ Error: "full" }, { Overdue: true }, { Overdue: true, Reachable: false }].map((it) => ({ ...member, ...it }));
  assert.deepEqual(problems({ Members }), [
    "warn: On w2: full",
    "warn: On w2: the copy is older than max-loss",
    "warn: The host w2 does not report its copy",
  ]);
});

test("an age of zero is a copy", () => {
  const members = [member, { ...member, Age: 0 }, { ...member, Age: 150e9 }];
  assert.deepEqual(members.map(copiedAgo), ["no copy yet", "0 seconds ago", "2 minutes ago"]);
});

test("a schedule or a standby protects a volume, and a label alone does not", () => {
  const cases = [
    claim,
    { ...claim, Standbys: { Members: [] } },
    { ...claim, Standbys: { Members: [member] } },
    { ...claim, Backups: { Every: 1 } },
  ];
  assert.deepEqual(cases.map(isUnprotected), [true, true, false, false]);
});
