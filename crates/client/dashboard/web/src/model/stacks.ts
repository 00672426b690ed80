// The revisions of a stack in plain words.
import type { StackRevision } from "../api/stacks.ts";
import { capital } from "./format.ts";
import type { Status, Tone } from "./tasks.ts";

const TONES: Record<string, Tone> = { running: "busy", "awaiting promotion": "warn", succeeded: "good", failed: "bad", returned: "bad" };
const LABELS: Record<string, string> = { running: "In progress", returned: "Failed and returned" };

export const outcomeOf = (outcome: string): Status => ({ label: LABELS[outcome] ?? capital(outcome), tone: TONES[outcome] ?? "idle" });

export function causeOf({ Cause, Restores, Atomic, User }: StackRevision): string {
  const target = Restores ? `revision ${Restores}` : "no services";
  const cause = {
    deploy: Atomic ? "Atomic deploy" : "Deploy",
    rollback: `Rollback to ${target}`,
    return: `Automatic return to ${target}`,
    found: "Changes outside a recorded deploy",
  }[Cause];
  return `${cause ?? capital(Cause)}${User ? ` by ${User}` : ""}`;
}

/** The revision of the stack that a service runs. */
export function versionOf(last: StackRevision, service: string): Status {
  const runs = last.Services.find(({ Name }) => Name === service)?.Runs;
  if (!runs) return { label: "Not recorded", tone: "idle" };
  return runs === last.Number ? { label: `${runs}`, tone: "idle" } : { label: `${runs}, not ${last.Number}`, tone: "warn" };
}

/** The revision whose failure explains the present state: the last, or the one that the last has undone. */
export function lastFailed(revisions: StackRevision[]): StackRevision | undefined {
  return revisions.slice(revisions.at(-1)?.Cause === "return" ? -2 : -1).findLast((it) => it.Failure);
}

/** The digits of a commit that are shown, as in `stack history`. */
const COMMIT_DIGITS = 12;

export function sourceOf({ Commit, Dirty, Message }: NonNullable<StackRevision["Source"]>): string {
  const commit = Commit && `Commit ${Commit.slice(0, COMMIT_DIGITS)}${Dirty ? " (dirty)" : ""}`;
  return [commit, Message].filter(Boolean).join(": ");
}
