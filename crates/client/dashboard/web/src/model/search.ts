import type { Labels } from "../api/types.ts";

/** A text matches if it has every word of the query, and none that follows a single `-`. Quotes make a word of any text. Case is ignored. */
export function matcher(query = ""): (text: string) => boolean {
  const found = [...query.toLowerCase().matchAll(/(-(?=[^\s-]))?(?:"([^"]+)"|(\S+))/g)];
  const words = found.map(([, minus, quoted, plain]) => ({ word: quoted ?? plain ?? "", isWanted: !minus }));
  if (words.length === 0) return () => true;
  return (text) => {
    const lower = text.toLowerCase();
    return words.every(({ word, isWanted }) => lower.includes(word) === isWanted);
  };
}

export const pairs = (labels?: Labels | null) => Object.entries(labels ?? {}).map(([key, value]) => (value ? `${key}=${value}` : key));
