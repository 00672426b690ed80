import assert from "node:assert/strict";
import { test } from "node:test";
import type { ApiTask, Service } from "../src/api/types.ts";
import { at, clusterOf, node, service, task } from "./objects.ts";

const NODES = [node("w1"), node("w2", "down")];

function health(of: Service, ...tasks: ApiTask[]): string {
  const { label, ready, desired, reason } = clusterOf(NODES, [of], tasks).services[0]?.health ?? assert.fail();
  return `${label} ${ready}/${desired} ${reason}`.trim();
}

test("a service that lacks tasks says why", () => {
  const [web, first] = [service("web", 2), task("web", 1, "w1")];
  assert.equal(health(web, first, task("web", 2, "w1")), "Healthy 2/2");
  assert.equal(health(web, first, task("web", 2, "w1", "preparing/running")), "Starting 1/2");
  assert.equal(health(web, first, task("web", 2, "", "pending/running", "no suitable node")), "Degraded 1/2 web.2: no suitable node");
  assert.equal(health(web, first, task("web", 2, "w2")), "Degraded 1/2 web.2: host w2 is down");
  assert.equal(health(web, first, task("web", 2, "w1", "running/running", "unhealthy")), "Degraded 1/2 web.2: unhealthy");
  const crashes = [task("web", 1, "w1", "failed/shutdown", "exit 1"), task("web", 1, "w1", "failed/shutdown", "exit 2")];
  assert.equal(health(service("web", 1), ...crashes, task("web", 1, "w1", "ready/ready")), "Down 0/1 web.1 failed: exit 2");
  const delayed = task("web", 1, "w1", "ready/ready", "restart in 10s");
  assert.equal(health(service("web", 1), ...crashes, delayed), "Down 0/1 web.1 failed: exit 2; restart in 10s");
});

test("a service that exits with 0 has completed, unless it is restarted or has a route", () => {
  const exited = task("init", 1, "w1", "complete/shutdown");
  const once = { TaskTemplate: { RestartPolicy: { Condition: "on-failure" } } };
  const down = "Down 0/1 init.1 exited with status 0";
  assert.equal(health(service("init", 1, {}, once), exited), "Completed 0/1");
  assert.equal(health(service("init", 1), exited), down);
  assert.equal(health(service("init", 1, {}, { ...once, Labels: { "starling.route": "http://a" } }), exited), down);
});

test("an old failure in a slot that runs explains nothing", () => {
  const tasks = [task("web", 1, "w1", "failed/shutdown", "exit 1"), task("web", 1, "w1"), task("web", 2, "w1", "starting/running")];
  assert.equal(health(service("web", 2), ...tasks), "Starting 1/2");
});

test("a slot counts once, and a global service wants the nodes that it has tasks for", () => {
  assert.equal(health(service("web", 2), task("web", 1, "w1"), task("web", 1, "w1")), "Starting 1/2");
  const agent = service("agent", 0, {}, { Mode: { Global: {} } });
  assert.equal(health(agent, task("agent", 0, "w1"), task("agent", 0, "w2", "running/shutdown")), "Healthy 1/1");
  const failed = (host: string) => task("agent", 0, host, "failed/shutdown", "exit 1");
  assert.equal(health(agent, failed("w1"), failed("w2")), "Down 0/1 agent.w1 failed: exit 1");
  assert.equal(health(agent, failed("w1"), task("agent", 0, "w1", "shutdown/shutdown")), "No tasks 0/0");
});

test("an update shows which tasks it has yet to replace", () => {
  const old = { Spec: { ContainerSpec: { Image: "app:0" } } };
  const phases = (State: string, StartedAt: string) => {
    const tasks = [task("web", 1, "w1"), task("web", 2, "w1", undefined, undefined, old)];
    return clusterOf(NODES, [service("web", 2, { UpdateStatus: { State, StartedAt } })], tasks).services[0]?.tasks.map((it) => it.phase);
  };
  assert.deepEqual(phases("updating", at(0)), ["running", "outdated"]);
  assert.deepEqual(phases("updating", at(9999)), ["outdated", "outdated"]);
  assert.deepEqual(phases("rollback_started", at(9999)), ["running", "outdated"]);
  assert.deepEqual(phases("completed", at(0)), ["running", "running"]);
});

test("a job counts only its current run", () => {
  const run = (Index: number) => ({ JobIteration: { Index } });
  const job = service("job", 0, { JobStatus: { ...run(2), LastExecution: at(0) } }, { Mode: { ReplicatedJob: { TotalCompletions: 1 } } });
  const earlier = task("job", 1, "w1", "complete/complete", undefined, run(1));
  assert.equal(health(job, earlier, task("job", 1, "w1", "running/complete", undefined, run(2))), "Running 0/1");
  assert.equal(health(job, earlier, task("job", 1, "w1", "complete/complete", undefined, run(2))), "Succeeded 1/1");
  assert.equal(health(job, earlier, task("job", 1, "w1", "failed/shutdown", "exit 3", run(2))), "Failed 0/1 job.2 failed: exit 3");
});

test("an unready task is shown as such, and does not count as ready", () => {
  const sick = task("web", 2, "w1", "running/running", "unready: the check failed");
  sick.Status.Unready = true;
  assert.equal(clusterOf(NODES, [service("web", 2)], [sick]).services[0]?.tasks[0]?.phase, "unready");
  assert.equal(health(service("web", 2), task("web", 1, "w1"), sick), "Degraded 1/2 web.2: unready: the check failed");
});
