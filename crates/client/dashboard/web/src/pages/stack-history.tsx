import { RollBackStack } from "../actions/buttons.tsx";
import { isUnsupported } from "../api/http.ts";
import type { StackHistory, StackRevision } from "../api/stacks.ts";
import { Badge, Notice, Time } from "../components/basics.tsx";
import { StackChanges } from "../components/stack-changes.tsx";
import { Await, Empty } from "../components/states.tsx";
import type { ShownService } from "../model/cluster.ts";
import { href } from "../model/route.ts";
import { causeOf, outcomeOf, sourceOf } from "../model/stacks.ts";
import type { Loaded } from "../state/hooks.ts";

export function Failure({ revision: { Number, Outcome, Failure }, services }: { revision: StackRevision; services: ShownService[] }) {
  if (!Failure) return null;
  const { Service, Message, TaskID, Obstacle } = Failure;
  const service = services.find(({ name }) => name === Service);
  // The task may have been removed since, with its logs.
  const task = service?.tasks.find(({ id }) => id === TaskID)?.id;
  return (
    <Notice tone="warn" title={`Revision ${Number} failed${Outcome === "returned" ? " and was returned" : ""}.`}>
      {Service}: {Message.replace(/\.?$/, ".")} {Obstacle && `It was not returned, because ${Obstacle}. `}
      {service && <a href={href(["services", Service, "logs"], { task })}>Show the logs</a>}
    </Notice>
  );
}

export function History({ name, history, services }: { name: string; history: Loaded<StackHistory>; services: ShownService[] }) {
  if (!history.value && isUnsupported(history.error))
    return (
      <Empty icon="idle" title="The history of stacks is not available">
        It needs Starling 0.4.0 or later on all managers.
      </Empty>
    );
  return (
    <Await loaded={history}>
      {(all) =>
        all.Revisions.length === 0 ? (
          <Empty icon="stacks" title="No revisions yet">
            Each <code>starling stack deploy</code> records one. Docker's client does not.
          </Empty>
        ) : (
          <ol class="card revisions" aria-label="Revisions">
            {all.Revisions.toReversed().map((revision, age) => (
              <li key={revision.Number} aria-label={`Revision ${revision.Number}`}>
                <header>
                  <h2>Revision {revision.Number}</h2>
                  <Badge status={outcomeOf(revision.Outcome)} />
                  <span class="muted">
                    {causeOf(revision)}, <Time at={revision.CreatedAt} />
                  </span>
                  <span class="end">
                    {/* Other commands may have changed the services since the last revision. */}
                    {(age > 0 || !revision.Failure) && revision.Services.some(({ Action }) => Action !== "remove") && (
                      <RollBackStack name={name} history={all} to={revision.Number}>
                        Roll back to {revision.Number}
                      </RollBackStack>
                    )}
                  </span>
                </header>
                {revision.Source && <p>{sourceOf(revision.Source)}</p>}
                <Failure revision={revision} services={services} />
                <StackChanges services={revision.Services} />
              </li>
            ))}
          </ol>
        )
      }
    </Await>
  );
}
