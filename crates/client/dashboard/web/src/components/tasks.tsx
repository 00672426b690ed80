import type { ComponentChildren } from "preact";
import { isServing } from "../model/cluster.ts";
import { capital } from "../model/format.ts";
import type { ShownTask } from "../model/health.ts";
import { SEVERITY } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { PHASES } from "../model/tasks.ts";
import { useAllowed } from "../state/refusals.ts";
import { useRight } from "../state/session.ts";
import { Badge, Dash, ImageName, type Parent, Time } from "./basics.tsx";
import { Table } from "./table.tsx";

export const taskText = (task: ShownTask) => [task.name, task.id, task.host, PHASES[task.phase].label, task.state, task.image, task.error];

function statusOf({ phase, state }: ShownTask) {
  const isExact = phase === "starting" || phase === "failed";
  return isExact ? { ...PHASES[phase], label: capital(state) } : PHASES[phase];
}

const IfMayExec = ({ task, children }: Parent & { task: ShownTask }) =>
  useAllowed("Exec", [task.serviceName]).isAllowed ? <>{children}</> : null;

export function TaskTable({
  tasks,
  empty,
  controls,
  ofNode,
}: {
  tasks: ShownTask[];
  empty: ComponentChildren;
  controls?: ComponentChildren;
  ofNode?: boolean;
}) {
  const mayInspect = useRight("inspect");
  const link = (task: ShownTask, tab: string) => (
    <a href={href(["services", task.serviceName, tab], { task: task.id })} aria-label={`${capital(tab)} of ${task.name}`}>
      {capital(tab)}
    </a>
  );
  return (
    <Table
      of="tasks"
      rows={tasks}
      id={(task) => task.id}
      text={taskText}
      empty={empty}
      controls={controls}
      columns={[
        {
          title: "Task",
          sort: (task) => task.name,
          cell: (task) => (
            <>
              {ofNode ? (
                <a class="name" href={href(["services", task.serviceName])}>
                  {task.name}
                </a>
              ) : (
                <span class="name">{task.name}</span>
              )}{" "}
              <span class="mono faint wide">{task.id.slice(0, 8)}</span>
              {task.error && <div class="reason">{task.error}</div>}
            </>
          ),
        },
        {
          title: "State",
          sort: (task) => SEVERITY[PHASES[task.phase].tone],
          cell: (task) =>
            task.phase === "outdated" ? <span class="badge old">{PHASES.outdated.label}</span> : <Badge status={statusOf(task)} />,
        },
        ...(ofNode
          ? []
          : [
              {
                title: "Node",
                sort: (task: ShownTask) => task.host,
                cell: (task: ShownTask) => (task.node ? <a href={href(["nodes", task.node])}>{task.host}</a> : <Dash />),
              },
            ]),
        { title: "Image", class: "wide", sort: (task) => task.image, cell: (task) => <ImageName image={task.image} /> },
        { title: "Since", class: "wide", sort: (task) => -task.changed, cell: (task) => <Time at={task.changed} /> },
        {
          title: "Open",
          class: "wide links",
          cell: (task) => (
            <>
              {mayInspect && task.container && link(task, "logs")}{" "}
              {isServing(task) && <IfMayExec task={task}>{link(task, "terminal")}</IfMayExec>}
            </>
          ),
        },
      ]}
    />
  );
}
