import type { FloatingAddress } from "../../api/types.ts";
import { Badge, Card, Dash, Time } from "../../components/basics.tsx";
import { Await } from "../../components/states.tsx";
import { href } from "../../model/route.ts";
import { useGet, useTicks } from "../../state/hooks.ts";
import { REFRESH } from "./links.tsx";

function Holder({ address: { NodeID: node, Hostname: name, Suspended: isSuspended } }: { address: FloatingAddress }) {
  if (isSuspended) return <Badge status={{ label: "Suspended", tone: "warn" }} />;
  return node ? <a href={href(["nodes", node])}>{name || node}</a> : <Badge status={{ label: "No holder", tone: "bad" }} />;
}

export function Addresses() {
  const loaded = useGet<FloatingAddress[]>("/addresses", useTicks(REFRESH));
  return (
    <Card title="Floating addresses">
      <Await loaded={loaded}>
        {(addresses) =>
          addresses.length === 0 ? (
            <p class="toolbar muted">
              <span>
                None. <code>starling address add 192.0.2.10/24</code> adds an address that moves to another node when its holder fails.
              </span>
            </p>
          ) : (
            <div class="scroll">
              <table aria-label="Floating addresses">
                <thead>
                  <tr>
                    <th scope="col">Address</th>
                    <th scope="col">Holder</th>
                    <th scope="col">Since</th>
                    <th scope="col">Reason</th>
                  </tr>
                </thead>
                <tbody>
                  {addresses.map((it) => (
                    <tr key={it.Spec.Address}>
                      <td class="mono">{it.Spec.Address}</td>
                      <td>
                        <Holder address={it} />
                      </td>
                      <td>
                        <Time at={it.Since} />
                      </td>
                      <td>{it.Reason ?? <Dash />}</td>
                    </tr>
                  ))}
                </tbody>
              </table>
            </div>
          )
        }
      </Await>
    </Card>
  );
}
