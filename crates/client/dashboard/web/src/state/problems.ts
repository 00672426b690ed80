import { useEffect } from "preact/hooks";
import type { ProblemList } from "../api/types.ts";
import { isTrouble } from "../model/problems.ts";
import { cell } from "./cell.ts";
import { cluster, generations } from "./cluster.ts";
import { type Loaded, useGet, useTicks } from "./hooks.ts";
import { useRight } from "./session.ts";

/** Milliseconds between two reads: many problems begin without an event. */
const INTERVAL = 10_000;

/** One reading for all pages and the sidebar, so that they agree. */
export const problems = cell<Loaded<ProblemList>>({ isLoading: true });

/** Keeps `problems` current. It is a component, so that its reads do not render the page again. */
export function FollowProblems() {
  // The leader goes through all tasks for the list, so the event of one task is not a reason to ask.
  const troubled = cluster.use()?.services.flatMap(({ id, health }) => (isTrouble(health) ? id + health.label : []));
  const { node, stack, volume } = generations.use();
  const version = [troubled, node, stack, volume, useTicks(INTERVAL)].join();
  const loaded = useGet<ProblemList>(useRight("inspect") ? "/swarm/problems" : undefined, version);
  useEffect(() => problems.set(loaded), [loaded.value, loaded.error]);
  return null;
}
