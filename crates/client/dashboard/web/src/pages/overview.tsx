// The first page: what is wrong, and why.
import type { ComponentChildren } from "preact";
import type { Backups } from "../api/types.ts";
import { Card, type Parent, Time } from "../components/basics.tsx";
import { Page } from "../components/page.tsx";
import { Await, Empty } from "../components/states.tsx";
import { type Cluster, isServing } from "../model/cluster.ts";
import { count } from "../model/format.ts";
import { isJob } from "../model/health.ts";
import { hostname, nodeStatus, quorumOf } from "../model/nodes.ts";
import { counted, isTrouble } from "../model/problems.ts";
import type { Tone } from "../model/tasks.ts";
import { outage } from "../state/cluster.ts";
import { useEvents, useGet, useMinutes } from "../state/hooks.ts";
import { problems } from "../state/problems.ts";
import { useRight } from "../state/session.ts";
import { Doctor } from "./doctor.tsx";
import { Problems } from "./problems.tsx";
import { Receivers } from "./receivers.tsx";
import { Updates } from "./updates.tsx";

const RECENT_EVENTS = 7;

function Tile({ title, link, tone, value, children }: Parent & { title: string; link?: string; tone: Tone; value: ComponentChildren }) {
  return (
    <section class={`tile ${tone}`} aria-label={title}>
      <h2>{link ? <a href={link}>{title}</a> : title}</h2>
      <strong>{value}</strong>
      <p>{children}</p>
    </section>
  );
}

const Share = ({ part, of }: { part: number; of: number }) => (
  <>
    {part.toLocaleString("en")}
    <small> of {of.toLocaleString("en")}</small>
  </>
);

function Tiles({ cluster: { hosts, services: all } }: { cluster: Cluster }) {
  const { managers, reachable, needed, leader } = quorumOf(hosts.map((host) => host.node));
  const states = hosts.map((host) => nodeStatus(host.node));
  const [lost, resting] = [states.filter(isTrouble).length, states.filter(({ tone }) => tone === "idle").length];
  const services = all.filter(({ service }) => !isJob(service));
  const short = services.filter(({ health }) => health.tone !== "idle" && health.ready < health.desired);
  const stopped = services.filter(({ service }) => service.Spec.Starling?.Stopped).length;
  const tasks = all.reduce((sum, service) => sum + service.tasks.filter(isServing).length, 0);
  return (
    <>
      {outage.use() ? (
        <Tile title="Quorum" link="#/nodes?q=manager" tone="bad" value="Unknown">
          It needs {needed} of {count(managers, "manager")}
        </Tile>
      ) : (
        <Tile
          title="Quorum"
          link="#/nodes?q=manager"
          tone={reachable === managers ? "good" : reachable > needed ? "warn" : "bad"}
          value={<Share part={reachable} of={managers} />}
        >
          managers reachable{leader && `, ${hostname(leader)} leads`}
        </Tile>
      )}
      <Tile title="Hosts" link="#/map" tone={lost > 0 ? "bad" : "good"} value={<Share part={hosts.length - lost} of={hosts.length} />}>
        hosts are up{resting > 0 && `, ${resting} drained or paused`}
      </Tile>
      <Tile
        title="Services"
        link="#/services"
        tone={short.some(({ health }) => isTrouble(health)) ? "warn" : short.length > 0 ? "busy" : stopped > 0 ? "idle" : "good"}
        value={<Share part={services.length - short.length - stopped} of={services.length} />}
      >
        at full replicas, {count(tasks, "task")}
        {stopped > 0 && `, ${stopped} stopped`}
      </Tile>
    </>
  );
}

function BackupTile() {
  const { value, error } = useGet<Backups>("/swarm/backup/schedule", useMinutes());
  if (!value)
    return (
      <Tile title="Last backup of the state" tone="idle" value="…">
        {error?.message}
      </Tile>
    );
  const failure = value.LastRun?.Error;
  return (
    <Tile
      title="Last backup of the state"
      tone={failure ? "bad" : value.LastGood ? "good" : "warn"}
      value={value.LastGood ? <Time at={value.LastGood} /> : "Never"}
    >
      {failure ? (
        `The last attempt failed: ${failure}`
      ) : value.NextRun ? (
        <>
          next <Time at={value.NextRun} />
        </>
      ) : value.Schedule ? (
        "the schedule is paused"
      ) : (
        "no schedule is set"
      )}
      ; <a href="#/volumes">volumes have their own</a>
    </Tile>
  );
}

function Activity() {
  return (
    <Card title="Recent activity" aside={<a href="#/events">All events</a>}>
      <Await loaded={useEvents(["stack", "service", "node"])}>
        {(events) =>
          events.length === 0 ? (
            <Empty icon="events" title="No recent events" />
          ) : (
            <ul class="activity">
              {events.slice(0, RECENT_EVENTS).map(({ key, tone, link, name, summary, user, time }) => (
                <li key={key} class={tone}>
                  <div>
                    <a class="name" href={link}>
                      {name}
                    </a>{" "}
                    {summary}
                    <p class="faint">
                      <Time at={time} />
                      {user && ` by ${user}`}
                    </p>
                  </div>
                </li>
              ))}
            </ul>
          )
        }
      </Await>
    </Card>
  );
}

export function Overview({ cluster }: { cluster: Cluster }) {
  const open = counted(problems.use().value).length;
  const [mayExamine, isAdmin] = [useRight("examine"), useRight("administer")];
  const summary =
    open > 0 ? `${count(open, "problem")} ${open > 1 ? "need" : "needs"} attention.` : "What is wrong in the cluster, and why.";
  return (
    <Page title="Overview" summary={summary}>
      <div class="tiles">
        <Tiles cluster={cluster} />
        {mayExamine && <BackupTile />}
      </div>
      <div class="columns">
        <div>
          <Problems cluster={cluster} />
          {mayExamine && <Doctor cluster={cluster} />}
        </div>
        <div>
          <Updates services={cluster.services} />
          <Activity />
          {isAdmin && <Receivers />}
        </div>
      </div>
    </Page>
  );
}
