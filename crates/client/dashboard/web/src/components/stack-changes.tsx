import type { StackService } from "../api/stacks.ts";
import { capital, some } from "../model/format.ts";
import type { Tone } from "../model/tasks.ts";
import { Badge, ImageName } from "./basics.tsx";
import { Diff } from "./diff.tsx";

const TONES: Record<string, Tone> = { create: "good", update: "busy", remove: "warn" };
/** Further unchanged services are only counted. */
const MOST_NAMES = 8;

/** What a revision or a rollback does with each service. */
export function StackChanges({ services }: { services: StackService[] }) {
  const kept = services.filter(({ Action }) => Action === "keep").map(({ Name }) => Name);
  return (
    <>
      {services
        .filter(({ Action }) => Action !== "keep")
        .map(({ Name, Action, Image, Diff: differences }) => (
          <>
            <p class="tags">
              <Badge status={{ label: capital(Action), tone: TONES[Action] ?? "idle" }} />
              <span class="name">{Name}</span>
              <span class="muted">
                <ImageName image={Image} />
              </span>
            </p>
            {differences && <Diff differences={differences} />}
          </>
        ))}
      {kept.length > 0 && <p class="muted">Unchanged: {some(kept, MOST_NAMES)}</p>}
    </>
  );
}
