// The lists of networks and secrets, each with the services that use its objects.
import type { Network, Secret } from "../api/types.ts";
import { Dash, ServiceLinks, StackLink, Time } from "../components/basics.tsx";
import { Page } from "../components/page.tsx";
import { Await, Empty } from "../components/states.tsx";
import { Table } from "../components/table.tsx";
import { type Cluster, type ShownService, groupBy, stackOf } from "../model/cluster.ts";
import { byName } from "../model/format.ts";
import { pairs } from "../model/search.ts";
import { useList } from "../state/hooks.ts";

/** Returns a function from an object's key to the names of the services that have it among their `keys`. */
export function users({ services }: Cluster, keys: (service: ShownService["service"]) => (string | undefined)[]) {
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
