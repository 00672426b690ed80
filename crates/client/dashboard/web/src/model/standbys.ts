// The state of a volume's standby copies.
import type { StandbyMember } from "../api/types.ts";
import { count, relative } from "./format.ts";

/** "20 seconds ago". Seconds matter, because a failover loses their writes. */
export function copiedAgo({ Age }: StandbyMember): string {
  if (Age === undefined) return "no copy yet";
  const seconds = Math.ceil(Age / 1e9);
  return seconds < 60 ? `${count(seconds, "second")} ago` : relative(0, seconds * 1000);
}

/** A synchronous standby takes over only while it is in step, whatever its age. */
export function copyState(member: StandbyMember, sync?: string): string {
  if (!sync || member.Age === undefined) return copiedAgo(member);
  return member.InStep ? "in step" : "not in step";
}
