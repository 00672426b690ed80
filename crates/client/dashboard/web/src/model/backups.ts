// The state of a volume's backups, in the words of `starling volume ls`.
import type { VolumeBackups } from "../api/types.ts";
import type { Status } from "./tasks.ts";

/** No service is broken by a missing backup, so none of these is severe. */
function backupTrouble({ Failure, LastGood, Overdue }: VolumeBackups = {}): Status | undefined {
  if (Overdue) return { label: Failure ? "Overdue, failed" : "Overdue", tone: "warn" };
  return Failure && { label: Failure.Run === LastGood?.Run ? "Pruning failed" : "Failed", tone: "warn" };
}

function doubts({ Damage, Checks, ShrunkFrom }: VolumeBackups): Status[] {
  const check = Damage ? "Damaged" : Checks?.Error ? "Check failed" : Checks?.Overdue && "Check overdue";
  return [check, ShrunkFrom && "Shrunk"].flatMap((label) => (label ? { label, tone: "warn" } : []));
}

/** A run does not hide the trouble before it, which lasts until a run succeeds. */
export function backupStates(backups: VolumeBackups = {}): Status[] {
  const label = backups.Run?.Phase === "checking" ? "Checking" : backups.Run ? "In progress" : backups.Requested && "Waiting";
  const activity: Status | undefined = label ? { label, tone: "busy" } : undefined;
  return [activity, backupTrouble(backups), ...doubts(backups)].filter((it) => it !== undefined);
}
