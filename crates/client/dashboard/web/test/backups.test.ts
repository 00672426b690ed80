import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeBackups, VolumeList } from "../src/api/types.ts";
import { backupStates } from "../src/model/backups.ts";
import { problemsOf } from "../src/model/problems.ts";
import { clusterOf, node } from "./objects.ts";

const LastGood = { Run: "1", Time: "2026-01-01T00:00:00Z" };
const Failure = { Run: "2", Error: "the disk is full" };
const Run = { ID: "3" };

test("a backup's activity and its trouble are both shown", () => {
  const cases: [VolumeBackups | undefined, string[]][] = [
    [undefined, []],
    [{ LastGood }, []],
    [{ Requested: LastGood.Time }, ["Waiting"]],
    [{ Requested: LastGood.Time, Run }, ["In progress"]],
    [{ Failure }, ["Failed"]],
    [{ LastGood, Failure, Run }, ["In progress", "Failed"]],
    [{ LastGood, Failure: { ...Failure, Run: LastGood.Run } }, ["Pruning failed"]],
    [{ LastGood, Overdue: true }, ["Overdue"]],
    [{ Failure, Overdue: true }, ["Overdue, failed"]],
  ];
  for (const [backups, labels] of cases)
    assert.deepEqual(
      backupStates(backups).map((it) => it.label),
      labels,
    );
});

test("failed and overdue backups are problems while there is a target, and missing ones never", () => {
  const states = { bare: undefined, good: { LastGood }, first: { Run }, full: { Failure }, late: { Overdue: true } };
  const claim = { NodeID: "w1", Host: "w1", Status: "ready", Service: "db", Local: false };
  const Claims = Object.entries(states).map(([Volume, Backups]) => ({ ...claim, Volume, ...(Backups && { Backups }) }));
  const list = { Volumes: null, Warnings: null, Starling: { Claims } };
  const problems = (volumes: VolumeList) =>
    problemsOf(clusterOf([node("w1")], [], []), volumes).map(({ title, reason }) => `${title}. ${reason}`);
  assert.deepEqual(problems({ ...list, StarlingBackups: {} }), [
    "Backup of volume full: failed. The disk is full",
    "Backup of volume late: overdue. Its host w1 has missed the schedule",
  ]);
  assert.deepEqual(problems(list), []);
});
