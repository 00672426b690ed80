import { useEffect } from "preact/hooks";
import type { VolumeList } from "../api/types.ts";
import { cell } from "./cell.ts";
import { useGet, useMinutes } from "./hooks.ts";
import { useRight } from "./session.ts";

/** One reading for the list of problems and for their number in the sidebar, so that the two agree. */
export const volumes = cell<VolumeList | undefined>(undefined);

/** Keeps `volumes` current. Backups have no events. */
export function useFollowVolumes() {
  const { value } = useGet<VolumeList>(useRight("inspect") ? "/volumes?claims=1" : undefined, useMinutes());
  useEffect(() => volumes.set(value), [value]);
}
