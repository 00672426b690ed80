import { isUnsupported } from "../api/http.ts";
import type { Receiver } from "../api/types.ts";
import { Card, Time } from "../components/basics.tsx";
import { Icon } from "../components/icon.tsx";
import { Await, Empty } from "../components/states.tsx";
import { useGet, useTicks } from "../state/hooks.ts";

/** Milliseconds between two reads. Deliveries have no events. */
const INTERVAL = 10_000;

function State({ receiver: { Format, LastSent, FailingSince, Error } }: { receiver: Receiver }) {
  if (FailingSince)
    return (
      <p>
        Began to fail <Time at={FailingSince} />: {Error}
      </p>
    );
  if (LastSent)
    return (
      <p>
        Last message <Time at={LastSent} />
      </p>
    );
  return <p>{Format === "ping" ? "Gets a ping each minute" : "No message yet"}</p>;
}

function Row({ receiver }: { receiver: Receiver }) {
  const tone = receiver.FailingSince ? "bad" : receiver.LastSent ? "good" : "idle";
  return (
    <li class={tone}>
      <Icon name={tone} />
      <div>
        <span class="tags">
          <span class="name">{receiver.Name}</span>
          <span class="tag">{receiver.Format}</span>
          <span class="muted">{receiver.Host}</span>
        </span>
        <State receiver={receiver} />
      </div>
    </li>
  );
}

export function Receivers() {
  const loaded = useGet<Receiver[]>("/receivers", useTicks(INTERVAL));
  if (isUnsupported(loaded.error)) return null;
  return (
    <Card title="Notifications">
      <Await loaded={loaded}>
        {(receivers) =>
          receivers.length === 0 ? (
            <Empty icon="idle" title="Nobody is told of problems">
              Add a receiver with <code>starling notify add URL</code>.
            </Empty>
          ) : (
            <ul class="findings">
              {receivers.map((it) => (
                <Row key={it.Name} receiver={it} />
              ))}
            </ul>
          )
        }
      </Await>
    </Card>
  );
}
