// Objects as the API returns them.
import type { ApiTask, Node, Service } from "../src/api/types.ts";
import { join } from "../src/model/cluster.ts";
import { slim } from "../src/model/tasks.ts";

export const at = (second: number) => new Date(1_700_000_000_000 + second * 1000).toISOString();
const stored = (ID: string, second = 0) => ({ ID, Version: { Index: 1 }, CreatedAt: at(second), UpdatedAt: at(second) });

export const node = (name: string, State = "ready", ManagerStatus?: Node["ManagerStatus"]): Node => ({
  ...stored(name),
  Spec: { Role: ManagerStatus ? "manager" : "worker", Availability: "active" },
  Description: { Hostname: name },
  Status: { State },
  ManagerStatus,
});

export const service = (Name: string, Replicas: number, more: Partial<Service> = {}, spec: Partial<Service["Spec"]> = {}): Service => ({
  ...stored(Name),
  Spec: { Name, TaskTemplate: { ContainerSpec: { Image: "app:1" } }, Mode: { Replicated: { Replicas } }, ...spec },
  ...more,
});

let tasks = 0;

/** `states` is the state and the desired state, such as "failed/shutdown". Each task is newer than the one before. */
export function task(
  ServiceID: string,
  Slot: number,
  NodeID: string,
  states = "running/running",
  Err?: string,
  more: Partial<ApiTask> = {},
): ApiTask {
  const [State, DesiredState] = states.split("/");
  const Spec = { ContainerSpec: { Image: "app:1" } };
  return {
    ...stored(`task-${++tasks}`, tasks),
    ServiceID,
    Slot,
    NodeID,
    DesiredState,
    Spec,
    Status: { Timestamp: at(tasks), State, Err },
    ...more,
  };
}

export const clusterOf = (nodes: Node[], services: Service[], all: ApiTask[]) =>
  join({
    nodes: new Map(nodes.map((it) => [it.ID, it])),
    services: new Map(services.map((it) => [it.ID, it])),
    tasks: new Map(all.map((it) => [it.ID, slim(it)])),
  });
