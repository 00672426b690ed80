// The lists of networks, volumes and secrets, each with the services that use its objects.
import type { Claim, Network, Secret, VolumeList } from "../api/types.ts";
import { Badge, Dash, Notice, ServiceLinks, StackLink, Time } from "../components/basics.tsx";
import { Page } from "../components/page.tsx";
import { Await, Empty } from "../components/states.tsx";
import { Table } from "../components/table.tsx";
import { backupStates } from "../model/backups.ts";
import { type Cluster, type ShownService, groupBy, stackOf } from "../model/cluster.ts";
import { byName, capital } from "../model/format.ts";
import { counted, toneOf } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { pairs } from "../model/search.ts";
import { copyState } from "../model/standbys.ts";
import type { Status } from "../model/tasks.ts";
import { useGet, useList, useTicks } from "../state/hooks.ts";
import { generations } from "../state/cluster.ts";
import { problems } from "../state/problems.ts";
import { Relocations } from "./relocations.tsx";

/** Milliseconds between two reads of the volumes, whose standbys show their age in seconds. */
const VOLUMES_INTERVAL = 10_000;

/** Returns a function from an object's key to the names of the services that have it among their `keys`. */
function users({ services }: Cluster, keys: (service: ShownService["service"]) => (string | undefined)[]) {
  const uses = services.flatMap(({ name, service }) => [...new Set(keys(service))].map((key) => ({ name, key: key ?? "" })));
  const groups = groupBy(uses, ({ key }) => key);
  return (key: string) => groups.get(key)?.map(({ name }) => name) ?? [];
}

const subnetsOf = (network: Network) => (network.IPAM?.Config ?? []).map(({ Subnet }) => Subnet).join(", ");

function traitsOf({ Ingress, Internal, Attachable, Options }: Network): string[] {
  const traits = {
    ingress: Ingress,
    internal: Internal,
    attachable: Attachable,
    encrypted: ![undefined, "false"].includes(Options?.encrypted),
  };
  return Object.entries(traits).flatMap(([name, has]) => (has ? name : []));
}

export function Networks({ cluster }: { cluster: Cluster }) {
  const usersOf = users(cluster, ({ Spec, Endpoint }) => [
    ...(Spec.TaskTemplate.Networks ?? []).map((it) => it.Target),
    ...(Endpoint?.VirtualIPs ?? []).map((it) => it.NetworkID),
  ]);
  return (
    <Page title="Networks" summary="The networks of the cluster, and the local ones of the connected manager.">
      <Await loaded={useList<Network[]>("/networks", "network")}>
        {(networks) => (
          <Table
            of="networks"
            rows={networks.toSorted((a, b) => byName(b.Scope, a.Scope) || byName(a.Name, b.Name))}
            id={(it) => it.Id}
            text={(it) => [it.Id, it.Name, it.Driver, it.Scope, subnetsOf(it), traitsOf(it), usersOf(it.Id), pairs(it.Labels)]}
            empty={<Empty icon="networks" title="No networks" />}
            columns={[
              {
                title: "Name",
                sort: (it) => it.Name,
                cell: (it) => (
                  <span class="tags">
                    <span class="name">{it.Name}</span>
                    {traitsOf(it).map((trait) => (
                      <span class="tag">{trait}</span>
                    ))}
                  </span>
                ),
              },
              { title: "Driver", sort: (it) => it.Driver, cell: (it) => it.Driver },
              { title: "Scope", class: "wide", sort: (it) => it.Scope, cell: (it) => it.Scope },
              { title: "Subnet", class: "mono", sort: subnetsOf, cell: (it) => subnetsOf(it) || <Dash /> },
              { title: "Stack", class: "wide", sort: (it) => stackOf(it.Labels), cell: (it) => <StackLink name={stackOf(it.Labels)} /> },
              { title: "Services", class: "wide", cell: (it) => <ServiceLinks names={usersOf(it.Id)} /> },
            ]}
          />
        )}
      </Await>
    </Page>
  );
}

function claimStatus(claim: Claim | undefined): Status {
  if (!claim) return { label: "Not claimed", tone: "idle" };
  if (claim.Move && !["done", "failed"].includes(claim.Move.Phase)) return { label: `Moving to ${claim.Move.To}`, tone: "busy" };
  if (claim.Standbys?.Failover?.Phase === "waiting") return { label: `Failing over to ${claim.Standbys.Failover.To}`, tone: "busy" };
  if (claim.Status === "ready") return { label: "Claimed", tone: "good" };
  const state = { drain: "drained", pause: "paused" }[claim.Status];
  return { label: `Host ${state ?? claim.Status}`, tone: state ? "warn" : "bad" };
}

const LastBackup = ({ claim: { Backups } }: { claim: Claim }) => (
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

const Standbys = ({ claim }: { claim: Claim }) => (
  <>
    {claim.Standbys?.Members.map((it) => (
      <div>
        <a href={href(["nodes", it.NodeID])}>{it.Host}</a>, {copyState(it, claim.Standbys?.Sync)}
      </div>
    ))}
    {!claim.Standbys?.Members.length && <span class="muted">none</span>}
  </>
);

function volumesOf({ Volumes, Starling }: VolumeList) {
  const claims = Starling?.Claims ?? [];
  const here = new Set(claims.filter((claim) => claim.Local).map((claim) => claim.Volume));
  const rows: { name: string; claim?: Claim }[] = [
    ...claims.map((claim) => ({ name: claim.Volume, claim })),
    ...(Volumes ?? []).filter(({ Name }) => !here.has(Name)).map(({ Name }) => ({ name: Name })),
  ];
  return rows.sort((a, b) => byName(a.name, b.name));
}

export function Volumes({ cluster }: { cluster: Cluster }) {
  const mounting = users(cluster, ({ Spec }) => (Spec.TaskTemplate.ContainerSpec?.Mounts ?? []).map((mount) => mount.Source));
  const usersOf = ({ name, claim }: { name: string; claim?: Claim }) => [
    ...new Set([...mounting(name), ...(claim ? [claim.Service] : [])]),
  ];
  const troubles = groupBy(counted(problems.use().value), (it) => it.Volume ?? "");
  const statesOf = (claim?: Claim): Status[] => [
    claimStatus(claim),
    ...(claim?.Unprotected ? [{ label: "Unprotected", tone: "idle" } as const] : []),
    ...((claim && troubles.get(claim.Volume)) ?? []).slice(0, 1).map((it) => ({ label: "Needs attention", tone: toneOf(it) })),
  ];
  // Claims have no events. They change when tasks are placed, which follows a change of a service or a node.
  const { volume, service, node } = generations.use();
  const placed = cluster.hosts.reduce((sum, host) => sum + host.tasks.length, 0);
  const version = [volume, service, node, placed, useTicks(VOLUMES_INTERVAL)].join();
  return (
    <Await loaded={useGet<VolumeList>("/volumes?claims=1", version)}>
      {(list) => (
        <>
          {list.Warnings?.map((warning) => (
            <Notice tone="warn">{capital(warning)}</Notice>
          ))}
          <Table
            of="volumes"
            rows={volumesOf(list)}
            id={({ name, claim }) => `${name} ${claim?.NodeID ?? ""}`}
            text={(it) => [
              it.name,
              it.claim?.Host,
              statesOf(it.claim).map(({ label }) => label),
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
                sort: ({ claim }) => claimStatus(claim).label,
                cell: ({ claim }) => (
                  <span class="tags">
                    {statesOf(claim).map((status) => (
                      <Badge status={status} />
                    ))}
                  </span>
                ),
              },
              {
                title: "Host",
                sort: ({ claim }) => claim?.Host ?? "",
                cell: ({ claim }) =>
                  claim ? <a href={href(["nodes", claim.NodeID])}>{claim.Host}</a> : <span class="muted">this manager</span>,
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

export function Secrets({ cluster }: { cluster: Cluster }) {
  const usersOf = users(cluster, ({ Spec }) =>
    [...(Spec.TaskTemplate.ContainerSpec?.Secrets ?? []), ...(Spec.Starling?.SecretEnv ?? [])].map((it) => it.SecretID),
  );
  return (
    <Await loaded={useList<Secret[]>("/secrets", "secret")}>
      {(secrets) => (
        <Table
          of="secrets"
          rows={secrets.toSorted((a, b) => byName(a.Spec.Name, b.Spec.Name))}
          id={(it) => it.ID}
          text={(it) => [it.ID, it.Spec.Name, usersOf(it.ID), pairs(it.Spec.Labels)]}
          empty={
            <Empty icon="secrets" title="No secrets yet">
              Create one with <code>starling secret create NAME FILE</code>.
            </Empty>
          }
          columns={[
            { title: "Name", class: "name", sort: (it) => it.Spec.Name, cell: (it) => it.Spec.Name },
            {
              title: "Stack",
              class: "wide",
              sort: (it) => stackOf(it.Spec.Labels),
              cell: (it) => <StackLink name={stackOf(it.Spec.Labels)} />,
            },
            { title: "Services", cell: (it) => <ServiceLinks names={usersOf(it.ID)} /> },
            { title: "Created", class: "wide", sort: (it) => -Date.parse(it.CreatedAt), cell: (it) => <Time at={it.CreatedAt} /> },
          ]}
        />
      )}
    </Await>
  );
}
