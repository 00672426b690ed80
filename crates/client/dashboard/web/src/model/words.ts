const WORD = /(?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.)*"|'[^']*')+/gs;
const PART = /\\(.)|"((?:[^"\\]|\\.)*)"|'([^']*)'/gs;

/** The words of a command, with a shell's quotes and backslashes, but no expansion. Absent if a quote is not closed. */
export function wordsOf(command: string): string[] | undefined {
  if (command.replace(WORD, "").trim()) return undefined;
  const unquoted = (_: string, escaped?: string, double?: string, single?: string) =>
    escaped ?? single ?? double?.replace(/\\(["\\$`])/g, "$1") ?? "";
  return command.match(WORD)?.map((word) => word.replace(PART, unquoted));
}
