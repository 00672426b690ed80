import type { PlannedTask } from "../api/types.ts";
import { Badge, Notice } from "../components/basics.tsx";
import { Diff } from "../components/diff.tsx";
import { StackChanges } from "../components/stack-changes.tsx";
import { count } from "../model/format.ts";
import type { Tone } from "../model/tasks.ts";
import { cluster } from "../state/cluster.ts";
import type { Preview } from "./changes.ts";

/** Further tasks are only counted. */
const MOST_ROWS = 100;

export function DryRunView({ preview: { dryRun, services } }: { preview: Preview }) {
  const hosts = new Map(cluster.use()?.hosts.map((host) => [host.id, host.name]));
  const host = (id?: string) => (id ? (hosts.get(id) ?? id) : "no node");
  const row = (label: string, tone: Tone, task: PlannedTask, where: string) => ({
    status: { label, tone },
    name: task.Slot || task.NodeID ? `${task.ServiceName}.${task.Slot || host(task.NodeID)}` : task.ServiceName,
    where,
  });
  const rows = [
    ...dryRun.Unplaced.map((task) => row("No node", "bad", task, task.Reason)),
    ...dryRun.Replace.map(({ Old: old, NewNodeID: to }) =>
      old.NodeID === to
        ? row("Replace", "busy", old, host(to))
        : row(to ? "Move" : "Stop", to ? "busy" : "warn", old, `${host(old.NodeID)} → ${host(to)}`),
    ),
    ...dryRun.Start.map((task) => row("Start", "good", task, host(task.NodeID))),
    ...dryRun.Stop.map((task) => row("Stop", "warn", task, host(task.NodeID))),
  ];
  const totals = { start: dryRun.Start.length, replace: dryRun.Replace.length, stop: dryRun.Stop.length };
  const summary = Object.entries(totals).flatMap(([verb, tasks]) => (tasks > 0 ? `${tasks} to ${verb}` : []));
  if (dryRun.Unchanged !== undefined) summary.push(`${count(dryRun.Unchanged, "task")} unchanged`);
  return (
    <section class="dry-run" aria-label="Dry run">
      <p>
        <strong>Dry run</strong> <span class="muted">{summary.length > 0 && `${summary.join(", ")}. `}Nothing has changed yet.</span>
      </p>
      {(dryRun.Fails || dryRun.Unplaced.length > 0) && (
        <Notice tone="bad">
          {dryRun.Unplaced.length > 0 ? `${count(dryRun.Unplaced.length, "task")} would find no node.` : "The update would not succeed."}
        </Notice>
      )}
      {dryRun.Notes.map((note) => (
        <Notice tone="idle">{note}</Notice>
      ))}
      {services && <StackChanges services={services} />}
      {dryRun.Diff.length > 0 && <Diff differences={dryRun.Diff} />}
      {rows.length > 0 && (
        <table aria-label="Planned tasks">
          <tbody>
            {rows.slice(0, MOST_ROWS).map(({ status, name, where }) => (
              <tr>
                <td>
                  <Badge status={status} />
                </td>
                <td class="name">{name}</td>
                <td>{where}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {rows.length > MOST_ROWS && <p class="muted">and {count(rows.length - MOST_ROWS, "more task")}</p>}
    </section>
  );
}
