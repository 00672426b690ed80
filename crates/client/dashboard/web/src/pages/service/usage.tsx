// Graphs of the CPU and memory of a service's tasks. The daemon stores no samples, so they begin when the page opens.
import { useEffect, useRef, useState } from "preact/hooks";
import { documents, persist, stream } from "../../api/socket.ts";
import type { Stats } from "../../api/types.ts";
import { Card, Dash } from "../../components/basics.tsx";
import { COLOURS, Chart } from "../../components/chart.tsx";
import { Search } from "../../components/page.tsx";
import { Empty } from "../../components/states.tsx";
import { taskText } from "../../components/tasks.tsx";
import { type ShownService, isServing } from "../../model/cluster.ts";
import { bytes, clock } from "../../model/format.ts";
import type { ShownTask } from "../../model/health.ts";
import { matcher } from "../../model/search.ts";
import { type Sample, sampleOf } from "../../model/usage.ts";
import { useAbortable } from "../../state/hooks.ts";
import { route } from "../../state/route.ts";

/** Milliseconds between points, as between the daemon's samples. */
const INTERVAL = 1000;
/** Ten minutes. */
const MOST_POINTS = 600;
/** Milliseconds after which a task's newest sample no longer counts, and its line has a gap. */
const SAMPLE_LIFE = 5000;
const MEMORY_STEPS = Array.from({ length: 32 }, (_, power) => 2 ** (power + 10));

/** The newest sample of each task, by its name, so that a replacement continues the line. */
type Newest = Map<string, Sample & { at: number }>;

const percent = (value: number) => `${Number(value.toFixed(1))}%`;

function Row({
  task,
  colour,
  newest,
  sample,
}: {
  task: ShownTask;
  colour: string | undefined;
  newest: Newest;
  sample: Sample | undefined;
}) {
  const [error, setError] = useState<string>();
  useAbortable(
    (signal) => {
      const opened = () => {
        setError(undefined);
        return documents((stats: Stats) => {
          const read = sampleOf(stats);
          if (read) newest.set(task.name, { ...read, at: Date.now() });
        });
      };
      const path = `/nodes/${task.node}/engine/containers/${task.container}/stats`;
      return persist(
        signal,
        () => stream(path, signal, opened),
        (failure) => setError(failure?.message),
      );
    },
    [task.container],
  );
  return (
    <tr>
      <td class="name">
        <i class="swatch" style={{ background: colour }} /> {task.name}
        {error && <div class="reason">{error}</div>}
      </td>
      <td>{task.host}</td>
      <td class="number">{sample ? percent(sample.cpu) : <Dash />}</td>
      <td class="number">{sample ? bytes(sample.memory) : <Dash />}</td>
    </tr>
  );
}

export function Usage({ service }: { service: ShownService }) {
  const newest = useRef<Newest>(new Map()).current;
  const [points, setPoints] = useState<{ time: number; samples: Newest }[]>([]);
  const [pointed, setPointed] = useState<number>();
  useEffect(() => {
    const timer = setInterval(() => {
      for (const [name, { at }] of newest) if (Date.now() - at > SAMPLE_LIFE) newest.delete(name);
      setPoints((old) => [...old, { time: Date.now(), samples: new Map(newest) }].slice(-MOST_POINTS));
    }, INTERVAL);
    return () => clearInterval(timer);
  }, []);

  const matches = matcher(route.use().query.q);
  const running = service.tasks.filter(
    (task, index, all) => isServing(task) && !(all[index - 1]?.name === task.name && isServing(all[index - 1] ?? task)),
  );
  const tasks = running.filter((task) => matches(taskText(task).join(" "))).slice(0, COLOURS.length);
  if (running.length === 0)
    return (
      <div class="card">
        <Empty icon="overview" title="No task is running">
          The graphs begin when one does.
        </Empty>
      </div>
    );
  const chart = (key: keyof Sample) => ({
    times: points.map(({ time }) => time / 1000),
    lines: tasks.map(({ name }) => points.map(({ samples }) => samples.get(name)?.[key] ?? null)),
    onPoint: setPointed,
  });
  const point = points.at(pointed ?? -1);
  return (
    <>
      <div class="charts">
        <Card title="CPU" aside={<span class="faint">100% is one core</span>}>
          <Chart label="CPU graph" format={percent} least={2} {...chart("cpu")} />
        </Card>
        <Card title="Memory" aside={<span class="faint">without the inactive page cache</span>}>
          <Chart label="Memory graph" format={bytes} least={2 ** 20} steps={MEMORY_STEPS} {...chart("memory")} />
        </Card>
      </div>
      <div class="card">
        <div class="toolbar">
          <Search of="tasks" />
          <span class="muted end">
            {tasks.length} of {running.length} running tasks{point && ` at ${clock(point.time)}`}
          </span>
        </div>
        <table aria-label="Usage">
          <thead>
            <tr>
              <th>Task</th>
              <th>Node</th>
              <th class="number">CPU</th>
              <th class="number">Memory</th>
            </tr>
          </thead>
          <tbody>
            {tasks.map((task, index) => (
              <Row key={task.id} task={task} colour={COLOURS[index]} newest={newest} sample={point?.samples.get(task.name)} />
            ))}
          </tbody>
        </table>
      </div>
    </>
  );
}
