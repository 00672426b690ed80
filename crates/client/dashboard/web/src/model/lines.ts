/** Characters after which a line without an end is passed on, so that it cannot fill the memory. */
const LONGEST_PENDING = 1 << 20;

/** Returns a reader that calls `each` for every line, wherever the chunks are cut. */
export function lineSplitter(each: (line: string) => unknown): (bytes: Uint8Array) => void {
  const decoder = new TextDecoder();
  let pending = "";
  return (bytes) => {
    const lines = (pending + decoder.decode(bytes, { stream: true })).split("\n");
    pending = (lines.at(-1) ?? "").length > LONGEST_PENDING ? "" : (lines.pop() ?? "");
    for (const line of lines) each(line);
  };
}
