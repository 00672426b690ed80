import type { Stats } from "../api/types.ts";

export interface Sample {
  /** Percent of one core. */
  cpu: number;
  memory: number;
}

/** As `stats` computes it. The first document of a stream gives no sample, because CPU use is a difference. */
export function sampleOf(stats: Stats): Sample | undefined {
  const [read, before] = [Date.parse(stats.read), Date.parse(stats.preread)];
  if (!(before > 0 && read > before)) return undefined;
  const used = stats.cpu_stats.cpu_usage.total_usage - stats.precpu_stats.cpu_usage.total_usage;
  const { usage = 0, stats: detail = {} } = stats.memory_stats;
  // The inactive page cache is reclaimed when memory is needed. The first key is that of cgroup v1.
  const cache = detail.total_inactive_file ?? detail.inactive_file ?? 0;
  return { cpu: Math.max(0, used / ((read - before) * 1e4)), memory: cache < usage ? usage - cache : usage };
}
