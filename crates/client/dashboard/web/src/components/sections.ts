import { capital } from "../model/format.ts";

export const GROUPS = [
  ["overview", "map", "events"],
  ["stacks", "services", "jobs", "routes"],
  ["nodes", "networks", "volumes", "secrets"],
] as const;

export const titleOf = (section: string) => (section === "map" ? "Cluster map" : capital(section));
export const addressOf = (section: string) => (section === "overview" ? "#/" : `#/${section}`);
