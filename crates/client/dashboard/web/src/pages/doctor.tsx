import { useEffect } from "preact/hooks";
import { type ApiError, asApiError, get } from "../api/http.ts";
import type { Diagnosis } from "../api/types.ts";
import { Card, Time } from "../components/basics.tsx";
import { Icon } from "../components/icon.tsx";
import { Await } from "../components/states.tsx";
import type { Cluster } from "../model/cluster.ts";
import { capital, count } from "../model/format.ts";
import { nodeStatus } from "../model/nodes.ts";
import { isTrouble, toneOf } from "../model/problems.ts";
import type { Tone } from "../model/tasks.ts";
import { cell } from "../state/cell.ts";
import { outage } from "../state/cluster.ts";

/** Milliseconds. The doctor sends probes between all hosts, so its result is kept for later visits of the page. */
const FRESH = 5 * 60_000;
/** The least time between examinations that a change of hosts causes, so that an unstable host does not keep the doctor running. */
const REST = 20_000;
const PATIENCE = 120_000;

/** `lost` names the hosts that were in trouble when it began. */
const examination = cell<{ value?: Diagnosis; error?: ApiError; isLoading: boolean; at: number; lost: string }>({
  isLoading: false,
  at: 0,
  lost: "",
});

export const useFindings = () => examination.use().value?.Findings.length ?? 0;

/** The list of problems is on the same page, and more recent. */
const withoutListed = (all: Diagnosis) => ({
  ...all,
  Findings: all.Findings.filter((it) => !it.ID),
  Notes: all.Notes?.filter((it) => !it.ID),
});

async function examine(lost: string) {
  examination.set({ ...examination.get(), isLoading: true });
  const result = await get<Diagnosis>("/swarm/doctor", { timeout: PATIENCE }).catch(asApiError);
  examination.set({
    ...(result instanceof Error ? { error: result } : { value: withoutListed(result) }),
    isLoading: false,
    at: Date.now(),
    lost,
  });
}

export const Finding = ({ tone, title, remedy }: { tone: Tone; title: string; remedy?: string }) => (
  <li class={tone}>
    <Icon name={tone} />
    <div>
      <span class="name">{title}</span>
      {remedy && <p>{remedy}</p>}
    </div>
  </li>
);

export function Doctor({ cluster }: { cluster: Cluster }) {
  const [state, isCutOff] = [examination.use(), Boolean(outage.use())];
  const lost = cluster.hosts.flatMap((host) => (isTrouble(nodeStatus(host.node)) ? host.id : [])).join();
  useEffect(() => {
    const age = Date.now() - state.at;
    if (isCutOff || state.isLoading || (age < FRESH && state.lost === lost)) return;
    const timer = setTimeout(() => void examine(lost), Math.max(0, REST - age));
    return () => clearTimeout(timer);
  }, [lost, isCutOff, state.isLoading]);
  // A failure during an outage is tried again once, when the outage ends.
  useEffect(() => void (!isCutOff && state.error && !examination.get().isLoading && examine(lost)), [isCutOff]);
  const aside = (
    <div class="controls">
      <span class="faint">{state.isLoading ? "Examining the hosts…" : <Time at={state.at} />}</span>
      <button class="button" disabled={state.isLoading || isCutOff} onClick={() => void examine(lost)}>
        Run again
      </button>
    </div>
  );
  return (
    <Card title="Doctor" aside={aside}>
      <Await loaded={state}>
        {({ Findings, Notes, Hosts, Checked, NotChecked }) => (
          <>
            <ul class="findings">
              {Findings.length === 0 && <Finding tone="good" title="The doctor's own checks found nothing" />}
              {Findings.map(({ Severity, Problem, Remedy }) => (
                <Finding tone={toneOf({ Severity })} title={Problem} remedy={capital(Remedy)} />
              ))}
              {Notes?.map(({ Problem, Remedy }) => (
                <Finding tone="idle" title={`Note: ${Problem}`} remedy={capital(Remedy)} />
              ))}
            </ul>
            <details>
              <summary>
                {count(Checked.length, "check")} on {count(Hosts.length, "host")}
                {NotChecked.length > 0 && `, ${NotChecked.length} skipped`}
              </summary>
              <ul>
                {Checked.map((check) => (
                  <li>{capital(check)}</li>
                ))}
                {NotChecked.map((check) => (
                  <li>Skipped: {check}</li>
                ))}
              </ul>
            </details>
          </>
        )}
      </Await>
    </Card>
  );
}
