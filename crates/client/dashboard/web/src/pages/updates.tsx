import { Badge, Card, ImageName } from "../components/basics.tsx";
import type { ShownService } from "../model/cluster.ts";
import { isJob, isUpdating } from "../model/health.ts";
import { href } from "../model/route.ts";

/** Further updates are only counted. */
const MOST_UPDATES = 6;
const MOST_IN_STRIP = 3;

export function UpdateProgress({ service: { name, health } }: { service: ShownService }) {
  const done = Math.min(health.ready - health.outdated, health.desired);
  return (
    <div class={`progress ${health.tone}`}>
      <progress aria-label={`Update of ${name}`} value={done} max={Math.max(health.desired, 1)} />
      <span class="muted">
        {done} of {health.desired} up to date
      </span>
    </div>
  );
}

const inUpdate = (services: ShownService[]) => services.filter(({ service }) => isUpdating(service) && !isJob(service));

/** The first updates, low enough for a page's heading, so that the page does not move when one begins. */
export function UpdateStrip({ services }: { services: ShownService[] }) {
  const updating = inUpdate(services).slice(0, MOST_IN_STRIP);
  if (updating.length === 0) return null;
  return (
    <section class="controls" aria-label="Updates">
      {updating.map((service) => (
        <div key={service.id} class="update">
          <a class="name" href={href(["services", service.name])}>
            {service.name}
          </a>{" "}
          <Badge status={service.health} />
          <UpdateProgress service={service} />
        </div>
      ))}
    </section>
  );
}

export function Updates({ services }: { services: ShownService[] }) {
  const updating = inUpdate(services);
  if (updating.length === 0) return null;
  return (
    <Card title="Updates" aside={updating.length > MOST_UPDATES && <a href="#/services?sort=state">All {updating.length}</a>}>
      <ul class="updates">
        {updating.slice(0, MOST_UPDATES).map((service) => (
          <li key={service.id}>
            <div>
              <a class="name" href={href(["services", service.name])}>
                {service.name}
              </a>
              <Badge status={service.health} />
            </div>
            <ImageName image={service.image} />
            <UpdateProgress service={service} />
          </li>
        ))}
      </ul>
    </Card>
  );
}
