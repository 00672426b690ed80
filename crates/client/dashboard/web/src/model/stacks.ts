// The revisions of a stack in plain words.
import type { StackHistory, StackRestore, StackRevision } from "../api/stacks.ts";
import type { ShownService } from "./cluster.ts";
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

/** Whether the service's last update is that of the stack's last revision. */
export function isOfRelease({ Revisions }: StackHistory, { name, service }: ShownService): boolean {
  const member = Revisions.at(-1)?.Services.find(({ Name }) => Name === name);
  if (!member || member.Action === "keep") return false;
  // A failure action's rollback is a revision of the service, but is the outcome of that update.
  const isUndone = service.UpdateStatus?.State?.startsWith("rollback") && Revisions.at(-1)?.Failure;
  return member.Revision === service.Starling?.Revision || Boolean(isUndone);
}

/** The services that a rollback to this revision changes. */
export const changedSince = ({ Revisions }: StackHistory, to: number) =>
  Revisions.filter(({ Number }) => Number > to).flatMap(({ Services }) => Services.flatMap((it) => (it.Action === "keep" ? [] : it.Name)));

export const isOpen = ({ Phase }: StackRestore) => Phase !== "succeeded" && Phase !== "failed";

const PHASES: Record<string, string> = {
  copying: "copies the backups while the services run",
  stopping: "stops the services",
  switching: "switches the volumes",
  succeeded: "has succeeded",
  failed: "has failed",
};

export const phaseOf = (phase: string) => PHASES[phase] ?? phase;

/** The digits of a commit that are shown, as in `stack history`. */
const COMMIT_DIGITS = 12;

export function sourceOf({ Commit, Dirty, Message }: NonNullable<StackRevision["Source"]>): string {
  const commit = Commit && `Commit ${Commit.slice(0, COMMIT_DIGITS)}${Dirty ? " (dirty)" : ""}`;
  return [commit, Message].filter(Boolean).join(": ");
}
