import { useEffect } from "preact/hooks";
import { ServiceActions } from "../../actions/buttons.tsx";
import type { Resources, Service } from "../../api/types.ts";
import { Facts, ImageName, Notice, Replicas, StackLink, Time } from "../../components/basics.tsx";
import { Logs } from "../../components/logs.tsx";
import { Missing, Page, Tabs, Toggle } from "../../components/page.tsx";
import { Await, Empty, Needs } from "../../components/states.tsx";
import { TaskTable } from "../../components/tasks.tsx";
import { type Cluster, type ShownService, portsOf } from "../../model/cluster.ts";
import { bytes, capital, cpus } from "../../model/format.ts";
import { isJob, isUpdating, modeOf } from "../../model/health.ts";
import { stringifyExact } from "../../model/json.ts";
import { isTrouble } from "../../model/problems.ts";
import { hasEnded } from "../../model/tasks.ts";
import { needHistory } from "../../state/cluster.ts";
import { useGet } from "../../state/hooks.ts";
import { useAllowed } from "../../state/refusals.ts";
import { route } from "../../state/route.ts";
import { useRight } from "../../state/session.ts";
import { ServiceRoutes, mayHaveRoutes } from "../routes/links.tsx";
import { scheduleOf } from "../services.tsx";
import { UpdateProgress } from "../updates.tsx";
import { History } from "./history.tsx";
import { TerminalTab } from "./terminal.tsx";
import { Usage } from "./usage.tsx";

interface Props {
  service: ShownService;
}

function Tasks({ service: { service, tasks, health } }: Props) {
  const { ended } = route.use().query;
  // The ended tasks are what there is to see of a job, and explain a service in trouble.
  const showsAll = Boolean(ended) || isJob(service);
  const shown = tasks.filter(
    (task) => showsAll || (isTrouble(health) && task.phase === "failed") || !(hasEnded(task) || task.phase === "stopped"),
  );
  return (
    <TaskTable
      tasks={shown}
      empty={<Empty icon="services" title="No tasks" />}
      controls={!isJob(service) && <Toggle name="ended">Show ended tasks</Toggle>}
    />
  );
}

const Spec = ({ service: { id, service } }: Props) => (
  <Await loaded={useGet<Service>(`/services/${id}`, service.Version.Index, true)}>
    {({ Spec }) => (
      <pre class="card spec" role="region" aria-label="Spec" tabIndex={0}>
        {stringifyExact(Spec, 2)}
      </pre>
    )}
  </Await>
);

function Tab({ service, tab }: Props & { tab: string }) {
  const { why } = useAllowed("Exec", [service.name]);
  if (tab === "terminal")
    return <Needs right="deploy">{why ? <Notice tone="idle">{capital(why)}.</Notice> : <TerminalTab service={service} />}</Needs>;
  const part = {
    logs: <Logs services={[service]} />,
    usage: <Usage service={service} />,
    history: <History service={service} />,
    spec: <Spec service={service} />,
  };
  return Object.hasOwn(part, tab) ? <Needs right="inspect">{part[tab as keyof typeof part]}</Needs> : <Tasks service={service} />;
}

const amounts = ({ NanoCPUs, MemoryBytes }: Resources = {}) =>
  [NanoCPUs && cpus(NanoCPUs), MemoryBytes && bytes(MemoryBytes)].filter(Boolean).join(", ");

function Summary({ service: shown }: Props) {
  const { service, health, image, stack } = shown;
  const { Resources: resources, Placement: placement } = service.Spec.TaskTemplate;
  const { State: state, Message: message } = service.UpdateStatus ?? {};
  const isInUpdate = isUpdating(service) && !isJob(service);
  const showsRoutes = useRight("inspect") && mayHaveRoutes(service);
  const next = service.Starling?.Schedule?.NextRun;
  return (
    <>
      {(health.reason || isInUpdate) && (
        <Notice tone={health.tone}>
          {health.reason || capital(message ?? health.label)}
          {isInUpdate && <UpdateProgress service={shown} />}
        </Notice>
      )}
      {state === "rollback_completed" && (
        <Notice tone="idle" title="The last update was rolled back.">
          {capital(message ?? "")}
        </Notice>
      )}
      <Facts
        facts={{
          [isJob(service) ? "Completed" : "Tasks"]: <Replicas health={health} />,
          Image: <ImageName image={image} />,
          Mode: capital(modeOf(service)),
          Stack: stack && <StackLink name={stack} />,
          Ports: portsOf(service).join(", "),
          Routes: showsRoutes && <ServiceRoutes service={service} />,
          Schedule: scheduleOf(shown),
          "Next run": next && <Time at={next} />,
          Limits: amounts(resources?.Limits),
          Reserved: amounts(resources?.Reservations),
          Constraints: placement?.Constraints?.join(", "),
          Updated: <Time at={service.UpdatedAt} />,
        }}
      />
    </>
  );
}

export function ServicePage({ cluster, name, tab = "tasks" }: { cluster: Cluster; name: string; tab?: string }) {
  const service = cluster.services.find((it) => it.name === name || it.id === name);
  const names = service ? [service.name] : [];
  const [mayInspect, exec, change] = [useRight("inspect"), useAllowed("Exec", names), useAllowed("Change", names)];
  useEffect(() => service && needHistory(service.id), [service]);
  if (!service) return <Missing kind="service" name={name} />;
  const tabs = ["tasks", ...(mayInspect ? ["logs", "usage", "history", "spec"] : []), ...(exec.isAllowed ? ["terminal"] : [])];
  return (
    <Page
      title={service.name}
      parent={isJob(service.service) ? "jobs" : "services"}
      status={service.health}
      actions={<ServiceActions service={service} />}
    >
      {change.why && <Notice tone="idle">{capital(change.why)}.</Notice>}
      <Summary service={service} />
      <Tabs base={["services", name]} tabs={tabs} current={tab} />
      <Tab key={service.id} service={service} tab={tab} />
    </Page>
  );
}
