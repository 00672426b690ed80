export const count = (number: number, noun: string) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

export const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

export function bytes(amount: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(amount, 1)) / 10), units.length - 1);
  const value = amount / 1024 ** power;
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${units[power] ?? ""}`;
}

export const cpus = (nanos: number) => count(Number((nanos / 1e9).toFixed(2)), "CPU");

const SECONDS_OF: [string, number][] = [
  ["day", 86_400],
  ["hour", 3600],
  ["minute", 60],
];

/** "3 hours ago" or "in 2 days". Both arguments are Unix milliseconds. */
export function relative(time: number, now: number): string {
  const seconds = Math.abs(now - time) / 1000;
  const unit = SECONDS_OF.find(([, length]) => seconds >= length);
  // The clocks of the browser and the cluster may differ by some seconds.
  if (!unit) return time > now + 10_000 ? "in under a minute" : "just now";
  const amount = count(Math.floor(seconds / unit[1]), unit[0]);
  return time > now ? `in ${amount}` : `${amount} ago`;
}

export const clock = (time: number) => new Date(time).toTimeString().slice(0, 8);

/** An image's name without its digest, unless it has no tag. */
export function shortImage(image = ""): string {
  const [name = "", digest] = image.split("@");
  return digest === undefined || /:[^/]+$/.test(name) ? name : `${name}@${digest.slice(0, 19)}`;
}

/** "a, b and 3 more" */
export const some = (names: string[], most = 3) =>
  names.length > most ? `${names.slice(0, most).join(", ")} and ${names.length - most} more` : names.join(", ");

/** Orders `web.2` before `web.10`. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

export function hash(text: string): number {
  let sum = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) sum = Math.imul(sum ^ text.charCodeAt(at), 0x01000193);
  return sum >>> 0;
}
