import assert from "node:assert/strict";
import { test } from "node:test";
import type { ApiTask, Labels } from "../src/api/types.ts";
import { join } from "../src/model/cluster.ts";
import { type List, Mirror } from "../src/model/mirror.ts";
import { node, service, task } from "./objects.ts";

/** A mirror that has read a small cluster. `read` returns the requests of a refresh, and `daemon` is what they see. */
async function mirrored() {
  const daemon = {
    "/nodes": [node("w1")],
    "/services": [service("web", 1), service("db", 1)],
    "/tasks": [task("web", 1, "w1", "failed/shutdown"), task("web", 1, "w1"), task("db", 1, "w1")],
    whileReading: () => {},
  };
  const requests: string[] = [];
  const list: List = <T>(path: string, filters: Record<string, string[]>) => {
    requests.push([path, ...Object.keys(filters)].join(" "));
    const fields = (it: Partial<ApiTask>) =>
      ({ id: it.ID, service: it.ServiceID, node: it.NodeID, "desired-state": it.DesiredState }) as Labels;
    const passes = (it: object) => Object.entries(filters).every(([key, values]) => values.includes(fields(it)[key] ?? ""));
    const found = structuredClone(daemon[path as "/tasks"].filter(passes));
    daemon.whileReading();
    return Promise.resolve(found as T[]);
  };
  const mirror = new Mirror(list);
  await mirror.refresh();
  const mark = (Type: string, ID: string, Attributes: Labels = {}) =>
    mirror.mark({ Type, Action: "update", Actor: { ID, Attributes }, timeNano: 0 });
  const read = async () => {
    requests.length = 0;
    await mirror.refresh();
    return requests;
  };
  return { daemon, mirror, mark, read };
}

test("ended tasks are read once, and only for the service that needs them", async () => {
  const { mirror, read } = await mirrored();
  assert.equal(mirror.tasks.size, 2);
  mirror.needHistory("web");
  assert.deepEqual(await read(), ["/tasks service"]);
  assert.equal(mirror.tasks.size, 3);
  mirror.needHistory("web");
  assert.equal(mirror.isStale, false);
});

test("events cause one read of the tasks that they name", async () => {
  const { daemon, mirror, mark, read } = await mirrored();
  const [removed, added] = [daemon["/tasks"].pop() ?? assert.fail(), task("web", 2, "w1")];
  daemon["/tasks"].push(added);
  for (const it of [removed, added, added]) mark("task", it.ID, { "service.id": it.ServiceID ?? "" });
  assert.deepEqual(await read(), ["/tasks service id"]);
  assert.deepEqual([mirror.tasks.has(removed.ID), mirror.tasks.has(added.ID)], [false, true]);
  assert.deepEqual(await read(), []);
});

test("a flood of events causes one read of the service's tasks", async () => {
  const { daemon, mirror, mark, read } = await mirrored();
  daemon["/tasks"] = Array.from({ length: 500 }, (_, slot) => task("web", slot + 1, "w1"));
  for (const it of daemon["/tasks"]) mark("task", it.ID, { "service.id": "web" });
  assert.deepEqual(await read(), ["/tasks service"]);
  assert.equal(mirror.tasks.size, 501);
});

test("a removed service takes its tasks along", async () => {
  const { daemon, mirror, mark, read } = await mirrored();
  daemon["/services"].pop();
  mark("service", "db");
  mark("task", "any", { "service.id": "db" });
  assert.deepEqual(await read(), ["/services id"]);
  assert.deepEqual(
    [...mirror.tasks.values()].map((it) => it.service),
    ["web"],
  );
});

test("a schedule is read again without an event of its service", async () => {
  const { daemon, mirror, mark, read } = await mirrored();
  const job = service("job", 1, {}, { Mode: { ReplicatedJob: {} }, Starling: { Schedule: { Cron: "@hourly" } } });
  daemon["/services"].push(job);
  mark("service", "job");
  await read();
  const health = async (State: string) => {
    job.Starling = { Revision: 1, Schedule: { LastRun: { StartedAt: "", State } } };
    await read();
    return join(mirror).services.find(({ id }) => id === "job")?.health.label;
  };
  mark("task", "any", { "service.id": "job" });
  assert.equal(await health("succeeded"), "Succeeded");
  mirror.markSilent(join(mirror));
  assert.equal(await health("failed"), "Failed");
});

test("an event during a read is not lost, and a failure makes everything stale", async () => {
  const { daemon, mirror, mark, read } = await mirrored();
  mark("node", "w1");
  daemon.whileReading = () => mark("node", "w1");
  await read();
  assert.equal(mirror.isStale, true);
  daemon.whileReading = () => assert.fail("no leader");
  await assert.rejects(read());
  assert.equal(mirror.nodes.size, 1);
  daemon.whileReading = () => {};
  assert.deepEqual(await read(), ["/nodes", "/services", "/tasks desired-state"]);
});
