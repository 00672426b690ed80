// The state of a volume's standby copies.
import type { Claim, StandbyMember } from "../api/types.ts";
import { count, relative } from "./format.ts";
import type { Status } from "./tasks.ts";

export interface Trouble extends Status {
  reason: string;
}

/** "20 seconds ago". Seconds matter, because a failover loses their writes. */
export function copiedAgo({ Age }: StandbyMember): string {
  if (Age === undefined) return "no copy yet";
  const seconds = Math.ceil(Age / 1e9);
  return seconds < 60 ? `${count(seconds, "second")} ago` : relative(0, seconds * 1000);
}

function ofMember({ Host, Reachable, Overdue, Error }: StandbyMember): Trouble[] {
  if (!Overdue && !Error) return [];
  if (!Reachable) return [{ label: "Unreachable", tone: "warn", reason: `the host ${Host} does not report its copy` }];
  return [{ label: Overdue ? "Overdue" : "Failing", tone: "warn", reason: `on ${Host}: ${Error ?? "the copy is older than max-loss"}` }];
}

/** Only a failover that does not happen keeps a service from running. Its failure matters until the host is back. */
export function standbyTroubles({ Standbys, Status }: Claim): Trouble[] {
  if (!Standbys) return [];
  const { Obstacle, Failover, Shortage, Members } = Standbys;
  const all: Trouble[] = [];
  if (Obstacle) all.push({ label: "Failover blocked", tone: "bad", reason: Obstacle });
  else if (Failover?.Error && ["down", "removed"].includes(Status))
    all.push({ label: "Failover failed", tone: "bad", reason: Failover.Error });
  if (Shortage) all.push({ label: "Too few", tone: "warn", reason: Shortage });
  return [...all, ...Members.flatMap(ofMember)];
}

export const isUnprotected = ({ Backups, Standbys }: Claim) => !Backups?.LastGood && !Backups?.Every && !Standbys?.Members.length;
