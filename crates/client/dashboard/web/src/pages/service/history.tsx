import { RollBack } from "../../actions/buttons.tsx";
import type { Revision } from "../../api/types.ts";
import { Badge, ImageName, Time } from "../../components/basics.tsx";
import { Diff } from "../../components/diff.tsx";
import { Await } from "../../components/states.tsx";
import type { ShownService } from "../../model/cluster.ts";
import { differences } from "../../model/diff.ts";
import { capital } from "../../model/format.ts";
import { useGet } from "../../state/hooks.ts";

const content = ({ Spec, ImageID }: Revision) => ({ ...Spec, ImageID });

function Changes({ before, revision }: { before: Revision | undefined; revision: Revision }) {
  if (!before)
    return (
      <p class="muted">
        The oldest revision that is kept, with <ImageName image={revision.Spec.TaskTemplate.ContainerSpec?.Image ?? ""} />
      </p>
    );
  const found = differences(content(before), content(revision));
  return found.length > 0 ? <Diff differences={found} /> : <p class="muted">The spec is that of revision {before.Number}.</p>;
}

export function History({ service }: { service: ShownService }) {
  const { Version, Starling } = service.service;
  return (
    <Await loaded={useGet<Revision[]>(`/services/${service.id}/history`, `${Version.Index} ${Starling?.Revision ?? ""}`, true)}>
      {(revisions) => (
        <ol class="card revisions" aria-label="Revisions">
          {revisions.toReversed().map((revision, age, all) => (
            <li key={revision.Number} aria-label={`Revision ${revision.Number}`}>
              <header>
                <h2>Revision {revision.Number}</h2>
                {age === 0 && <Badge status={{ label: "Current", tone: "good" }} />}
                <span class="muted">
                  {capital(revision.Cause)}
                  {revision.User && ` by ${revision.User}`}, <Time at={revision.CreatedAt} />
                </span>
                <span class="end">{age > 0 && <RollBack service={service} revision={revision.Number} />}</span>
              </header>
              <Changes before={all[age + 1]} revision={revision} />
            </li>
          ))}
        </ol>
      )}
    </Await>
  );
}
