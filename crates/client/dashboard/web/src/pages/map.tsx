// Hosts with their tasks.
import { useMemo } from "preact/hooks";
import { Badge } from "../components/basics.tsx";
import { Page, Search, Toggle } from "../components/page.tsx";
import { Empty } from "../components/states.tsx";
import { taskText } from "../components/tasks.tsx";
import { type Cluster, type Host, isServing } from "../model/cluster.ts";
import { bytes, count, cpus } from "../model/format.ts";
import type { ShownTask } from "../model/health.ts";
import { nodeStatus, roleOf } from "../model/nodes.ts";
import { isTrouble } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { matcher, pairs } from "../model/search.ts";
import { PHASES, type Phase } from "../model/tasks.ts";
import { route } from "../state/route.ts";
import { UpdateStrip } from "./updates.tsx";

/** With more tasks than this, squares take the place of names. */
const MOST_NAMED = 200;
/** Further hosts, and further tasks of a host, are only counted, which bounds the elements of the page. */
const MOST_HOSTS = 300;
const MOST_OF_HOST = 120;
const LEGEND: Phase[] = ["running", "outdated", "starting", "stopping", "waiting", "lost"];

interface BoxProps {
  /** Absent for the tasks that have no node. */
  host?: Host;
  tasks: ShownTask[];
  isDense: boolean;
}

function mark(task: ShownTask, isDense: boolean) {
  const label = `${task.name}: ${PHASES[task.phase].label}`;
  return (
    // Thousands of stops would trap the keyboard. The host's page lists the same tasks.
    <a
      key={task.id}
      class={`task ${task.phase}`}
      href={href(["services", task.serviceName])}
      aria-label={label}
      title={`${label}\n${task.error || task.image}`}
      tabIndex={isDense ? -1 : undefined}
    >
      {!isDense && task.name}
    </a>
  );
}

function Box({ host, tasks, isDense }: BoxProps) {
  const drawn =
    tasks.length > MOST_OF_HOST ? tasks.toSorted((a, b) => Number(isServing(a)) - Number(isServing(b))).slice(0, MOST_OF_HOST) : tasks;
  const status = host ? nodeStatus(host.node) : PHASES.waiting;
  const { NanoCPUs = 0, MemoryBytes = 0 } = host?.node.Description?.Resources ?? {};
  const detail = host
    ? [roleOf(host.node), ...(isDense ? [count(tasks.length, "task")] : [cpus(NanoCPUs), bytes(MemoryBytes)])].join(" · ")
    : count(tasks.length, "task");
  const name = host?.name ?? "Without a node";
  // Most hosts look the same after a change in the cluster, and are not rendered again.

  return useMemo(
    () => (
      <section class={`host ${status.tone}`} aria-label={name}>
        <header>
          <h2 title={name}>{host ? <a href={href(["nodes", host.id])}>{name}</a> : name}</h2>
          <Badge status={status} />
          <p class="faint">{detail}</p>
        </header>
        <div>
          {drawn.map((task) => mark(task, isDense))}
          {tasks.length > drawn.length && <span class="faint">and {tasks.length - drawn.length} more</span>}
          {tasks.length === 0 && <span class="faint">No tasks</span>}
        </div>
      </section>
    ),
    [name, status.label, detail, isDense, tasks.length, ...drawn],
  );
}

export function ClusterMap({ cluster: { hosts, services, unplaced } }: { cluster: Cluster }) {
  const { q, changing } = route.use().query;
  const matches = matcher(q);
  const select = (tasks: ShownTask[], about = "") =>
    tasks.filter((task) => (!changing || task.phase !== "running") && (!q || matches(`${about} ${taskText(task).join(" ")}`)));
  const boxes = hosts.flatMap((host) => {
    const status = nodeStatus(host.node);
    const about = [host.name, roleOf(host.node), host.node.Spec.Role, status.label, ...pairs(host.node.Spec.Labels)].join(" ");
    const tasks = select(host.tasks, about);
    return tasks.length > 0 || (matches(about) && (!changing || isTrouble(status))) ? { host, tasks } : [];
  });
  const waiting = select(unplaced);
  const total = hosts.reduce((sum, host) => sum + host.tasks.length, unplaced.length);
  const isDense = boxes.reduce((sum, box) => sum + box.tasks.length, waiting.length) > MOST_NAMED;
  return (
    <Page
      title="Cluster map"
      summary={`${count(total, "task")} on ${count(hosts.length, "host")}`}
      actions={<UpdateStrip services={services} />}
    >
      <div class="toolbar bare">
        <Search of="hosts and tasks" />
        <Toggle name="changing">Only changes and problems</Toggle>
        <ul class="legend end" aria-label="Legend">
          {LEGEND.map((phase) => (
            <li>
              <i class={`task ${phase}`} />
              {PHASES[phase].label}
            </li>
          ))}
        </ul>
      </div>
      <div class={isDense ? "map dense" : "map"}>
        {boxes.slice(0, MOST_HOSTS).map((box) => (
          <Box key={box.host.id} {...box} isDense={isDense} />
        ))}
        {waiting.length > 0 && <Box key="" tasks={waiting} isDense={isDense} />}
      </div>
      {boxes.length > MOST_HOSTS && <p class="muted">{count(boxes.length - MOST_HOSTS, "more host")}: narrow the search to see them.</p>}
      {boxes.length + waiting.length === 0 && <Empty icon="search" title="No hosts or tasks match" />}
    </Page>
  );
}
