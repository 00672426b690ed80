import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import type { Labels } from "../api/types.ts";
import { relative, shortImage } from "../model/format.ts";
import type { Health } from "../model/health.ts";
import { href } from "../model/route.ts";
import { pairs } from "../model/search.ts";
import type { Status, Tone } from "../model/tasks.ts";
import { cell } from "../state/cell.ts";
import { Icon } from "./icon.tsx";

export interface Parent {
  children?: ComponentChildren;
}

export const Badge = ({ status }: { status: Status }) => <span class={`badge ${status.tone}`}>{status.label}</span>;

export const Dash = () => <span class="faint">–</span>;

export const ImageName = ({ image }: { image: string }) => (
  <span class="mono" title={image}>
    {shortImage(image)}
  </span>
);

/** Milliseconds between updates of relative times, whose smallest unit is a minute. */
const TICK = 20_000;
const ticks = cell(0);
setInterval(() => ticks.set(ticks.get() + 1), TICK);

export function Time({ at }: { at: string | number | undefined }) {
  ticks.use();
  const date = new Date(at ?? 0);
  if (!(date.getTime() > 0)) return <Dash />;
  return (
    <time dateTime={date.toISOString()} title={date.toString()}>
      {relative(date.getTime(), Date.now())}
    </time>
  );
}

export function Replicas({ health: { ready, desired, outdated, tone } }: { health: Health }) {
  const width = (tasks: number) => ({ width: `${(100 * tasks) / Math.max(desired, ready, 1)}%` });
  return (
    <span class="replicas">
      <span>
        {ready}/{desired}
      </span>
      <span class="meter" aria-hidden="true">
        <i class={tone === "idle" ? "idle" : "good"} style={width(ready - outdated)} />
        <i class="old" style={width(outdated)} />
      </span>
    </span>
  );
}

export function Tags({ labels }: { labels: Labels | null | undefined }) {
  const all = pairs(labels);
  return all.length === 0 ? (
    <Dash />
  ) : (
    <span class="tags">
      {all.map((pair) => (
        <span class="tag">{pair}</span>
      ))}
    </span>
  );
}

/** Links to services; beyond a few, their number. */
export function ServiceLinks({ names, most = 4 }: { names: string[]; most?: number }) {
  if (names.length === 0) return <Dash />;
  return (
    <span class="tags">
      {names.slice(0, most).map((name) => (
        <a class="tag" href={href(["services", name])}>
          {name}
        </a>
      ))}
      {names.length > most && <span class="muted">and {names.length - most} more</span>}
    </span>
  );
}

export const StackLink = ({ name }: { name: string }) => (name ? <a href={href(["stacks", name])}>{name}</a> : <Dash />);

export function Card({ title, aside, children }: Parent & { title: string; aside?: ComponentChildren }) {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <header>
        <h2 id={id}>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

/** Pairs of a name and a value. Those without a value are left out. */
export const Facts = ({ facts }: { facts: Record<string, ComponentChildren> }) => (
  <dl class="facts">
    {Object.entries(facts).map(([name, value]) =>
      value ? (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ) : null,
    )}
  </dl>
);

export const Notice = ({ tone, title, children }: Parent & { tone: Tone; title?: string }) => (
  <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
    <Icon name={tone} />
    <div>
      {title && <strong>{title} </strong>}
      {children}
    </div>
  </div>
);
