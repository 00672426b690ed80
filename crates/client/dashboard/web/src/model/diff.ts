import type { Difference } from "../api/types.ts";
import { isObject, stringifyExact } from "./json.ts";

/** The fields in which two specs differ, as a dry run reports them. */
export function differences(old: unknown, now: unknown, path = ""): Difference[] {
  if (stringifyExact(old ?? null) === stringifyExact(now ?? null)) return [];
  const [before, after] = [old ?? {}, now ?? {}];
  const keys = isObject(before) && isObject(after) ? [...new Set([...Object.keys(before), ...Object.keys(after)])] : [];
  if (keys.length === 0) return [{ Path: path, Old: old ?? null, New: now ?? null }];
  const field = (value: unknown, key: string) => (isObject(value) && Object.hasOwn(value, key) ? value[key] : undefined);
  return keys.flatMap((key) => differences(field(old, key), field(now, key), path ? `${path}.${key}` : key));
}

const text = (value: unknown) => (typeof value === "string" ? value : stringifyExact(value));

/** The lines that a difference removes and adds. Of a list, these are the items that changed, unless only their order did. */
export function changedLines({ Old: old, New: now }: Difference): { removed: string[]; added: string[] } {
  const lines = (value: unknown) => (value === null ? [] : Array.isArray(value) ? value.map(text) : [text(value)]);
  const [before, after] = [lines(old), lines(now)];
  const [removed, added] = [before.filter((line) => !after.includes(line)), after.filter((line) => !before.includes(line))];
  return removed.length + added.length > 0 ? { removed, added } : { removed: before, added: after };
}
