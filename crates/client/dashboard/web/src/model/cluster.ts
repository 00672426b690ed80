// The objects of the cluster, joined and ordered for the pages.
import type { Labels, Node, Service } from "../api/types.ts";
import { byName } from "./format.ts";
import { type Health, type ShownTask, healthOf, isJob, isUpdating, replicasOf } from "./health.ts";
import { hostname } from "./nodes.ts";
import { type Task, hasEnded, phaseOf, templateOf } from "./tasks.ts";

export interface Objects {
  nodes: Map<string, Node>;
  services: Map<string, Service>;
  tasks: Map<string, Task>;
}

export interface ShownService {
  id: string;
  name: string;
  stack: string;
  image: string;
  service: Service;
  /** By slot, the newest first. */
  tasks: ShownTask[];
  health: Health;
}

export interface Host {
  id: string;
  name: string;
  node: Node;
  /** The tasks that have not ended. */
  tasks: ShownTask[];
}

export interface Cluster {
  services: ShownService[];
  hosts: Host[];
  /** The tasks that wait for a node. */
  unplaced: ShownTask[];
}

export const stackOf = (labels?: Labels | null) => labels?.["com.docker.stack.namespace"] ?? "";

export function groupBy<T>(items: Iterable<T>, key: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const group = groups.get(key(item));
    if (group) group.push(item);
    else groups.set(key(item), [item]);
  }
  return groups;
}

/** A change touches few tasks. The others keep their object, which spares the garbage collector and lets pages skip them. */
const shownTasks = new WeakMap<Task, ShownTask>();

const takesTasks = (node?: Node) => node?.Status.State === "ready" && node.Spec.Availability === "active";

function show(service: Service, own: Task[], nodes: Objects["nodes"]): ShownService {
  const { Name: name, Labels: labels, TaskTemplate: spec } = service.Spec;
  const isGlobal = replicasOf(service) === undefined;
  // The API numbers the slots of a job from 0, but their tasks are named from 1.
  const firstSlot = Number(isJob(service));
  const template = isUpdating(service) ? templateOf(spec) : undefined;
  // An image that was built again under its name leaves the template as it was. A rollback keeps tasks that are older than it.
  const begun = service.UpdateStatus?.State?.startsWith("rollback") ? 0 : Date.parse(service.UpdateStatus?.StartedAt ?? "");
  const tasks = own.map((task) => {
    const node = nodes.get(task.node);
    const host = node ? hostname(node) : task.node;
    const isOutdated = template !== undefined && (task.template !== template || task.created < begun);
    const [phase, known] = [phaseOf(task, node?.Status.State, isOutdated), shownTasks.get(task)];
    if (known?.phase === phase && known.host === host && known.serviceName === name) return known;
    const shown = { ...task, host, phase, serviceName: name, name: `${name}.${isGlobal ? host : task.slot + firstSlot}` };
    shownTasks.set(task, shown);
    return shown;
  });
  tasks.sort((a, b) => a.slot - b.slot || (isGlobal ? byName(a.host, b.host) : 0) || b.created - a.created);
  return {
    id: service.ID,
    name,
    stack: stackOf(labels),
    image: spec.ContainerSpec?.Image ?? "",
    service,
    tasks,
    health: healthOf(service, tasks, (task) => takesTasks(nodes.get(task.node)) && task.template === templateOf(spec)),
  };
}

export function join({ nodes, services, tasks }: Objects): Cluster {
  const ofService = groupBy(tasks.values(), (task) => task.service);
  const shown = [...services.values()].map((service) => show(service, ofService.get(service.ID) ?? [], nodes));
  shown.sort((a, b) => byName(a.name, b.name));
  const present = shown.flatMap((service) => service.tasks).filter((task) => !hasEnded(task) && task.phase !== "stopped");
  const ofNode = groupBy(present, (task) => task.node);
  const hosts = [...nodes.values()].map((node) => ({ id: node.ID, name: hostname(node), node, tasks: ofNode.get(node.ID) ?? [] }));
  hosts.sort((a, b) => Number(!a.node.ManagerStatus) - Number(!b.node.ManagerStatus) || byName(a.name, b.name));
  return { services: shown, hosts, unplaced: ofNode.get("") ?? [] };
}

export const isServing = (task: ShownTask) => ["running", "outdated", "unhealthy", "unready"].includes(task.phase);

export const portsOf = (service: Service) =>
  (service.Endpoint?.Ports ?? []).map(
    (port) => `${port.PublishedPort ?? "*"}→${port.TargetPort ?? ""}${port.Protocol === "tcp" ? "" : `/${port.Protocol ?? ""}`}`,
  );
