import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { clock } from "../model/format.ts";

/** A canvas cannot follow the theme, so these colours have enough contrast on both backgrounds. */
export const COLOURS = ["#7c66f0", "#12a594", "#e5801a", "#e5548f", "#2f8ff0", "#74a818", "#b85fd6", "#a8845c"];
const AXIS = {
  stroke: "#80849a",
  grid: { stroke: "#80849a26", width: 1 },
  ticks: { show: false },
  font: "11px Inter, system-ui, sans-serif",
};
const HEIGHT = 230;

interface Props {
  label: string;
  /** Unix seconds. */
  times: number[];
  lines: (number | null)[][];
  format: (value: number) => string;
  /** The axis reaches at least this value, so that noise looks flat. */
  least: number;
  steps?: number[];
  /** Gets the index of the time under the pointer. */
  onPoint: (index: number | undefined) => void;
}

/** Seconds that the axis shows before there are that many samples. */
const SHORTEST = 60;

export function Chart({ label, times, lines, format, least, steps, onPoint }: Props) {
  const [element, plot] = [useRef<HTMLDivElement>(null), useRef<uPlot>(null)];
  useLayoutEffect(() => {
    const parent = element.current;
    if (!parent) return;
    const options: uPlot.Options = {
      width: parent.clientWidth,
      height: HEIGHT,
      padding: [12, 28, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, sync: { key: "usage" } },
      hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
      scales: {
        // Without samples both ends are null.
        x: {
          range: (_, first, last) => (last ? [Math.min(first, last - SHORTEST), last] : [Date.now() / 1000 - SHORTEST, Date.now() / 1000]),
        },
        y: { range: (_, __, most) => [0, Math.max(most * 1.15, least)] },
      },
      axes: [
        { ...AXIS, space: 90, size: 32, values: (_, ticks) => ticks.map((tick) => clock(tick * 1000)) },
        { ...AXIS, size: 70, space: 40, ...(steps && { incrs: steps }), values: (_, ticks) => ticks.map(format) },
      ],
      series: [{}, ...lines.map((_, index) => ({ stroke: COLOURS[index], width: 1.75, points: { show: false } }))],
    };
    const own = (plot.current = new uPlot(options, [times, ...lines], parent));
    const observer = new ResizeObserver(() => own.setSize({ width: parent.clientWidth, height: HEIGHT }));
    observer.observe(parent);
    return () => {
      observer.disconnect();
      own.destroy();
    };
  }, [lines.length]);
  useLayoutEffect(() => plot.current?.setData([times, ...lines]), [times.at(-1), lines.length]);
  return <div class="chart" role="img" aria-label={label} ref={element} />;
}
