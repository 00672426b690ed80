// A generated cluster behind the routes of `starling ui` that the application uses.
import { readFileSync } from "node:fs";
import { type Server, createServer } from "node:http";
import type { ApiTask, Labels, Service } from "../src/api/types.ts";
import { node, service, task } from "../test/objects.ts";

export const HOSTS = 200;
const SERVICES = 100;
/** The first service has this many tasks, and the others share the rest. */
export const LARGEST = 1040;
const OTHERS = 40;

const TYPES: Labels = { html: "text/html", js: "text/javascript", css: "text/css", svg: "image/svg+xml" };
/** Makes a task about as large as the daemon's, 1.5 KB. */
const ENV = Array.from({ length: 40 }, (_, index) => `VARIABLE_${index}=some ordinary value`);
const specOf = (version: number) => ({ ContainerSpec: { Image: `app:${version}`, Env: ENV } });

export class GeneratedCluster {
  nodes = Array.from({ length: HOSTS }, (_, index) =>
    node(`host-${index + 1}`, "ready", index < 3 ? { Leader: index === 0, Reachability: "reachable" } : undefined),
  );
  services: Service[] = Array.from({ length: SERVICES }, (_, index) =>
    service(`service-${index + 1}`, index === 0 ? LARGEST : OTHERS, {}, { TaskTemplate: specOf(1) }),
  );
  tasks: ApiTask[] = this.services
    .flatMap(({ ID, Spec }) => Array.from({ length: Spec.Mode.Replicated?.Replicas ?? 0 }, (_, slot) => ({ ID, slot })))
    .map(({ ID, slot }, index) => task(ID, slot + 1, `host-${(index % HOSTS) + 1}`, undefined, undefined, { Spec: specOf(1) }));
  served = { requests: 0, bytes: 0 };
  publish: (event: object) => void = () => {};

  private event(Type: string, ID: string, Attributes: Labels = {}) {
    this.publish({ Type, Action: "update", Actor: { ID, Attributes }, timeNano: Date.now() * 1e6 });
  }

  beginUpdate() {
    const [first] = this.services;
    if (!first) return;
    first.Spec.TaskTemplate = specOf(2);
    first.UpdateStatus = { State: "updating" };
    this.event("service", first.ID);
  }

  /** Replaces a task of the first service. */
  replace(index: number) {
    const old = this.tasks[index % LARGEST];
    if (!old) return;
    const next = task(old.ServiceID ?? "", old.Slot ?? 0, old.NodeID ?? "", undefined, undefined, { Spec: specOf(2) });
    this.tasks[index % LARGEST] = next;
    for (const { ID } of [old, next]) this.event("task", ID, { "service.id": old.ServiceID ?? "" });
  }

  private answer({ pathname, searchParams }: URL, body: string): unknown {
    const filters = Object.entries(JSON.parse(searchParams.get("filters") ?? "{}") as Record<string, string[]>);
    const passes = (it: Partial<ApiTask> & { ManagerStatus?: object }) => {
      const fields = {
        id: it.ID,
        service: it.ServiceID,
        node: it.NodeID,
        "desired-state": it.DesiredState,
        role: it.ManagerStatus && "manager",
      } as Labels;
      return filters.every(([key, values]) => values.includes(fields[key] ?? ""));
    };
    const lists: Record<string, object[] | undefined> = { nodes: this.nodes, services: this.services, tasks: this.tasks };
    if (pathname === "/session") return { Context: "generated", User: "ci", Role: "deployer" };
    if (pathname.endsWith("/swarm/problems")) return { Problems: [] };
    // The ticket is the path itself, which tells the benchmark what a socket is for.
    if (pathname === "/ticket") return { Ticket: (JSON.parse(body) as { Path: string }).Path };
    return lists[pathname.replace("/api/v1.52/", "")]?.filter(passes);
  }

  server(): Server {
    return createServer((request, response) => {
      let body = "";
      request.on("data", (chunk: Buffer) => (body += chunk.toString()));
      request.on("end", () => {
        const url = new URL(request.url ?? "", "http://127.0.0.1");
        const [name, extension] = /^\/\w+\.(\w+)$/.exec(url.pathname === "/" ? "/index.html" : url.pathname) ?? [];
        if (extension) return response.writeHead(200, { "Content-Type": TYPES[extension] }).end(readFileSync(`../dist${name ?? ""}`));
        const text = JSON.stringify(this.answer(url, body) ?? null);
        this.served.requests++;
        this.served.bytes += text.length;
        response.writeHead(text === "null" ? 404 : 200).end(text);
      });
    });
  }
}
