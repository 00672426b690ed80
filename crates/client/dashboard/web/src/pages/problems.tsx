// The daemon's list of problems. Only a current, empty list may say that nothing is wrong.
import { useState } from "preact/hooks";
import { UpdateActions } from "../actions/buttons.tsx";
import { isUnsupported } from "../api/http.ts";
import type { Problem, ProblemList } from "../api/types.ts";
import { Card, Time } from "../components/basics.tsx";
import { Icon } from "../components/icon.tsx";
import { Await, Empty, Needs } from "../components/states.tsx";
import type { Cluster } from "../model/cluster.ts";
import { capital, count } from "../model/format.ts";
import { isUpdating } from "../model/health.ts";
import { counted, linkOf, toneOf } from "../model/problems.ts";
import { href } from "../model/route.ts";
import { outage } from "../state/cluster.ts";
import { problems } from "../state/problems.ts";
import { useRight } from "../state/session.ts";
import { useFindings } from "./doctor.tsx";

/** Problems that are shown before "Show all". */
const FIRST_PROBLEMS = 12;

function Row({ problem, cluster }: { problem: Problem; cluster: Cluster }) {
  const [tone, link] = [toneOf(problem), linkOf(problem)];
  // The text may begin with a name, so it gets no capital. Only its first clause is bold.
  const [clause = ""] = problem.Problem.split(/ \(|[:,] /, 1);
  const title = tone === "idle" ? `Note: ${clause}` : clause;
  const hasLogs = problem.Service && /^(update|service|job|route)-/.test(problem.Kind);
  const service = problem.Kind.startsWith("update-") && cluster.services.find(({ name }) => name === problem.Service);
  return (
    <li class={tone}>
      <Icon name={tone} />
      <div>
        {link ? (
          <a class="name" href={link}>
            {title}
          </a>
        ) : (
          <span class="name">{title}</span>
        )}
        {problem.Problem.slice(clause.length)}
        <p>
          {capital(problem.Remedy)}
          {hasLogs && (
            <>
              {" "}
              · <a href={href(["services", problem.Service ?? "", "logs"])}>Show the logs</a>
            </>
          )}
          {problem.Since && (
            <span class="faint">
              {" "}
              · began <Time at={problem.Since} />
            </span>
          )}
        </p>
      </div>
      {service && isUpdating(service.service) && (
        <div class="controls">
          <UpdateActions service={service} />
        </div>
      )}
    </li>
  );
}

function NoProblems() {
  const [isCutOff, { error }, findings, seesAll] = [outage.use(), problems.use(), useFindings(), useRight("examine")];
  if (isCutOff ?? error)
    return (
      <Empty icon="warn" title="The state of the cluster is not known">
        Nothing was wrong when it last responded.
      </Empty>
    );
  return (
    <div class="good">
      <Empty
        icon="good"
        title={findings > 0 ? "The cluster reports no problems" : seesAll ? "Nothing is wrong" : "Nothing is wrong with your stacks"}
      >
        {findings > 0 && `The doctor has ${count(findings, "finding")}, below.`}
      </Empty>
    </div>
  );
}

export function Problems({ cluster }: { cluster: Cluster }) {
  const [showsAll, setShowsAll] = useState(false);
  const loaded = problems.use();
  const length = loaded.value?.Problems.length ?? 0;
  const more = !showsAll && length > FIRST_PROBLEMS && (
    <button class="button" onClick={() => setShowsAll(true)}>
      Show all {length}
    </button>
  );
  const rows = (list: ProblemList) => (
    <>
      {counted(list).length === 0 && <NoProblems />}
      <ul class="findings">
        {list.Problems.slice(0, showsAll ? undefined : FIRST_PROBLEMS).map((it) => (
          <Row key={it.ID} problem={it} cluster={cluster} />
        ))}
        {Boolean(list.Omitted) && <li class="muted">The daemon has left out {list.Omitted} more of the same kinds.</li>}
      </ul>
    </>
  );
  return (
    <Card title="Problems" aside={more}>
      <Needs right="inspect">
        {!loaded.value && isUnsupported(loaded.error) ? (
          <Empty icon="warn" title="The list of problems is not available">
            It needs Starling 0.4.0 or later on the managers. See the state of the <a href="#/services">services</a> and{" "}
            <a href="#/nodes">nodes</a> instead.
          </Empty>
        ) : (
          <Await loaded={loaded}>{rows}</Await>
        )}
      </Needs>
    </Card>
  );
}
