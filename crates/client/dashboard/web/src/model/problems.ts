// What is wrong with a cluster, and why.
import type { Claim, VolumeList } from "../api/types.ts";
import { backupTrouble } from "./backups.ts";
import type { Cluster, Host, ShownService } from "./cluster.ts";
import { capital, count, some } from "./format.ts";
import { isJob } from "./health.ts";
import { nodeStatus, quorumOf } from "./nodes.ts";
import { href } from "./route.ts";
import { standbyTroubles } from "./standbys.ts";
import type { Tone } from "./tasks.ts";

export interface Problem {
  key: string;
  tone: Tone;
  title: string;
  reason: string;
  link: string;
  service?: ShownService;
}

export const SEVERITY: Record<Tone, number> = { bad: 0, warn: 1, busy: 2, good: 3, idle: 4 };
export const isTrouble = ({ tone }: { tone: Tone }) => tone === "bad" || tone === "warn";

function ofQuorum(hosts: Host[]): Problem[] {
  const { managers, reachable, needed } = quorumOf(hosts.map((host) => host.node));
  if (reachable === managers) return [];
  const spare = reachable - needed;
  const reason =
    spare > 0
      ? `The cluster can lose ${count(spare, "more manager")}.`
      : `The quorum is ${needed}. ${spare === 0 ? "If one more manager fails, the" : "The"} cluster accepts no changes and replaces no tasks.`;
  const title = `${reachable} of ${managers} managers are reachable`;
  return [{ key: "quorum", tone: spare > 0 ? "warn" : "bad", title, reason, link: href(["nodes"], { q: "manager" }) }];
}

function ofHost({ id, name, node, tasks }: Host): Problem[] {
  const { label, tone } = nodeStatus(node);
  if (!isTrouble({ tone })) return [];
  const reason = [
    { Locked: "Run 'starling swarm unlock' on it", Unreachable: "The leader gets no response from it" }[label] ??
      capital(node.Status.Message ?? ""),
    label === "Down" && tasks.length > 0 && `It ran ${some([...new Set(tasks.map((task) => task.name))])}`,
  ];
  return [
    {
      key: id,
      tone,
      title: `Host ${name} is ${label.toLowerCase()}`,
      reason: reason.filter(Boolean).join(". "),
      link: href(["nodes", id]),
    },
  ];
}

function titleOf({ name, health, service, tasks }: ShownService): string {
  const waiting = tasks.filter((task) => task.phase !== "stopped" && task.phase !== "failed" && task.reason === "volume");
  if (waiting.length > 0) return `${some(waiting.map((task) => task.name))} ${waiting.length > 1 ? "wait" : "waits"} for a volume`;
  if (isJob(service)) return `Job ${name}: ${health.label.toLowerCase()}`;
  if (health.label === "Awaiting promotion") return `The update of ${name} awaits promotion`;
  if (health.label.endsWith("paused")) return `The ${health.label === "Update paused" ? "update" : "rollback"} of ${name} is paused`;
  if (health.ready >= health.desired) return `The update of ${name} cannot continue`;
  return `${name} runs ${health.ready} of ${count(health.desired, "task")}`;
}

function ofService(service: ShownService): Problem[] {
  const { tone, reason } = service.health;
  return isTrouble({ tone })
    ? [{ key: service.id, tone, title: titleOf(service), reason, link: href(["services", service.name]), service }]
    : [];
}

function ofClaim({ Volume, NodeID, Host, Backups }: Claim): Problem[] {
  const trouble = backupTrouble(Backups);
  if (!trouble) return [];
  const title = `Backup of volume ${Volume}: ${trouble.label.toLowerCase()}`;
  const reason = capital(Backups?.Failure?.Error ?? `its host ${Host} has missed the schedule`);
  return [{ key: `${Volume} ${NodeID}`, tone: trouble.tone, title, reason, link: href(["volumes"], { q: Volume }) }];
}

/** Without a target no backup is made, so nothing would ever clear an old failure. */
const ofBackups = (list?: VolumeList) => (list?.StarlingBackups && list.Starling?.Claims.flatMap(ofClaim)) ?? [];

const ofStandbys = (claim: Claim): Problem[] =>
  standbyTroubles(claim).map(({ label, tone, reason }, at) => ({
    key: `${claim.Volume} standby ${at}`,
    tone,
    title: `Standbys of volume ${claim.Volume}: ${label.toLowerCase()}`,
    reason: capital(reason),
    link: href(["volumes"], { q: claim.Volume }),
  }));

/** The most severe first; among equals, causes come before their effects. */
export const problemsOf = ({ hosts, services }: Cluster, volumes?: VolumeList) =>
  [
    ...ofQuorum(hosts),
    ...hosts.flatMap(ofHost),
    ...(volumes?.Starling?.Claims.flatMap(ofStandbys) ?? []),
    ...services.flatMap(ofService),
    ...ofBackups(volumes),
  ].sort((a, b) => SEVERITY[a.tone] - SEVERITY[b.tone]);
