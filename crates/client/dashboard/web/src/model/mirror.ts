// A copy of the cluster's nodes, services and tasks. Events mark objects as stale, and `refresh` reads only those.
import type { ApiTask, ClusterEvent, Node, Service } from "../api/types.ts";
import type { Cluster, Objects } from "./cluster.ts";
import { isUpdating } from "./health.ts";
import { type Task, WANTED, isWanted, slim } from "./tasks.ts";

/** The most IDs in one request, so that its address stays under 8 KB. */
const MOST_IDS = 100;

export type List = <T>(path: string, filters: Record<string, string[]>) => Promise<T[]>;

function take<T>(set: Set<T>): T[] {
  const items = [...set];
  set.clear();
  return items;
}

const isScheduled = (service?: Service) => Boolean(service?.Spec.Starling?.Schedule);

export class Mirror implements Objects {
  nodes = new Map<string, Node>();
  services = new Map<string, Service>();
  tasks = new Map<string, Task>();

  private readonly list: List;
  private stale = {
    all: true,
    managers: false,
    nodes: new Set<string>(),
    services: new Set<string>(),
    /** The service of each stale task. */
    tasks: new Map<string, string>(),
    tasksOfServices: new Set<string>(),
    tasksOfNodes: new Set<string>(),
  };
  /** The services whose ended tasks were read too. They are most of the tasks, so they are read only where they are needed. */
  private withHistory = new Set<string>();

  constructor(list: List) {
    this.list = list;
  }

  get isStale(): boolean {
    return Object.values(this.stale).some((part) => (typeof part === "boolean" ? part : part.size > 0));
  }

  markAll() {
    this.stale.all = true;
  }

  mark({ Type: type, Actor: { ID: id, Attributes: attributes } }: ClusterEvent) {
    const service = attributes?.["service.id"] ?? "";
    if (type === "task") this.stale.tasks.set(id, service);
    // A run of a schedule begins without an event of the service.
    if (type === "task" && isScheduled(this.services.get(service))) this.stale.services.add(service);
    if (type === "service") this.stale.services.add(id);
    if (type === "node") this.stale.nodes.add(id);
    // What a task on a down node waits for is not stored, so it changes without an event of the task.
    if (type === "node" && attributes?.["state.new"]) this.stale.tasksOfNodes.add(id);
  }

  /**
   * Marks what changes without an event: the managers' reachability, the state of a schedule, the message of an update, and how long a
   * task still waits for its host or its restart.
   */
  markSilent({ services }: Cluster) {
    this.stale.managers = true;
    for (const { id, service } of services) if (isScheduled(service) || isUpdating(service)) this.stale.services.add(id);
    const unsettled = services
      .flatMap((it) => it.tasks)
      .filter((task) => isWanted(task) && (task.phase === "lost" || task.reason === "restart-delay"));
    for (const task of unsettled.slice(0, MOST_IDS)) this.stale.tasks.set(task.id, task.service);
  }

  /** Returns whether the service's ended tasks have yet to be read. */
  needHistory(service: string): boolean {
    if (this.withHistory.has(service)) return false;
    this.withHistory.add(service);
    this.stale.tasksOfServices.add(service);
    return true;
  }

  /** Reads what is stale. After a failure, everything is. */
  async refresh() {
    try {
      if (this.stale.all) await this.readAll();
      else await this.readChanged();
    } catch (error) {
      this.markAll();
      throw error;
    }
  }

  private async readAll() {
    const { stale } = this;
    stale.all = stale.managers = false;
    for (const part of [stale.nodes, stale.services, stale.tasks, stale.tasksOfServices, stale.tasksOfNodes]) part.clear();
    this.withHistory.clear();
    // The nodes come first and alone: while there is no leader, only this request waits.
    const nodes = await this.list<Node>("/nodes", {});
    const [services, tasks] = await Promise.all([
      this.list<Service>("/services", {}),
      this.list<ApiTask>("/tasks", { "desired-state": WANTED }),
    ]);
    this.nodes = new Map(nodes.map((node) => [node.ID, node]));
    this.services = new Map(services.map((service) => [service.ID, service]));
    this.tasks = new Map(tasks.map((task) => [task.ID, slim(task)]));
    for (const node of nodes) if (node.Status.State === "down") stale.tasksOfNodes.add(node.ID);
  }

  private async readChanged() {
    const { stale } = this;
    const [managers, nodes, services, tasks] = [stale.managers, take(stale.nodes), take(stale.services), [...stale.tasks]];
    const [ofServices, ofNodes] = [take(stale.tasksOfServices), take(stale.tasksOfNodes)];
    stale.managers = false;
    stale.tasks.clear();
    if (managers) for (const node of await this.list<Node>("/nodes", { role: ["manager"] })) this.nodes.set(node.ID, node);
    await Promise.all([this.readByIds("/nodes", nodes, this.nodes), this.readByIds("/services", services, this.services)]);
    if (services.length > 0) this.forget((task) => !this.services.has(task.service));

    if (tasks.length > MOST_IDS) ofServices.push(...new Set(tasks.map(([, service]) => service)));
    else
      await this.readTasks(
        "service",
        tasks.map(([, service]) => service),
        tasks.map(([id]) => id),
      );
    await this.readTasks("service", ofServices);
    await this.readTasks("node", ofNodes);
  }

  private async readByIds<T extends { ID: string }>(path: string, ids: string[], known: Map<string, T>) {
    if (ids.length === 0) return;
    const found = await this.list<T>(path, ids.length > MOST_IDS ? {} : { id: ids });
    for (const id of ids) known.delete(id);
    for (const object of found) known.set(object.ID, object);
  }

  /** Reads the tasks of some services or nodes; with `ids`, only those. Naming the owners saves the daemon a scan of all tasks. */
  private async readTasks(by: "service" | "node", all: string[], ids?: string[]) {
    const known = by === "service" ? this.services : this.nodes;
    const owners = [...new Set(all)].filter((id) => known.has(id));
    for (let at = 0; at < owners.length; at += MOST_IDS) {
      const batch = new Set(owners.slice(at, at + MOST_IDS));
      const found = await this.list<ApiTask>("/tasks", { [by]: [...batch], ...(ids && { id: ids }) });
      if (ids) for (const id of ids) this.tasks.delete(id);
      else this.forget((task) => batch.has(task[by]));
      for (const task of found) this.tasks.set(task.ID, slim(task));
    }
  }

  private forget(isGone: (task: Task) => boolean) {
    for (const task of this.tasks.values()) if (isGone(task)) this.tasks.delete(task.id);
  }
}
