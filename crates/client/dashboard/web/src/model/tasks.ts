import { taskReason } from "../api/released.ts";
import type { ApiTask, TaskSpec } from "../api/types.ts";
import { hash } from "./format.ts";

/** What is kept of a task. The API repeats the whole spec and the networks in each one. */
export interface Task {
  id: string;
  service: string;
  slot: number;
  node: string;
  state: string;
  desired: string;
  error: string;
  /** Why it waits, as the API names it. */
  reason: string;
  /** It runs, but gets no requests until its health check passes again. */
  isUnready: boolean;
  image: string;
  container: string;
  created: number;
  changed: number;
  iteration: number | undefined;
  template: number;
  nanoCpus: number;
  memory: number;
}

/** The desired states of tasks that have not been told to stop. */
export const WANTED = ["new", "pending", "assigned", "accepted", "ready", "running", "complete"];
const ENDED = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"];

export const templateOf = (spec: TaskSpec) => hash(JSON.stringify([spec.ContainerSpec, spec.ForceUpdate]));

export const slim = (task: ApiTask): Task => ({
  id: task.ID,
  service: task.ServiceID ?? "",
  slot: task.Slot ?? 0,
  node: task.NodeID ?? "",
  state: task.Status.State ?? "new",
  desired: task.DesiredState ?? "",
  error: task.Status.Err ?? "",
  reason: task.Status.Reason ?? taskReason(task.Status.Err ?? ""),
  isUnready: task.Status.Unready ?? false,
  image: task.Spec.ContainerSpec?.Image ?? "",
  container: task.Status.ContainerStatus?.ContainerID ?? "",
  created: Date.parse(task.CreatedAt),
  changed: Date.parse(task.Status.Timestamp),
  iteration: task.JobIteration?.Index,
  template: templateOf(task.Spec),
  nanoCpus: task.Spec.Resources?.Reservations?.NanoCPUs ?? 0,
  memory: task.Spec.Resources?.Reservations?.MemoryBytes ?? 0,
});

export const isWanted = (task: Task) => WANTED.includes(task.desired);
export const hasEnded = (task: Task) => ENDED.includes(task.state);
export const hasFailed = (task: Task) => task.state === "failed" || task.state === "rejected";

export type Tone = "good" | "busy" | "warn" | "bad" | "idle";

export interface Status {
  label: string;
  tone: Tone;
}

export const PHASES = {
  running: { label: "Running", tone: "good" },
  outdated: { label: "Old version", tone: "idle" },
  starting: { label: "Starting", tone: "busy" },
  waiting: { label: "Waiting", tone: "warn" },
  unhealthy: { label: "Unhealthy", tone: "warn" },
  unready: { label: "Unready", tone: "warn" },
  stopping: { label: "Stopping", tone: "idle" },
  lost: { label: "Host down", tone: "bad" },
  failed: { label: "Failed", tone: "bad" },
  complete: { label: "Complete", tone: "idle" },
  stopped: { label: "Stopped", tone: "idle" },
} satisfies Record<string, Status>;

export type Phase = keyof typeof PHASES;

export function phaseOf(task: Task, nodeState: string | undefined, isOutdated: boolean): Phase {
  if (hasFailed(task)) return "failed";
  if (hasEnded(task)) return task.state === "complete" ? "complete" : "stopped";
  if (nodeState === "down") return "lost";
  if (!isWanted(task)) return task.node ? "stopping" : "stopped";
  if (task.state !== "running") return task.error ? "waiting" : "starting";
  if (task.isUnready) return "unready";
  // While only the node's daemon is away, its tasks run on, and their error says so.
  if (task.error && nodeState !== "disconnected") return "unhealthy";
  return isOutdated ? "outdated" : "running";
}
