import { NodeActions } from "../actions/buttons.tsx";
import type { NodeUsage } from "../api/types.ts";
import { Badge, Dash, Facts, Notice, Tags, Time } from "../components/basics.tsx";
import { Missing, Page } from "../components/page.tsx";
import { Empty } from "../components/states.tsx";
import { Table } from "../components/table.tsx";
import { TaskTable } from "../components/tasks.tsx";
import { type Cluster, type Host, isServing } from "../model/cluster.ts";
import { bytes, capital, count, cpus } from "../model/format.ts";
import { nodeStatus, roleOf } from "../model/nodes.ts";
import { SEVERITY, isTrouble } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { pairs } from "../model/search.ts";
import { useGet, useTicks } from "../state/hooks.ts";
import { useRight } from "../state/session.ts";
import { Age, IfLost, Verdict, useWhatIf } from "./what-if.tsx";

/** Milliseconds between two reads of the hosts' memory and disks, which have no events. */
const USAGE_INTERVAL = 10_000;

const running = (host: Host) => host.tasks.filter(isServing).length;
const versionOf = ({ node }: Host) => node.Description?.Engine?.EngineVersion ?? "";

function useUsage() {
  const reports = useGet<NodeUsage[]>(useRight("examine") ? "/swarm/usage" : undefined, useTicks(USAGE_INTERVAL)).value;
  return new Map(reports?.map((it) => [it.NodeID, it]));
}

const percent = (usage: NodeUsage | undefined, of: "Memory" | "Disk") =>
  usage?.[`${of}Total`] ? Math.round(100 * (1 - usage[`${of}Available`] / usage[`${of}Total`])) : 0;

const used = (usage: NodeUsage | undefined, of: "Memory" | "Disk") =>
  usage?.[`${of}Total`] ? `${percent(usage, of)}% of ${bytes(usage[`${of}Total`])}` : undefined;

export function Nodes({ cluster: { hosts } }: { cluster: Cluster }) {
  const managers = hosts.filter(({ node }) => node.Spec.Role === "manager").length;
  const [whatIf, usage] = [useWhatIf(), useUsage()];
  const losses = new Map(whatIf.value?.Hosts.map((it) => [it.NodeID, it]));
  const fullness = (title: "Memory" | "Disk") => ({
    title,
    class: "wide",
    sort: ({ id }: Host) => percent(usage.get(id), title),
    cell: ({ id }: Host) => used(usage.get(id), title) ?? <Dash />,
  });
  return (
    <Page title="Nodes" summary={`${count(managers, "manager")} and ${count(hosts.length - managers, "worker")}`}>
      <Table
        of="nodes"
        controls={<Age loaded={whatIf} />}
        rows={hosts}
        id={({ id }) => id}
        text={({ id, name, node }) => [
          id,
          name,
          node.Spec.Role,
          roleOf(node),
          nodeStatus(node).label,
          node.Status.Addr,
          pairs(node.Spec.Labels),
        ]}
        empty={<Empty icon="nodes" title="No nodes" />}
        columns={[
          {
            title: "Name",
            sort: ({ name }) => name,
            cell: ({ id, name }) => (
              <>
                {" "}
                <a class="name" href={href(["nodes", id])}>
                  {name}
                </a>
                {usage.has(id) && (
                  <div class="muted narrow">
                    Memory: {used(usage.get(id), "Memory")}
                    <br />
                    Disk: {used(usage.get(id), "Disk")}
                    <br />
                    If lost: <Verdict loss={losses.get(id)} />
                  </div>
                )}
              </>
            ),
          },
          { title: "State", sort: ({ node }) => SEVERITY[nodeStatus(node).tone], cell: ({ node }) => <Badge status={nodeStatus(node)} /> },
          { title: "Role", sort: ({ node }) => roleOf(node), cell: ({ node }) => roleOf(node) },
          { title: "Tasks", sort: running, cell: running },
          fullness("Memory"),
          fullness("Disk"),
          { title: "If lost", class: "wide", cell: ({ id }) => <Verdict loss={losses.get(id)} /> },
          { title: "Address", class: "wide mono", sort: ({ node }) => node.Status.Addr ?? "", cell: ({ node }) => node.Status.Addr },
          { title: "Version", class: "wide", sort: versionOf, cell: versionOf },
          { title: "Labels", class: "wide", cell: ({ node }) => <Tags labels={node.Spec.Labels} /> },
        ]}
      />
    </Page>
  );
}

export function NodePage({ cluster: { hosts }, name }: { cluster: Cluster; name: string }) {
  const host = hosts.find(({ id }) => id === name) ?? hosts.find((it) => it.name === name);
  const usage = useUsage().get(host?.id ?? "");
  if (!host) return <Missing kind="node" name={name} />;
  const { node, tasks } = host;
  const status = nodeStatus(node);
  const { Platform: platform, Resources: resources } = node.Description ?? {};
  const reserved = (key: "nanoCpus" | "memory") => tasks.reduce((sum, task) => sum + task[key], 0);
  return (
    <Page title={host.name} parent="nodes" status={status} actions={<NodeActions host={host} />}>
      {isTrouble(status) && node.Status.Message && <Notice tone={status.tone}>{capital(node.Status.Message)}</Notice>}
      <Facts
        facts={{
          Role: roleOf(node),
          Availability: capital(node.Spec.Availability ?? ""),
          Address: <span class="mono">{node.Status.Addr}</span>,
          CPU: `${cpus(resources?.NanoCPUs ?? 0)}, ${Number((reserved("nanoCpus") / 1e9).toFixed(2))} reserved`,
          Memory: `${bytes(resources?.MemoryBytes ?? 0)}, ${bytes(reserved("memory"))} reserved`,
          "Memory in use": used(usage, "Memory"),
          "Disk in use": used(usage, "Disk"),
          Version: `${versionOf(host)} on ${platform?.OS ?? ""}/${platform?.Architecture ?? ""}`,
          Joined: <Time at={node.CreatedAt} />,
          Labels: pairs(node.Spec.Labels).length > 0 && <Tags labels={node.Spec.Labels} />,
        }}
      />
      {node.Status.State !== "down" && <IfLost key={host.id} node={host.id} />}
      <TaskTable tasks={tasks} ofNode empty={<Empty icon="services" title="No tasks run on this node" />} />
    </Page>
  );
}
