import type { ClusterEvent } from "../api/types.ts";
import { shortImage } from "./format.ts";
import { href } from "./route.ts";
import { outcomeOf, phaseOf } from "./stacks.ts";
import type { Tone } from "./tasks.ts";

export const EVENT_TYPES = ["stack", "service", "task", "node", "network", "secret", "config", "volume"];

export interface ShownEvent {
  /** Equal for an event that is received twice. */
  key: string;
  time: number;
  type: string;
  name: string;
  summary: string;
  user: string;
  tone: Tone;
  link: string | undefined;
}

const UPDATES: Record<string, string> = { updating: "update started", paused: "update paused", completed: "update completed" };
/** The other states are steps of each task's start, and would bury the events that matter. */
const TASK_STATES = ["running", "complete", "shutdown", "failed", "rejected", "orphaned"];
const VERBS: Record<string, string> = {
  create: "created",
  update: "updated",
  remove: "removed",
  destroy: "removed",
  variables: "variables changed",
};

const isOldCopy = (volume: string) => volume.includes(".retired-");

function toneOf(states: (string | undefined)[]): Tone {
  const has = (...names: string[]) => states.some((state) => state && names.includes(state));
  if (has("down", "failed", "rejected")) return "bad";
  if (has("paused", "rollback_paused", "rollback_started", "disconnected")) return "warn";
  if (has("running", "completed", "complete", "rollback_completed", "ready")) return "good";
  return has("updating") ? "busy" : "idle";
}

/** Whether an event is worth a row. */
export function isNotable({ Type: type, Action: action, Actor: { Attributes: attributes } }: ClusterEvent): boolean {
  const state = attributes?.["state.new"];
  return (
    type !== "task" ||
    TASK_STATES.includes(state ?? "") ||
    (action !== "remove" && Boolean(attributes?.error) && !attributes?.["desiredstate.new"])
  );
}

export function describe(event: ClusterEvent): ShownEvent {
  const { Type: type, Action: action, Actor: actor } = event;
  const attributes = actor.Attributes ?? {};
  const changes = Object.entries(attributes).flatMap(([key, value]) => {
    if (!key.endsWith(".new")) return [];
    const field = key.slice(0, -".new".length);
    if (field === "updatestate") return UPDATES[value] ?? value.replace("_", " ");
    if (field === "canary") return `canaries ${value}`;
    if (field === "desiredstate") return [];
    if (field === "state" && type === "task") return value;
    if (field === "leader") return value === "true" ? "became the leader" : "is no longer the leader";
    const values = [attributes[`${field}.old`], value].flatMap((it) => (it ? (field === "image" ? shortImage(it) : it) : []));
    return `${field} ${values.join(" → ")}`;
  });
  const outcome = type === "stack" && action !== "remove" && attributes.outcome ? outcomeOf(attributes.outcome) : undefined;
  if (outcome) changes.push(`revision ${attributes.revision ?? ""}: ${outcome.label.toLowerCase()}`);
  const step = attributes.phase && `${action === "undo" ? "undo of a restore" : action} ${phaseOf(attributes.phase)}`;
  const what = (outcome || action === "update") && changes.length > 0 ? changes.join(", ") : (step ?? VERBS[action] ?? action);
  const service = type === "service" ? attributes.name : attributes["service.name"];
  const link = type === "node" || type === "stack" ? href([`${type}s`, actor.ID]) : service ? href(["services", service]) : undefined;
  return {
    key: [event.Starling?.Index ?? event.timeNano, type, actor.ID, what].join(" "),
    time: event.timeNano / 1e6,
    type,
    name: (attributes.name || actor.ID).replace(`.${actor.ID}`, ""),
    summary:
      what === "removed" && type === "volume" && isOldCopy(actor.ID)
        ? "removed: it was an old or a temporary copy"
        : attributes.error && action !== "remove"
          ? `${what}: ${attributes.error}`
          : what,
    user: attributes.user ?? "",
    tone: outcome?.tone ?? toneOf([attributes["state.new"], attributes["updatestate.new"], attributes.phase]),
    link: action === "remove" ? undefined : link,
  };
}
