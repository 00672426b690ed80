// How the daemon's list of problems is shown. Only the daemon decides what a problem is.
import type { Problem, ProblemList } from "../api/types.ts";
import { href } from "./route.ts";
import type { Tone } from "./tasks.ts";

export const SEVERITY: Record<Tone, number> = { bad: 0, warn: 1, busy: 2, good: 3, idle: 4 };
export const isTrouble = ({ tone }: { tone: Tone }) => tone === "bad" || tone === "warn";

export const toneOf = ({ Severity }: { Severity: string }): Tone => (Severity === "error" ? "bad" : Severity === "note" ? "idle" : "warn");

/** The list without its notes. */
export const counted = (list?: ProblemList) => list?.Problems.filter(({ Severity }) => Severity !== "note") ?? [];

/** The page of the most specific object that the problem names. */
export function linkOf({ Volume, Service, Stack, NodeID }: Problem): string | undefined {
  if (Volume) return href(["volumes"], { q: Volume });
  if (Service) return href(["services", Service]);
  if (Stack) return href(["stacks", Stack]);
  return NodeID && href(["nodes", NodeID]);
}
