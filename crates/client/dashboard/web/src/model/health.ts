// The state of a service in plain words, and the reason for it.
import { isPredicate } from "../api/released.ts";
import type { Service } from "../api/types.ts";
import { capital } from "./format.ts";
import { type Phase, type Status, type Task, hasEnded, hasFailed, isWanted } from "./tasks.ts";

export interface ShownTask extends Task {
  name: string;
  serviceName: string;
  host: string;
  phase: Phase;
}

export interface Health extends Status {
  /** Running tasks, or the completed ones of a job. */
  ready: number;
  desired: number;
  /** Running tasks that an update has yet to replace. */
  outdated: number;
  reason: string;
}

export const isJob = ({ Spec: { Mode } }: Service) => Boolean(Mode.ReplicatedJob ?? Mode.GlobalJob);

export const isUpdating = (service: Service) =>
  ["updating", "paused", "rollback_started", "rollback_paused"].includes(service.UpdateStatus?.State ?? "");

export function modeOf({ Spec: { Mode } }: Service): string {
  if (Mode.ReplicatedJob) return "replicated job";
  if (Mode.GlobalJob) return "global job";
  return Mode.Global ? "global" : "replicated";
}

/** The number of tasks that the spec asks for; a global service has none. */
export function replicasOf({ Spec: { Mode } }: Service): number | undefined {
  if (Mode.Global ?? Mode.GlobalJob) return undefined;
  return Mode.ReplicatedJob ? (Mode.ReplicatedJob.TotalCompletions ?? 1) : (Mode.Replicated?.Replicas ?? 1);
}

const slotOf = (task: ShownTask) => task.name;
const slots = (tasks: ShownTask[]) => new Set(tasks.map(slotOf));
const newest = (tasks: ShownTask[]) =>
  tasks.reduce<ShownTask | undefined>((best, task) => (best && best.created >= task.created ? best : task), undefined);

function endOf({ name, state, error }: ShownTask): string {
  const verb = { complete: "exited with status 0", rejected: "was rejected", failed: "failed" }[state] ?? "stopped";
  return `${name} ${verb}${error && `: ${error.replace(/^task: /, "")}`}`;
}

/** Why slots are not served: what a task waits for, else how the last attempt in such a slot ended. */
function reasonOf(tasks: ShownTask[], served: Set<string>, desired: number | undefined): string {
  const wanted = slots(tasks.filter(isWanted));
  const open = tasks.filter((task) => !served.has(slotOf(task)) && (wanted.has(slotOf(task)) || wanted.size < (desired ?? 0)));
  const waiting = open.find((task) => isWanted(task) && !hasEnded(task) && task.error);
  const last = newest(open.filter((task) => hasEnded(task) && (!waiting || slotOf(task) === slotOf(waiting))));
  // A task that waits for its restart does not say what went wrong before.
  if (waiting && last && waiting.reason === "restart-delay") return `${endOf(last)}; ${waiting.error}`;
  if (waiting) return `${waiting.name}${isPredicate(waiting.error) ? "" : ":"} ${waiting.error}`;
  const lost = open.find((task) => isWanted(task) && task.phase === "lost");
  if (lost) return `${lost.name}: host ${lost.host} is down`;
  return last && (hasFailed(last) || last.state === "complete") ? endOf(last) : "";
}

function jobHealth(service: Service, all: ShownTask[]): Health {
  const tasks = all.filter((task) => task.iteration === undefined || task.iteration === service.JobStatus?.JobIteration.Index);
  const done = slots(tasks.filter((task) => task.state === "complete"));
  const desired = replicasOf(service) ?? slots(tasks).size;
  const reason = done.size < desired ? reasonOf(tasks, done, desired) : "";
  const health = (label: string, tone: Status["tone"], why = "") => ({ label, tone, ready: done.size, desired, outdated: 0, reason: why });
  const run = service.Starling?.Schedule?.LastRun?.State;
  if (service.Spec.Starling?.Stopped) return health("Stopped", "idle");
  if (run === "failed" || run === "timed out") return health(capital(run), "bad", reason || `the last run ${run}`);
  if (service.Spec.Starling?.Schedule && run !== "running")
    return run === "succeeded" ? health("Succeeded", "good") : health("Scheduled", "idle");
  if (service.UpdateStatus?.State === "paused") return health("Paused", "warn", service.UpdateStatus.Message);
  if (tasks.length > 0 && done.size >= desired) return health("Succeeded", "good");
  const active = tasks.filter((task) => isWanted(task) && !hasEnded(task));
  if (active.length === 0) return reason ? health("Failed", "bad", reason) : health("Waiting", "idle", service.UpdateStatus?.Message);
  return reason ? health(tasks.some(hasFailed) ? "Retrying" : "Waiting", "warn", reason) : health("Running", "busy");
}

/** The slots of a global service: those with a task, and those whose last task failed although it could run there. */
function globalSlots(tasks: ShownTask[], couldRun: (task: Task) => boolean): number {
  const last = new Map(tasks.toSorted((a, b) => a.created - b.created).map((task) => [slotOf(task), task]));
  return slots([...tasks.filter(isWanted), ...[...last.values()].filter((task) => hasFailed(task) && couldRun(task))]).size;
}

/** The slots whose last task has exited with 0 and is not restarted. A service with ports or routes has stopped instead. */
function finishedSlots({ Spec, Endpoint }: Service, tasks: ShownTask[]): number {
  const isServer = Boolean(Endpoint?.Ports?.length) || Object.keys(Spec.Labels ?? {}).some((key) => key.startsWith("starling.route"));
  if (isServer || !["none", "on-failure"].includes(Spec.TaskTemplate.RestartPolicy?.Condition ?? "")) return 0;
  const last = new Map(tasks.toSorted((a, b) => a.created - b.created).map((task) => [slotOf(task), task]));
  return [...last.values()].filter((task) => task.state === "complete").length;
}

export function healthOf(service: Service, tasks: ShownTask[], couldRun: (task: Task) => boolean): Health {
  if (isJob(service)) return jobHealth(service, tasks);
  const served = slots(tasks.filter((task) => task.phase === "running" || task.phase === "outdated"));
  const desired = replicasOf(service) ?? globalSlots(tasks, couldRun);
  const [ready, outdated] = [served.size, slots(tasks.filter((task) => task.phase === "outdated")).size];
  const candidates =
    replicasOf(service) === undefined ? tasks.filter((task) => isWanted(task) || !hasFailed(task) || couldRun(task)) : tasks;
  const reason = ready < desired ? reasonOf(candidates, served, desired) : "";
  const health = (label: string, tone: Status["tone"], why = reason) => ({ label, tone, ready, desired, outdated, reason: why });
  const { State: state, Message: message = "" } = service.UpdateStatus ?? {};
  if (service.Spec.Starling?.Stopped) return health("Stopped", "idle");
  // The rest of the daemon's message names commands, for which the page has buttons.
  if (service.Starling?.Canary === "healthy") return health("Awaiting promotion", "warn", capital(message.replace(/: run '.*/, "")));
  if (state === "paused" || state === "rollback_paused") {
    return health(
      state === "paused" ? "Update paused" : "Rollback paused",
      ready < desired ? "bad" : "warn",
      [capital(message), reason].filter(Boolean).join(". "),
    );
  }
  if (isUpdating(service)) {
    // The successor of a task that still runs can be stuck too.
    const stuck = tasks.find((task) => task.phase === "waiting");
    const why = reason || (stuck ? `${stuck.name}: ${stuck.error}` : "");
    return health(state === "updating" ? "Updating" : "Rolling back", why ? "warn" : "busy", why);
  }
  const finished = finishedSlots(service, tasks);
  if (ready === 0 && finished >= Math.max(desired, 1)) return health("Completed", "good", "");
  if (desired === 0) return health("No tasks", "idle");
  if (ready >= desired) return health("Healthy", "good");
  if (!reason) return health("Starting", "busy");
  return ready === 0 ? health("Down", "bad") : health("Degraded", "warn");
}
