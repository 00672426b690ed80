import type { Labels } from "../api/types.ts";

/** A text matches if it has every word of the query, and none of those that start with `-`. Case is ignored. */
export function matcher(query = ""): (text: string) => boolean {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return () => true;
  return (text) => {
    const lower = text.toLowerCase();
    return words.every((word) => (word.length > 1 && word.startsWith("-") ? !lower.includes(word.slice(1)) : lower.includes(word)));
  };
}

export const pairs = (labels?: Labels | null) => Object.entries(labels ?? {}).map(([key, value]) => (value ? `${key}=${value}` : key));
