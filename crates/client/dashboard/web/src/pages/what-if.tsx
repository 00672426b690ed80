// What the loss of a host would do, in the words of `starling swarm what-if`.
import type { HostLoss, WhatIf } from "../api/types.ts";
import { Badge, Card, Dash, Time } from "../components/basics.tsx";
import { Await } from "../components/states.tsx";
import { count } from "../model/format.ts";
import { cluster } from "../state/cluster.ts";
import { type Loaded, useGet, useTicks } from "../state/hooks.ts";
import { problems } from "../state/problems.ts";
import { useRight } from "../state/session.ts";
import { Finding } from "./doctor.tsx";

/** Milliseconds between two reads. Each makes the leader simulate, so only a change of the hosts or the problems is another reason. */
const INTERVAL = 60_000;

type Prediction = Loaded<WhatIf>;

/** An answer from before such a change is not shown. */
export function useWhatIf(query = "", circumstances = ""): Prediction {
  const hosts = cluster.use()?.hosts.map(({ node }) => [node.Status.State, node.Spec.Availability, node.ManagerStatus?.Reachability]);
  const state = [query, circumstances, hosts, problems.use().value?.Problems.map((it) => it.ID)].join();
  const version = `${state} ${useTicks(INTERVAL)}`;
  const loaded = useGet<WhatIf>(useRight("examine") ? `/swarm/what-if${query}` : undefined, version);
  const isCurrent = !loaded.error && typeof loaded.version === "string" && loaded.version.startsWith(`${state} `);
  return isCurrent ? loaded : { ...loaded, value: undefined, at: undefined };
}

export const Age = ({ loaded: { at } }: { loaded: Prediction }) =>
  at ? (
    <span class="faint">
      predicted <Time at={at} />
    </span>
  ) : null;

export function Verdict({ loss }: { loss: HostLoss | undefined }) {
  if (!loss) return <Dash />;
  if (loss.Effects.some((it) => it.NeedsPerson)) return <Badge status={{ label: "Needs you", tone: "warn" }} />;
  return <Badge status={{ label: loss.Effects.length > 0 ? "Recovers" : "Nothing stops", tone: "good" }} />;
}

export function IfLost({ node }: { node: string }) {
  const loaded = useWhatIf(`?node=${node}`);
  if (!useRight("examine")) return null;
  return (
    <Card
      title="If this host is lost"
      aside={
        <span>
          <Age loaded={loaded} /> <Verdict loss={loaded.value?.Hosts[0]} />
        </span>
      }
    >
      <Await loaded={loaded}>
        {({ Hosts: [loss], Notes }) => (
          <ul class="findings">
            {!loss && <Finding tone="idle" title="The swarm is too large for a prediction" />}
            {loss?.Effects.length === 0 && <Finding tone="good" title="No service stops, and no write is lost" />}
            {loss?.Effects.map(({ NeedsPerson, Summary, Reason, Remedy }) => (
              <Finding
                tone={NeedsPerson ? "warn" : "idle"}
                title={Summary}
                remedy={[Reason, Remedy].flatMap((it) => (it ? `${it}.` : [])).join(" ")}
              />
            ))}
            {loss?.Omitted && <Finding tone="idle" title={count(loss.Omitted, "more effect")} />}
            {Notes?.map((note) => (
              <Finding tone="idle" title={`Note: ${note}`} />
            ))}
          </ul>
        )}
      </Await>
    </Card>
  );
}
