// The volumes of the cluster with their old copies, as in `starling volume ls`.
import type { Claim, VolumeCopy, VolumeList } from "../api/types.ts";
import { Badge, Dash, Notice, ServiceLinks, Time } from "../components/basics.tsx";
import { Await, Empty } from "../components/states.tsx";
import { Table } from "../components/table.tsx";
import { backupStates } from "../model/backups.ts";
import { type Cluster, groupBy } from "../model/cluster.ts";
import { byName, bytes } from "../model/format.ts";
import { counted, toneOf } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { copyState } from "../model/standbys.ts";
import type { Status } from "../model/tasks.ts";
import { generations } from "../state/cluster.ts";
import { useGet, useTicks } from "../state/hooks.ts";
import { problems } from "../state/problems.ts";
import { Relocations } from "./relocations.tsx";
import { users } from "./resources.tsx";

/** Milliseconds between two reads of the volumes, whose standbys show their age in seconds. */
const INTERVAL = 10_000;

interface Row {
  name: string;
  claim?: Claim;
  copy?: VolumeCopy;
}

export function useVolumes(cluster: Cluster) {
  // Claims have no events. They change when tasks are placed, which follows a change of a service or a node.
  const { volume, service, node } = generations.use();
  const placed = cluster.hosts.reduce((sum, host) => sum + host.tasks.length, 0);
  const version = [volume, service, node, placed, useTicks(INTERVAL)].join();
  return { version, loaded: useGet<VolumeList>("/volumes?claims=1&services=1", version) };
}

function claimStatus({ claim, copy }: Row): Status {
  if (!claim && copy && copy.State !== "unclaimed") return { label: `Old copy of ${copy.Volume}`, tone: "idle" };
  if (!claim) return { label: "Not claimed", tone: "idle" };
  if (claim.Move && !["done", "failed"].includes(claim.Move.Phase)) return { label: `Moving to ${claim.Move.To}`, tone: "busy" };
  if (claim.Standbys?.Failover?.Phase === "waiting") return { label: `Failing over to ${claim.Standbys.Failover.To}`, tone: "busy" };
  if (claim.Status === "ready") return { label: "Claimed", tone: "good" };
  const state = { drain: "drained", pause: "paused" }[claim.Status];
  return { label: `Host ${state ?? claim.Status}`, tone: state ? "warn" : "bad" };
}

export const LastBackup = ({ claim: { Backups } }: { claim: Claim }) => (
  <span class="tags" title={Backups?.Failure?.Error}>
    {Backups?.LastGood ? <Time at={Backups.LastGood.Time} /> : <span class="muted">none</span>}
    {Backups?.Checks?.Passed && (
      <span class="muted">
        {Backups.Checks.Restored ? "restored" : "checked"} <Time at={Backups.Checks.Restored ?? Backups.Checks.Passed} />
      </span>
    )}
    {backupStates(Backups).map((status) => (
      <Badge status={status} />
    ))}
  </span>
);

export const Standbys = ({ claim }: { claim: Claim }) => (
  <>
    {claim.Standbys?.Members.map((it) => (
      <div>
        <a href={href(["nodes", it.NodeID])}>{it.Host}</a>, {copyState(it, claim.Standbys?.Sync)}
      </div>
    ))}
    {!claim.Standbys?.Members.length && <span class="muted">none</span>}
  </>
);

function volumesOf({ Volumes, Starling }: VolumeList): Row[] {
  const { Claims: claims = [], Copies: copies = [] } = Starling ?? {};
  const claimed = new Map(copies.filter((it) => it.State === "claimed").map((it) => [it.Volume, it]));
  const here = new Set([...claims.flatMap((it) => (it.Local ? it.Volume : [])), ...copies.flatMap((it) => (it.Local ? it.Name : []))]);
  const rows = [
    ...claims.map((claim) => ({ name: claim.Volume, claim, copy: claimed.get(claim.Volume) })),
    ...copies.filter((it) => it.State !== "claimed").map((copy) => ({ name: copy.Name, copy })),
    ...(Volumes ?? []).filter(({ Name }) => !here.has(Name)).map(({ Name }) => ({ name: Name })),
  ];
  return rows.sort((a, b) => byName(a.name, b.name));
}

const hostOf = ({ claim, copy }: Row) => claim ?? copy;

export function Volumes({ cluster }: { cluster: Cluster }) {
  const mounting = users(cluster, ({ Spec }) => (Spec.TaskTemplate.ContainerSpec?.Mounts ?? []).map((mount) => mount.Source));
  const usersOf = ({ name, claim, copy }: Row) => [
    ...new Set([...(copy && !claim ? [] : mounting(name)), ...(claim ? [claim.Service] : [])]),
  ];
  const troubles = groupBy(counted(problems.use().value), (it) => it.Volume ?? "");
  const statesOf = ({ name, claim, copy }: Row): Status[] => [
    claimStatus({ name, claim, copy }),
    ...(claim?.Unprotected ? [{ label: "Unprotected", tone: "idle" } as const] : []),
    ...((claim && troubles.get(claim.Volume)) ?? []).slice(0, 1).map((it) => ({ label: "Needs attention", tone: toneOf(it) })),
  ];
  const { loaded, version } = useVolumes(cluster);
  return (
    <Await loaded={loaded}>
      {(list) => (
        <>
          {list.Warnings?.map((warning) => (
            <Notice tone="warn">{warning}</Notice>
          ))}
          <Table
            of="volumes"
            rows={volumesOf(list)}
            id={(it) => `${it.name} ${hostOf(it)?.NodeID ?? ""}`}
            text={(it) => [
              it.name,
              hostOf(it)?.Host,
              statesOf(it).map(({ label }) => label),
              backupStates(it.claim?.Backups).map(({ label }) => label),
              usersOf(it),
            ]}
            empty={
              <Empty icon="volumes" title="No volumes">
                A volume is created when a task first mounts it.
              </Empty>
            }
            columns={[
              {
                title: "Name",
                sort: ({ name }) => name,
                cell: ({ name, claim }) => (
                  <>
                    <span class="name">{name}</span>
                    {claim && !claim.Unprotected && (
                      <div class="reason narrow">
                        Backup: <LastBackup claim={claim} />
                        <br />
                        Standby: <Standbys claim={claim} />
                      </div>
                    )}
                    {claim && troubles.get(name)?.map((it) => <div class="reason slim">{it.Problem}</div>)}
                    {claim?.Move?.Error && <div class="reason">{claim.Move.Error}</div>}
                  </>
                ),
              },
              {
                title: "State",
                sort: (it) => claimStatus(it).label,
                cell: (it) => (
                  <span class="tags">
                    {statesOf(it).map((status) => (
                      <Badge status={status} />
                    ))}
                  </span>
                ),
              },
              {
                title: "Host",
                sort: (it) => hostOf(it)?.Host ?? "",
                cell(it) {
                  const on = hostOf(it);
                  return on ? <a href={href(["nodes", on.NodeID])}>{on.Host}</a> : <span class="muted">this manager</span>;
                },
              },
              {
                title: "Size",
                sort: ({ copy }) => copy?.Size ?? -1,
                cell: ({ copy }) => (copy && copy.Size >= 0 ? bytes(copy.Size) : <Dash />),
              },
              {
                title: "Backup",
                class: "wide",
                sort: ({ claim }) => -Date.parse(claim?.Backups?.LastGood?.Time ?? "") || 0,
                cell: ({ claim }) => (claim ? <LastBackup claim={claim} /> : <Dash />),
              },
              { title: "Standby", class: "wide", cell: ({ claim }) => (claim ? <Standbys claim={claim} /> : <Dash />) },
              { title: "Services", class: "wide", cell: (it) => <ServiceLinks names={usersOf(it)} /> },
            ]}
          />
          <Relocations version={version} />
        </>
      )}
    </Await>
  );
}
