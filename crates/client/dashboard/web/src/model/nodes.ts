import type { Node } from "../api/types.ts";
import { capital } from "./format.ts";
import type { Status } from "./tasks.ts";

export const hostname = (node: Node) => node.Description?.Hostname || node.ID;

export const roleOf = (node: Node) => (node.ManagerStatus?.Leader ? "Leader" : capital(node.Spec.Role ?? "worker"));

export function nodeStatus(node: Node): Status {
  if (node.ManagerStatus?.Starling?.Locked) return { label: "Locked", tone: "bad" };
  if (node.Status.State === "down") return { label: "Down", tone: "bad" };
  if (node.Status.State !== "ready") return { label: "Not responding", tone: "warn" };
  if (node.ManagerStatus?.Reachability === "unreachable") return { label: "Unreachable", tone: "warn" };
  if (node.Spec.Availability === "drain") return { label: "Drained", tone: "idle" };
  if (node.Spec.Availability === "pause") return { label: "Paused", tone: "idle" };
  return { label: "Ready", tone: "good" };
}

export function quorumOf(nodes: Node[]) {
  const managers = nodes.filter((node) => node.ManagerStatus);
  const reachable = managers.filter((node) => node.ManagerStatus?.Reachability === "reachable").length;
  const needed = Math.floor(managers.length / 2) + 1;
  return { managers: managers.length, reachable, needed, leader: managers.find((node) => node.ManagerStatus?.Leader) };
}
