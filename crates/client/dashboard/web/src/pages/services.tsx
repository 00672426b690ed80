// The lists of services and of jobs.
import { Badge, Dash, ImageName, Replicas, Time } from "../components/basics.tsx";
import { Page } from "../components/page.tsx";
import { Empty } from "../components/states.tsx";
import { type Column, Table } from "../components/table.tsx";
import { type Cluster, type ShownService, portsOf } from "../model/cluster.ts";
import { count } from "../model/format.ts";
import { isJob, modeOf } from "../model/health.ts";
import { SEVERITY } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { pairs } from "../model/search.ts";

const text = ({ id, name, image, health, service }: ShownService) => [
  id,
  name,
  image,
  health.label,
  health.reason,
  modeOf(service),
  portsOf(service),
  pairs(service.Spec.Labels),
];

const first = (tasks: string): Column<ShownService>[] => [
  {
    title: "Name",
    sort: ({ name }) => name,
    cell: ({ name, service, health }) => (
      <>
        <a class="name" href={href(["services", name])}>
          {name}
        </a>{" "}
        {modeOf(service) !== "replicated" && <span class="tag wide">{modeOf(service)}</span>}
        {health.reason && <div class="reason">{health.reason}</div>}
      </>
    ),
  },
  { title: "State", sort: ({ health }) => SEVERITY[health.tone], cell: ({ health }) => <Badge status={health} /> },
  { title: tasks, sort: ({ health }) => health.desired, cell: ({ health }) => <Replicas health={health} /> },
];

export const ServiceTable = ({ services, more = [] }: { services: ShownService[]; more?: Column<ShownService>[] }) => (
  <Table
    of="services"
    rows={services}
    id={({ id }) => id}
    text={text}
    empty={
      <Empty icon="services" title="No services yet">
        Create one with <code>starling service create</code>, or deploy a stack.
      </Empty>
    }
    columns={[
      ...first("Tasks"),
      ...more,
      { title: "Image", class: "wide", sort: ({ image }) => image, cell: ({ image }) => <ImageName image={image} /> },
      { title: "Ports", class: "wide mono", cell: ({ service }) => portsOf(service).join(", ") || <Dash /> },
      {
        title: "Updated",
        class: "wide",
        sort: ({ service }) => -Date.parse(service.UpdatedAt),
        cell: ({ service }) => <Time at={service.UpdatedAt} />,
      },
    ]}
  />
);

export function Services({ cluster }: { cluster: Cluster }) {
  const services = cluster.services.filter(({ service }) => !isJob(service));
  return (
    <Page
      title="Services"
      summary={`${count(services.length, "service")} with ${count(
        services.reduce((sum, { health }) => sum + health.ready, 0),
        "running task",
      )}`}
    >
      <ServiceTable services={services} />
    </Page>
  );
}

const lastRun = ({ service }: ShownService) =>
  service.Spec.Starling?.Schedule ? service.Starling?.Schedule?.LastRun?.StartedAt : service.JobStatus?.LastExecution;
const nextRun = ({ service }: ShownService) => service.Starling?.Schedule?.NextRun;

export function scheduleOf({ service }: ShownService) {
  const schedule = service.Spec.Starling?.Schedule;
  return schedule && `${schedule.Cron} ${schedule.TimeZone ?? "UTC"}`;
}

export const Jobs = ({ cluster }: { cluster: Cluster }) => (
  <Page title="Jobs" summary="Services that run to completion, once or on a schedule.">
    <Table
      of="jobs"
      rows={cluster.services.filter(({ service }) => isJob(service))}
      id={({ id }) => id}
      text={text}
      empty={
        <Empty icon="jobs" title="No jobs yet">
          Create one with <code>starling service create --mode replicated-job</code>, or with <code>--schedule</code>.
        </Empty>
      }
      columns={[
        ...first("Completed"),
        { title: "Schedule", class: "wide mono", cell: (job) => scheduleOf(job) ?? <Dash /> },
        { title: "Last run", class: "wide", sort: (job) => lastRun(job) ?? "", cell: (job) => <Time at={lastRun(job)} /> },
        { title: "Next run", class: "wide", sort: (job) => nextRun(job) ?? "", cell: (job) => <Time at={nextRun(job)} /> },
      ]}
    />
  </Page>
);
