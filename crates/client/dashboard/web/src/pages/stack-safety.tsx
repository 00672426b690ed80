// Whether a stack's data is safe now, and its restore.
import { UndoRestore } from "../actions/buttons.tsx";
import { type StackRestore, stackPath } from "../api/stacks.ts";
import type { Claim } from "../api/types.ts";
import { Card, Notice, Time } from "../components/basics.tsx";
import { Await } from "../components/states.tsx";
import type { Cluster, ShownService } from "../model/cluster.ts";
import { bytes } from "../model/format.ts";
import { href } from "../model/route.ts";
import { isOpen, phaseOf } from "../model/stacks.ts";
import { generations } from "../state/cluster.ts";
import { useGet, useTicks } from "../state/hooks.ts";
import { useRight } from "../state/session.ts";
import { Finding } from "./doctor.tsx";
import { LastBackup, Standbys, useVolumes } from "./volumes.tsx";
import { Age, Verdict, useWhatIf } from "./what-if.tsx";

/** Milliseconds between two reads of a restore, whose progress has no events. */
const INTERVAL = 5000;

export function useRestore(name: string): StackRestore | undefined {
  const version = [generations.use().stack, useTicks(INTERVAL)].join();
  return useGet<StackRestore>(useRight("inspect") ? `${stackPath(name)}/restore` : undefined, version).value;
}

export function Restore({ name, restore }: { name: string; restore: StackRestore }) {
  const { At, User, Phase, Since, Obstacle, Cancelled, MayBeMixed, Volumes, Stopped, Warnings } = restore;
  const sum = (key: "Bytes" | "Total") => bytes(Volumes.reduce((total, it) => total + it[key], 0));
  const tone = Phase === "failed" && !Cancelled ? "bad" : Obstacle ? "warn" : isOpen(restore) ? "busy" : "idle";
  const what = At ? `The restore to ${new Date(At).toLocaleString()}` : "The undo of a restore";
  const hasUndo = At && !Cancelled && (Phase !== "failed" || MayBeMixed);
  return (
    <section aria-label="Restore">
      <Notice
        tone={tone}
        title={`${what}${User ? `, by ${User},` : ""} ${Cancelled && !isOpen(restore) ? "was canceled" : phaseOf(Phase)}.`}
      >
        <Time at={Since} />
        <p>
          Volumes: {Volumes.map((it) => it.Name).join(", ")}.{Phase === "copying" && ` ${sum("Bytes")} of ${sum("Total")} are copied.`}
          {isOpen(restore) && Stopped.length > 0 && ` Stopped: ${Stopped.join(", ")}.`}
        </p>
        {[Obstacle, ...(Warnings ?? [])].map((text) => text && <p>{text}</p>)}
        {hasUndo && (
          <p>
            <code>starling stack restore --undo {name}</code> brings the former data back. <UndoRestore name={name} restore={restore} />
          </p>
        )}
      </Notice>
    </section>
  );
}

/** What the loss of each of the stack's hosts would do to it. */
function Losses({ name, nodes, state }: { name: string; nodes: Set<string>; state: string }) {
  const loaded = useWhatIf(nodes.size === 1 ? `?node=${[...nodes].join()}` : "", state);
  return (
    <Await loaded={loaded}>
      {({ Hosts }) => (
        <ul class="findings" aria-label="Losses">
          {Hosts.filter((it) => nodes.has(it.NodeID)).map((loss) => {
            // The swarm's quorum and addresses concern every stack.
            const Effects = loss.Effects.filter((it) => it.Stack === name || it.Kind === "quorum" || it.Kind === "address");
            return (
              <>
                <li>
                  <span class="name">If {loss.Host} is lost</span> <Verdict loss={{ ...loss, Effects }} /> <Age loaded={loaded} />
                </li>
                {Effects.map((it) => (
                  <Finding
                    tone={it.NeedsPerson ? "warn" : "idle"}
                    title={it.Summary}
                    remedy={it.NeedsPerson ? (it.Remedy ?? it.Reason) : undefined}
                  />
                ))}
                {Boolean(loss.Omitted) && <Finding tone="idle" title="The list is incomplete: 'starling swarm what-if' has more" />}
              </>
            );
          })}
        </ul>
      )}
    </Await>
  );
}

export function Safety({ cluster, name, services }: { cluster: Cluster; name: string; services: ShownService[] }) {
  const [{ loaded }, mayExamine] = [useVolumes(cluster), useRight("examine")];
  const isOwn = ({ Service, Services = [Service] }: Claim) => services.some((it) => Services.includes(it.name));
  const claims = loaded.value?.Starling?.Claims.filter(isOwn) ?? [];
  const busy = cluster.hosts.filter(({ tasks }) => tasks.some((task) => services.some(({ id }) => id === task.service)));
  const nodes = new Set([...claims.map((it) => it.NodeID), ...busy.map(({ id }) => id)]);
  return (
    <Card title="Safety">
      <Await loaded={loaded}>
        {() =>
          claims.length === 0 ? (
            <ul class="findings">
              <Finding tone="idle" title="No volume of this stack has a claim, so it has no standby and no backup" />
            </ul>
          ) : (
            <div class="scroll">
              <table aria-label="Volumes">
                <thead>
                  <tr>
                    {["Volume", "Host", "Standby", "Last backup"].map((title) => (
                      <th scope="col">{title}</th>
                    ))}
                  </tr>
                </thead>
                <tbody>
                  {claims.map((claim) => (
                    <tr key={claim.Volume}>
                      <td>
                        <a class="name" href={href(["volumes"], { q: claim.Volume })}>
                          {claim.Volume}
                        </a>
                      </td>
                      <td>
                        <a href={href(["nodes", claim.NodeID])}>{claim.Host}</a>
                        {claim.Status !== "ready" && ` (${claim.Status})`}
                      </td>
                      <td>
                        <Standbys claim={claim} />
                      </td>
                      <td>
                        <LastBackup claim={claim} />
                      </td>
                    </tr>
                  ))}
                </tbody>
              </table>
            </div>
          )
        }
      </Await>
      {mayExamine && nodes.size > 0 && <Losses name={name} nodes={nodes} state={services.map((it) => it.health.label).join()} />}
    </Card>
  );
}
