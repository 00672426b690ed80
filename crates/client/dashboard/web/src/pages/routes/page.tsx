import { useState } from "preact/hooks";
import type { HttpRoute } from "../../api/types.ts";
import { Badge, Dash } from "../../components/basics.tsx";
import { Await, Empty } from "../../components/states.tsx";
import { type Column, Table } from "../../components/table.tsx";
import { count } from "../../model/format.ts";
import { href } from "../../model/route.ts";
import { matcher } from "../../model/search.ts";
import { counterKey, ratesOf } from "../../model/traffic.ts";
import { outage } from "../../state/cluster.ts";
import { route, setQuery } from "../../state/route.ts";
import { useRight } from "../../state/session.ts";
import { Addresses } from "./addresses.tsx";
import { Certificate, Renewal, sourceOf } from "./certificate.tsx";
import { RouteLink, useRoutes } from "./links.tsx";
import { Graphs, perSecond, percent, useTraffic } from "./traffic.tsx";

const keyOf = (it: HttpRoute) => counterKey(it.ServiceName, it.Key);
const textOf = (it: HttpRoute) => [it.URL, it.ServiceName, it.Stack, it.Options.Redirect, sourceOf(it), it.Certificate?.Problem];

const NoRoutes = () => (
  <Empty icon="routes" title="No routes">
    A label gives a service a host name, with a certificate, on ports 80 and 443 of the nodes:
    <br />
    <code>starling.route=https://shop.example.com,port=8000</code>
  </Empty>
);

function List({ routes }: { routes: HttpRoute[] }) {
  const { q, service, graph } = route.use().query;
  const [mayRenew, isCutOff] = [useRight("administer"), Boolean(outage.use())];
  const [renewed, setRenewed] = useState<HttpRoute>();
  const history = useTraffic(routes.length > 0);
  const rows = service ? routes.filter((it) => it.ServiceName === service) : routes;
  const [matches, chosen] = [matcher(q), rows.find((it) => it.Key === graph)];
  const graphed = chosen ? [chosen] : rows.filter((it) => matches(textOf(it).join(" ")));
  const last = history.error ? undefined : history.intervals.at(-1);
  const rate = (title: string, key: "perSecond" | "errors", format: (value: number) => string): Column<HttpRoute> => ({
    title,
    class: "wide number",
    sort: (it) => -(ratesOf(last, [keyOf(it)])[key] ?? 0),
    cell(it) {
      const value = ratesOf(last, [keyOf(it)])[key];
      return value === null ? <Dash /> : format(value);
    },
  });
  return (
    <>
      {routes.length > 0 && <Graphs history={history} keys={graphed.map(keyOf)} />}
      <Table
        of="routes"
        rows={rows}
        id={keyOf}
        text={textOf}
        empty={<NoRoutes />}
        controls={
          <>
            {routes.length > 0 && <span class="muted">The graphs show {chosen?.Key ?? count(graphed.length, "route")}</span>}
            {(chosen ?? service) && (
              <button class="button" onClick={() => setQuery({ graph: "", service: "" })}>
                Show all
              </button>
            )}
          </>
        }
        columns={[
          {
            title: "Route",
            sort: (it) => it.Key,
            cell: (it) => (
              <>
                <RouteLink route={it} />
                {it.Options.Redirect && <div class="reason">Redirects to {it.Options.Redirect}</div>}
                {it.Error && <div class="reason">It {it.Error}</div>}
              </>
            ),
          },
          {
            title: "Service",
            sort: (it) => it.ServiceName,
            cell: (it) => <a href={href(["services", it.ServiceName])}>{it.ServiceName}</a>,
          },
          {
            title: "Ready",
            sort: (it) => (it.Options.Redirect ? Number.MAX_SAFE_INTEGER : it.Ready),
            cell: (it) =>
              it.Options.Redirect ? <Dash /> : <Badge status={{ label: count(it.Ready, "task"), tone: it.Ready > 0 ? "good" : "bad" }} />,
          },
          {
            title: "Certificate",
            sort: ({ Certificate: it }) => (it ? Date.parse(it.ExpiresAt ?? "") || 0 : Number.MAX_SAFE_INTEGER),
            cell: (it) => <Certificate route={it} />,
          },
          rate("Requests", "perSecond", perSecond),
          rate("Errors", "errors", percent),
          {
            title: "Actions",
            class: "links",
            cell: (it) => (
              <>
                <button
                  class="button quiet"
                  aria-label={`Graphs of ${it.Key}`}
                  aria-pressed={it === chosen}
                  onClick={() => {
                    setQuery({ graph: it === chosen ? "" : it.Key, page: route.get().query.page });
                    scrollTo(0, 0);
                  }}
                >
                  Graphs
                </button>
                {mayRenew && it.Certificate && it.Certificate.Source !== "secret" && (
                  <button class="button quiet" aria-label={`Renew ${it.Host}`} disabled={isCutOff} onClick={() => setRenewed(it)}>
                    Renew
                  </button>
                )}
              </>
            ),
          },
        ]}
      />
      {renewed && <Renewal route={renewed} onClose={() => setRenewed(undefined)} />}
    </>
  );
}

export function Routes() {
  const [loaded, mayExamine] = [useRoutes(), useRight("examine")];
  // An older daemon lacks the path, and a newer one answers 501 while its leader is older.
  if (loaded.error?.status === 404 || loaded.error?.status === 501)
    return (
      <div class="card">
        <Empty icon="routes" title="This cluster has no router yet">
          Routes need a version of Starling after 0.3 on all managers.
        </Empty>
      </div>
    );
  return (
    <>
      <Await loaded={loaded}>{(routes) => <List routes={routes} />}</Await>
      {mayExamine && loaded.value && <Addresses />}
    </>
  );
}
