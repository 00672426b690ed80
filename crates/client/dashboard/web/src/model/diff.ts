import type { Difference } from "../api/types.ts";
import { isObject, stringifyExact } from "./json.ts";

/** The paths whose values may come from variables. The API's differences have the same rule (`api_types::difference`). */
const PRIVATE = [".Command", ".Args", ".Healthcheck.Test", ".LogDriver.Options", ".DriverConfig.Options"];
const hasVariables = (path: string) => path.endsWith(".Env");

function hidden(path: string, value: unknown): unknown {
  if (value === null) return null;
  if (PRIVATE.some((it) => path.includes(it))) return "...";
  if (typeof value === "string" && hasVariables(path)) return `${value.split("=", 1).join("")}=...`;
  if (Array.isArray(value)) return value.map((it) => hidden(path, it));
  return isObject(value) ? Object.fromEntries(Object.entries(value).map(([key, it]) => [key, hidden(`${path}.${key}`, it)])) : value;
}

/** Of variables, it names those that differ, unless only their order does. */
function difference(path: string, old: unknown, now: unknown): Difference {
  if (hasVariables(path) && Array.isArray(old) && Array.isArray(now)) {
    const [removed, added] = [old.filter((it) => !now.includes(it)), now.filter((it) => !old.includes(it))];
    if (removed.length + added.length > 0) return { Path: path, Old: hidden(path, removed), New: hidden(path, added) };
  }
  return { Path: path, Old: hidden(path, old), New: hidden(path, now) };
}

/** The fields in which two specs differ, as a dry run reports them. */
export function differences(old: unknown, now: unknown, path = ""): Difference[] {
  if (stringifyExact(old ?? null) === stringifyExact(now ?? null)) return [];
  const [before, after] = [old ?? {}, now ?? {}];
  const keys = isObject(before) && isObject(after) ? [...new Set([...Object.keys(before), ...Object.keys(after)])] : [];
  if (keys.length === 0) return [difference(path, old ?? null, now ?? null)];
  const field = (value: unknown, key: string) => (isObject(value) && Object.hasOwn(value, key) ? value[key] : undefined);
  return keys.flatMap((key) => differences(field(old, key), field(now, key), path ? `${path}.${key}` : key));
}

const text = (value: unknown) => (typeof value === "string" ? value : stringifyExact(value));

/** The lines that a difference removes and adds. Of a list, these are the items that changed, unless only their order did. */
export function changedLines({ Path: path, Old: old, New: now }: Difference): { removed: string[]; added: string[] } {
  const lines = (value: unknown) => (value === null ? [] : Array.isArray(value) ? value.map(text) : [text(value)]);
  const [before, after] = [lines(old), lines(now)];
  const [removed, added] = [before.filter((line) => !after.includes(line)), after.filter((line) => !before.includes(line))];
  // A variable that is on both sides has another value.
  return removed.length + added.length > 0 && !hasVariables(path) ? { removed, added } : { removed: before, added: after };
}
