import { useEffect } from "preact/hooks";
import type { ServiceRefusals } from "../api/types.ts";
import { cell } from "./cell.ts";
import { useList } from "./hooks.ts";
import { session, useRight } from "./session.ts";

/** What a deployer may not do with its services. It is absent until the daemon has said so. */
const refusals = cell<ServiceRefusals[] | undefined>(undefined);

/** Keeps `refusals` current. */
export function FollowRefusals() {
  const isDeployer = session.use()?.Role === "deployer";
  const { value, error } = useList<ServiceRefusals[]>(isDeployer ? "/swarm/refusals" : undefined, "service", "network", "secret", "config");
  // The daemon checks each request anyway.
  useEffect(() => refusals.set(value ?? (error || !isDeployer ? [] : undefined)), [value, error, isDeployer]);
  return null;
}

/** Whether the user may do that with all of these services, and if its role allows it elsewhere, why not. */
export function useAllowed(what: "Change" | "Exec", services: string[]): { isAllowed: boolean; why?: string } {
  const [hasRole, all] = [useRight("deploy"), refusals.use()];
  const why = all?.find((it) => it[what] && services.includes(it.Service))?.[what];
  return { isAllowed: hasRole && all !== undefined && !why, why };
}
