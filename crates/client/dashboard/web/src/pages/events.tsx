import { Badge, Dash } from "../components/basics.tsx";
import { Page } from "../components/page.tsx";
import { Await, Empty } from "../components/states.tsx";
import { Table } from "../components/table.tsx";
import { EVENT_TYPES } from "../model/events.ts";
import { capital, clock } from "../model/format.ts";
import { useEvents } from "../state/hooks.ts";
import { route, setQuery } from "../state/route.ts";

const dayOf = (time: number) => new Date(time).toLocaleDateString("en", { month: "short", day: "numeric" });

export function Events() {
  const { query } = route.use();
  const type = EVENT_TYPES.find((it) => it === query.type);
  const choice = (
    <select aria-label="Type" value={type ?? ""} onChange={(event) => setQuery({ type: event.currentTarget.value })}>
      <option value="">All types</option>
      {EVENT_TYPES.map((it) => (
        <option value={it}>{capital(it)}s</option>
      ))}
    </select>
  );
  return (
    <Page title="Events" summary="The recent events that the connected manager has kept, the newest first.">
      <Await loaded={useEvents(type ? [type] : EVENT_TYPES)}>
        {(events) => (
          <Table
            of="events"
            rows={events}
            id={({ key }) => key}
            text={(it) => [it.type, it.name, it.summary, it.user]}
            controls={choice}
            empty={
              <Empty icon="events" title="No events yet">
                They appear here as they happen.
              </Empty>
            }
            columns={[
              {
                title: "Time",
                class: "time",
                cell: ({ time }) => (
                  <>
                    <span class="faint wide">{dayOf(time)}</span> {clock(time)}
                  </>
                ),
              },
              { title: "Type", class: "wide", cell: (it) => <Badge status={{ label: capital(it.type), tone: it.tone }} /> },
              {
                title: "Object",
                class: "subject",
                cell: ({ name, link }) => (
                  <a class="name" href={link}>
                    {name}
                  </a>
                ),
              },
              { title: "Change", cell: ({ summary }) => summary },
              { title: "User", class: "wide", cell: ({ user }) => user || <Dash /> },
            ]}
          />
        )}
      </Await>
    </Page>
  );
}
