// What the loss of a host would do, in the words of `starling swarm what-if`.
import type { HostLoss, WhatIf } from "../api/types.ts";
import { Badge, Card, Dash } from "../components/basics.tsx";
import { Await } from "../components/states.tsx";
import { capital, count } from "../model/format.ts";
import { useGet, useTicks } from "../state/hooks.ts";
import { useRight } from "../state/session.ts";
import { Finding } from "./doctor.tsx";

/** Milliseconds between two reads. Each makes the leader simulate, so events are not a reason to ask. */
const INTERVAL = 60_000;

export const useWhatIf = (query = "") => useGet<WhatIf>(useRight("examine") ? `/swarm/what-if${query}` : undefined, useTicks(INTERVAL));

export function Verdict({ loss }: { loss: HostLoss | undefined }) {
  if (!loss) return <Dash />;
  if (loss.Effects.some((it) => it.NeedsPerson)) return <Badge status={{ label: "Needs you", tone: "warn" }} />;
  return <Badge status={{ label: loss.Effects.length > 0 ? "Recovers" : "Nothing stops", tone: "good" }} />;
}

export function IfLost({ node }: { node: string }) {
  const loaded = useWhatIf(`?node=${node}`);
  if (!useRight("examine")) return null;
  return (
    <Card title="If this host is lost" aside={<Verdict loss={loaded.value?.Hosts[0]} />}>
      <Await loaded={loaded}>
        {({ Hosts: [loss], Notes }) => (
          <ul class="findings">
            {!loss && <Finding tone="idle" title="The swarm is too large for a prediction" />}
            {loss?.Effects.length === 0 && <Finding tone="good" title="No service stops, and no write is lost" />}
            {loss?.Effects.map(({ NeedsPerson, Summary, Reason, Remedy }) => (
              <Finding
                tone={NeedsPerson ? "warn" : "idle"}
                title={capital(Summary)}
                remedy={[Reason, Remedy].flatMap((it) => (it ? `${capital(it)}.` : [])).join(" ")}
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
