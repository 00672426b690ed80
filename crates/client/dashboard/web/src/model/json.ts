// JSON that keeps 64-bit integers, such as an unlimited ulimit. `JSON.parse` would round them, and an update would change them.

/** The key of the object that stands for such an integer. It is random, so that no label can have it. */
const KEY = `integer-${Math.random().toString(36).slice(2)}`;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const WRAPPED = new RegExp(`\\{\\s*"${KEY}":\\s*"(-?\\d+)"\\s*\\}`, "g");

export function parseExact(text: string): unknown {
  const wrap = (token: string) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `{"${KEY}":"${token}"}` : token);
  return JSON.parse(text.replace(TOKEN, wrap));
}

export const stringifyExact = (value: unknown, indent?: number) => JSON.stringify(value, null, indent).replace(WRAPPED, "$1");

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !(KEY in value);
