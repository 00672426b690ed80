// The list of routes and their links, which a service's page shows too.
import type { HttpRoute, Service } from "../../api/types.ts";
import { href } from "../../model/route.ts";
import { generations } from "../../state/cluster.ts";
import { useGet, useTicks } from "../../state/hooks.ts";

/** Milliseconds between reads of certificates, ready tasks and holders, which change without an event of a service. */
export const REFRESH = 5000;
/** The links on a service's page. */
const MOST_LINKS = 4;

export const useRoutes = () => useGet<HttpRoute[]>("/routes", [generations.use().service, useTicks(REFRESH)].join());

/** A browser cannot open a wildcard. */
export const RouteLink = ({ route: { URL: url } }: { route: HttpRoute }) =>
  /^https?:\/\/[^*]/.test(url) ? (
    <a class="name" href={url} target="_blank" rel="noreferrer">
      {url}
    </a>
  ) : (
    <span class="name">{url}</span>
  );

/** During an update, the routes in force may be those of the previous spec. */
export const mayHaveRoutes = ({ Spec, PreviousSpec }: Service) =>
  Object.keys({ ...Spec.Labels, ...PreviousSpec?.Labels }).some((key) => /^starling\.route($|\.)/.test(key));

export function ServiceRoutes({ service }: { service: Service }) {
  const { value, error } = useGet<HttpRoute[]>("/routes", service.UpdatedAt);
  if (!value) return <span class="faint">{error ? "Not available" : "…"}</span>;
  const own = value.filter((it) => it.ServiceID === service.ID);
  if (own.length === 0) return <span class="faint">None in force</span>;
  return (
    <span class="tags">
      {own.slice(0, MOST_LINKS).map((it) => (
        <RouteLink route={it} />
      ))}
      <a class="tag" href={href(["routes"], { service: service.Spec.Name })}>
        {own.length > MOST_LINKS ? `All ${own.length}` : "Details"}
      </a>
    </span>
  );
}
