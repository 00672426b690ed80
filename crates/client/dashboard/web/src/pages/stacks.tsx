import { PromoteStack, RollBackStack } from "../actions/buttons.tsx";
import { isUnsupported } from "../api/http.ts";
import type { ProblemList } from "../api/types.ts";
import { Badge, Facts, Replicas, ServiceLinks, Time } from "../components/basics.tsx";
import { Logs } from "../components/logs.tsx";
import { Missing, Page, Tabs } from "../components/page.tsx";
import { Await, Empty, Needs } from "../components/states.tsx";
import { Table } from "../components/table.tsx";
import { type Cluster, type ShownService, groupBy } from "../model/cluster.ts";
import { count, some } from "../model/format.ts";
import { type Health, isJob } from "../model/health.ts";
import { SEVERITY, counted, isTrouble, toneOf } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { causeOf, isOpen, lastFailed, outcomeOf, versionOf } from "../model/stacks.ts";
import { useHistory } from "../state/history.ts";
import { problems } from "../state/problems.ts";
import { useRight } from "../state/session.ts";
import { ServiceTable } from "./services.tsx";
import { Failure, History } from "./stack-history.tsx";
import { Restore, Safety, useRestore } from "./stack-safety.tsx";

/** The state of the stack's worst service, and the tasks of all that are not jobs. */
function healthOf(services: ShownService[], list?: ProblemList): Health {
  const worst = services.reduce((a, b) => (SEVERITY[b.health.tone] < SEVERITY[a.health.tone] ? b : a));
  const sum = (key: "ready" | "desired" | "outdated") =>
    services.reduce((total, it) => total + (isJob(it.service) ? 0 : it.health[key]), 0);
  // Healthy services may still run different revisions.
  const problem = !isTrouble(worst.health) && counted(list).find(({ Stack, Kind }) => Stack === worst.stack && Kind.startsWith("stack-"));
  const stopped = services.filter(({ service }) => service.Spec.Starling?.Stopped && !isJob(service)).map(({ name }) => name);
  const isPartlyStopped = !isTrouble(worst.health) && stopped.length > 0 && sum("ready") > 0;
  const { tone, label, reason } = problem
    ? { tone: toneOf(problem), label: "Needs attention", reason: problem.Problem }
    : isPartlyStopped
      ? ({ tone: "warn", label: "Partly stopped", reason: `Stopped: ${some(stopped)}` } as const)
      : worst.health;
  const ofStack = tone === "good" ? "Healthy" : label === "Down" && sum("ready") > 0 ? "Degraded" : label;
  return { tone, label: ofStack, reason, ready: sum("ready"), desired: sum("desired"), outdated: sum("outdated") };
}

export function Stacks({ cluster }: { cluster: Cluster }) {
  const list = problems.use().value;
  const groups = groupBy(
    cluster.services.filter(({ stack }) => stack),
    ({ stack }) => stack,
  );
  const stacks = [...groups].map(([name, services]) => ({
    name,
    names: services.map((service) => service.name),
    health: healthOf(services, list),
    updated: Math.max(...services.map(({ service }) => Date.parse(service.UpdatedAt))),
  }));
  return (
    <Page title="Stacks" summary="Services that were deployed together from a Compose file.">
      <Table
        of="stacks"
        rows={stacks}
        id={({ name }) => name}
        text={({ name, names, health }) => [name, names, health.label]}
        empty={
          <Empty icon="stacks" title="No stacks yet">
            Deploy one with <code>starling stack deploy -c compose.yaml NAME</code>.
          </Empty>
        }
        columns={[
          {
            title: "Name",
            sort: ({ name }) => name,
            cell: ({ name, health }) => (
              <>
                <a class="name" href={href(["stacks", name])}>
                  {name}
                </a>
                {health.reason && <div class="reason">{health.reason}</div>}
              </>
            ),
          },
          { title: "State", sort: ({ health }) => SEVERITY[health.tone], cell: ({ health }) => <Badge status={health} /> },
          { title: "Tasks", sort: ({ health }) => health.desired, cell: ({ health }) => <Replicas health={health} /> },
          { title: "Services", class: "wide", cell: ({ names }) => <ServiceLinks names={names} /> },
          { title: "Updated", class: "wide", sort: ({ updated }) => -updated, cell: ({ updated }) => <Time at={updated} /> },
        ]}
      />
    </Page>
  );
}

export function StackPage({ cluster, name, tab }: { cluster: Cluster; name: string; tab?: string }) {
  const services = cluster.services.filter(({ stack }) => stack === name);
  const list = problems.use().value;
  const [history, restore, mayInspect] = [useHistory(name, services), useRestore(name), useRight("inspect")];
  const { Revisions: revisions = [], RollbackTo: to = 0 } = history.value ?? {};
  const [last, failed] = [revisions.at(-1), lastFailed(revisions)];
  const awaitsHistory = mayInspect && !history.value && !isUnsupported(history.error);
  // A first deploy that was returned leaves only its history.
  if (services.length === 0 && awaitsHistory) return <Await loaded={history}>{() => null}</Await>;
  if (services.length === 0 && !last) return <Missing kind="stack" name={name} />;
  const health = services.length > 0 ? healthOf(services, list) : undefined;
  const canaries = services.filter(({ service }) => service.Starling?.Canary === "healthy").map((it) => it.name);
  const isRestoring = restore && isOpen(restore);
  const actions = history.value && !isRestoring && (
    <>
      {to > 0 && (
        <RollBackStack name={name} history={history.value} to={to}>
          Roll back
        </RollBackStack>
      )}
      {canaries.length > 0 && <PromoteStack name={name} of={canaries} />}
    </>
  );
  return (
    <Page
      title={name}
      parent="stacks"
      status={isRestoring ? { label: "Restoring", tone: "busy" } : health}
      summary={health && `${count(services.length, "service")} with ${health.ready} of ${count(health.desired, "task")}`}
      actions={actions}
    >
      {restore && (isRestoring || tab !== "logs") && <Restore name={name} restore={restore} />}
      {failed && tab !== "history" && <Failure revision={failed} services={services} />}
      {last && (
        <Facts
          facts={{
            Revision: last.Number,
            Outcome: <Badge status={outcomeOf(last.Outcome)} />,
            Cause: causeOf(last),
            Begun: <Time at={last.CreatedAt} />,
            "Returns unless ready": last.Deadline && <Time at={last.Deadline} />,
          }}
        />
      )}
      <Tabs base={["stacks", name]} tabs={health ? ["services", "logs", "history"] : ["services", "history"]} current={tab ?? "services"} />
      {tab === "history" ? (
        <Needs right="inspect">
          <History name={name} history={history} services={services} />
        </Needs>
      ) : tab === "logs" && health ? (
        <Needs right="inspect">
          <Logs services={services} />
        </Needs>
      ) : (
        <>
          {health && mayInspect && <Safety cluster={cluster} name={name} services={services} />}
          <ServiceTable
            services={services}
            more={last && [{ title: "Revision", cell: (it) => <Badge status={versionOf(last, it.name)} /> }]}
          />
        </>
      )}
    </Page>
  );
}
