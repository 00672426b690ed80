// Graphs of the requests of routes. The daemon stores no samples, so they begin when the page opens.
import { useMemo, useState } from "preact/hooks";
import { type ApiError, asApiError, get } from "../../api/http.ts";
import { pause } from "../../api/socket.ts";
import type { Traffic } from "../../api/types.ts";
import { Card, Notice } from "../../components/basics.tsx";
import { COLOURS, Chart } from "../../components/chart.tsx";
import { some } from "../../model/format.ts";
import { type Interval, type Rates, intervalOf, ratesOf } from "../../model/traffic.ts";
import { useAbortable } from "../../state/hooks.ts";

/** Milliseconds between readings, each of which asks every node. Slow ones get as long a pause as they took. */
const INTERVAL = 3000;
/** Five minutes. With 1,000 busy routes, they take about 20 MB. */
const MOST_POINTS = 100;

interface History {
  intervals: Interval[];
  unanswered?: Traffic["Unanswered"];
  error?: ApiError;
}

const short = (value: number) => Number(value.toPrecision(3)).toLocaleString("en");
export const perSecond = (value: number) => `${short(value)}/s`;
export const percent = (value: number) => `${short(value)}%`;
const millis = (value: number) => `${short(value)} ms`;

export function useTraffic(isWanted: boolean): History {
  const [history, setHistory] = useState<History>({ intervals: [] });
  useAbortable(
    async (signal) => {
      let before: Traffic | undefined;
      const isAborted = () => signal.aborted;
      while (isWanted && !isAborted()) {
        const begun = performance.now();
        const now = document.hidden ? undefined : await get<Traffic>("/routes/counters", { signal }).catch(asApiError);
        if (isAborted()) return;
        if (now instanceof Error) setHistory((old) => ({ ...old, error: now }));
        else if (now) {
          const next = before && intervalOf(before, now);
          before = now;
          // A chart needs rising times, and the manager's clock may be set back.
          const add = (old: Interval[]) => (next ? [...old.filter(({ time }) => time < next.time), next].slice(-MOST_POINTS) : old);
          setHistory(({ intervals }) => ({ intervals: add(intervals), unanswered: now.Unanswered }));
        }
        await pause(Math.max(INTERVAL, performance.now() - begun), signal);
      }
    },
    [isWanted],
  );
  return history;
}

/** Shows the sum of the routes with these keys. */
export function Graphs({ history: { intervals, unanswered, error }, keys }: { history: History; keys: string[] }) {
  const [pointed, setPointed] = useState<number>();
  const subject = keys.join();
  const points = useMemo(() => intervals.map((interval) => ratesOf(interval, keys)), [intervals, subject]);
  function graph(title: string, format: (value: number) => string, least: number, lines: [keyof Rates, string][]) {
    const legend = lines.map(([key, name], index) => {
      const value = points.at(pointed ?? -1)?.[key];
      return (
        <span>
          <i class="swatch" style={{ background: COLOURS[index] }} /> {name} {typeof value === "number" ? format(value) : "–"}
        </span>
      );
    });
    return (
      <Card title={title} aside={<span class="controls faint">{legend}</span>}>
        <Chart
          key={subject}
          label={`${title} graph`}
          times={intervals.map(({ time }) => time / 1000)}
          lines={lines.map(([key]) => points.map((point) => point[key]))}
          format={format}
          least={least}
          onPoint={setPointed}
        />
      </Card>
    );
  }
  return (
    <>
      {error && (
        <Notice tone="warn" title="The requests cannot be counted now.">
          {error.message}
        </Notice>
      )}
      {!error && unanswered?.[0] && (
        <Notice tone="warn" title={`The requests of ${some(unanswered.map((node) => node.Hostname || node.ID))} are missing.`}>
          {unanswered[0].Hostname}: {unanswered[0].Reason}
        </Notice>
      )}
      <div class="charts three">
        {graph("Requests", perSecond, 1, [["perSecond", ""]])}
        {graph("Errors", percent, 5, [["errors", "5xx"]])}
        {graph("Latency", millis, 10, [
          ["median", "median"],
          ["p95", "p95"],
        ])}
      </div>
    </>
  );
}
