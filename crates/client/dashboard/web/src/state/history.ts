import { type StackHistory, stackPath } from "../api/stacks.ts";
import type { ShownService } from "../model/cluster.ts";
import { generations } from "./cluster.ts";
import { type Loaded, useGet } from "./hooks.ts";
import { useRight } from "./session.ts";

/** The history of a stack. Nothing is read for an empty name. */
export function useHistory(name: string, services: ShownService[]): Loaded<StackHistory> {
  // The revision that a service runs changes without an event of the stack.
  const version = [generations.use().stack, services.map(({ service }) => [service.Version.Index, service.UpdateStatus?.State])].join();
  return useGet(useRight("inspect") && name ? `${stackPath(name)}/history` : undefined, version, true);
}
