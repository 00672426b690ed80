import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeBackups } from "../src/api/types.ts";
import { backupStates } from "../src/model/backups.ts";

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
    [{ Run: { ...Run, Phase: "checking" }, Checks: { Overdue: true } }, ["Checking", "Check overdue"]],
    [{ Checks: { Error: "code 1" }, ShrunkFrom: "4f2a" }, ["Check failed", "Shrunk"]],
    [{ Checks: { Error: "cut" }, Damage: "cut" }, ["Damaged"]],
    [{ LastGood, Overdue: true }, ["Overdue"]],
    [{ Failure, Overdue: true }, ["Overdue, failed"]],
  ];
  for (const [backups, labels] of cases)
    assert.deepEqual(
      backupStates(backups).map((it) => it.label),
      labels,
    );
});
