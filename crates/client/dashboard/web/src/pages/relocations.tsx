// The last failovers and moves, in the words of `starling volume history`.
import type { Relocation } from "../api/types.ts";
import { Card, Time } from "../components/basics.tsx";
import { useGet } from "../state/hooks.ts";

/** The entries that are shown. The command lists all. */
const MOST = 50;

const summary = ({ Reason, Pause, Loss }: Relocation) =>
  `Cause: ${Reason}. ${Pause === undefined ? "" : `Its tasks paused for ${(Pause / 1e9).toFixed(1)} s. `}It lost ${Loss}.`;

/** It reads them again when `version` changes. */
export function Relocations({ version }: { version: unknown }) {
  const all = useGet<Relocation[]>("/swarm/relocations", version).value ?? [];
  if (all.length === 0) return null;
  return (
    <Card title="Failovers and moves">
      <ul class="findings">
        {all
          .slice(-MOST)
          .reverse()
          .map((it) => (
            <li>
              <div>
                <span class="name">{it.Volume}</span> {it.Kind === "failover" ? "failed over" : "moved"} from {it.From} to {it.To},{" "}
                <Time at={it.At} />
                <div class="muted">{summary(it)}</div>
              </div>
            </li>
          ))}
      </ul>
    </Card>
  );
}
