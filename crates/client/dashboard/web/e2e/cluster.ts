// The cluster that `starling-hosts browse` provides: the managers m1 to m3, and the worker w1, whose daemon is dead.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

const [binary = "", directory = ""] = process.argv.slice(2);

export const MANAGERS = ["m1", "m2", "m3"];
/** A directory that all hosts have. */
export const BACKUPS = `${directory}/backups`;
export const IMAGE = "starling-test:1";
/** Milliseconds after which a condition has failed, even on a busy machine. */
export const DEADLINE = 60_000;
/** Milliseconds between two attempts. */
const POLL = 200;

export const say = (line: string) => process.stdout.write(`${line}\n`);

/** Asks the harness, which reads this program's output, to kill or start a daemon. */
export const daemon = (verb: "kill" | "start", host: string) => say(`> ${verb} ${host}`);

/** Repeats `attempt` until it succeeds: any request can meet an election. */
export async function eventually<T>(attempt: () => Promise<T>): Promise<T> {
  const end = performance.now() + DEADLINE;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > end) throw error;
      await setTimeout(POLL);
    }
  }
}

/** The flags that select a host's socket. */
export const at = (host: string) => ["-H", `unix://${directory}/${host}/starling.sock`];

/** Runs the command line until it succeeds. An object that an earlier attempt created is a success. */
export const starling = (words: string, more: string[] = [], flags = at("m1")) =>
  eventually(async () => {
    try {
      return (await promisify(execFile)(binary, [...flags, ...words.split(" "), ...more])).stdout.trim();
    } catch (error) {
      if (/already exists|conflicts with an existing/.test(String(error))) return "";
      throw error;
    }
  });

/** Creates a user, and a context of the same name whose own address is that of `host`. */
export async function addUser(name: string, flags: string, host = "m1") {
  const file = `/run/${name}.tar`;
  await starling(`user create ${name} ${flags} --output ${file}`, [], at(host));
  // The response to the attempt that created the user may have been lost.
  if (!existsSync(file)) await starling(`user renew ${name} --output ${file}`, [], at(host));
  await starling(`context import ${name} ${file}`, [], []);
}

/** Starts `starling ui` on any port. */
export function serve(flags: string[]) {
  const child = spawn(binary, [...flags, "ui", "--port", "0"], { stdio: ["pipe", "pipe", "inherit"] });
  // If it has ended, `address` says so.
  child.stdin.on("error", () => undefined);
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    /** Presses Enter, and returns the next of the printed addresses. */
    async address() {
      child.stdin.write("\n");
      const line = await lines.next();
      if (line.done) throw new Error("starling ui has ended");
      return line.value;
    },
    /** Presses Ctrl-C, and returns the exit code. */
    async interrupt() {
      child.kill("SIGINT");
      await once(child, "exit");
      return child.exitCode;
    },
  };
}
