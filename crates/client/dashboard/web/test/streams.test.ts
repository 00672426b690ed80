import assert from "node:assert/strict";
import { test } from "node:test";
import type { Labels } from "../src/api/types.ts";
import { describe, isNotable } from "../src/model/events.ts";
import { LogBuffer, type LogLine, MOST_LINES, logReader } from "../src/model/logs.ts";
import { sampleOf } from "../src/model/usage.ts";
import { at } from "./objects.ts";

const PREFIX = `${at(0)} com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t `;

function frame(stream: number, text: string): Buffer {
  const header = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(Buffer.byteLength(text), 4);
  return Buffer.concat([header, Buffer.from(text)]);
}

function read(hasTerminal: boolean, bytes: Buffer, cut: number): string[] {
  const lines: string[] = [];
  const reader = logReader(hasTerminal, ({ task, text, isError }) => lines.push(`${task}${isError ? "!" : ":"}${text}`));
  reader(bytes.subarray(0, cut));
  reader(bytes.subarray(cut));
  return lines;
}

test("logs are read wherever the stream is cut", () => {
  const framed = Buffer.concat([frame(1, `${PREFIX}\x1b[31mgrün\x1b[0m <b>\n`), frame(2, `${PREFIX}oops\n`), frame(3, "w1 is down\n")]);
  for (let cut = 0; cut <= framed.length; cut++) assert.deepEqual(read(false, framed, cut), ["t:grün <b>", "t!oops", "!w1 is down"]);
  const raw = Buffer.from(`${PREFIX}grün\r\n${PREFIX}\r\n`);
  for (let cut = 0; cut <= raw.length; cut++) assert.deepEqual(read(true, raw, cut), ["t:grün", "t:"]);
});

const line = (task: string, second: number): LogLine => ({ task, time: at(second), text: `${task}${second}`, isError: false });

test("the buffer merges by time, and a new connection repeats nothing", () => {
  const buffer = new LogBuffer();
  [line("a", 3), line("a", 3), line("b", 1)].forEach(buffer.connect());
  [line("a", 3), line("b", 1), line("b", 2), line("a", 4)].forEach(buffer.connect());
  assert.deepEqual(
    buffer.read().map(({ text }) => text),
    ["b1", "b2", "a3", "a3", "a4"],
  );
});

test("a new connection that does not reach back to the last line marks the gap once", () => {
  const buffer = new LogBuffer();
  buffer.connect()(line("a", 1));
  [line("a", 5), line("a", 6), line("b", 7)].forEach(buffer.connect());
  const texts = buffer.read().map(({ text }) => (text.includes("missing") ? "gap" : text));
  assert.deepEqual(texts, ["a1", "gap", "a5", "a6", "b7"]);
});

test("the buffer keeps only the newest lines", () => {
  const buffer = new LogBuffer();
  const add = buffer.connect();
  for (let second = 0; second <= MOST_LINES; second++) add(line("a", second));
  const lines = buffer.read();
  assert.deepEqual([lines.length, lines[0]?.text], [MOST_LINES, "a1"]);
});

test("usage is in percent of a core, without the inactive cache", () => {
  const cpu = (total_usage: number) => ({ cpu_usage: { total_usage } });
  const stats = {
    preread: at(0),
    read: at(2),
    precpu_stats: cpu(1e9),
    cpu_stats: cpu(4e9),
    memory_stats: { usage: 3072, stats: { inactive_file: 2048 } },
  };
  assert.deepEqual(sampleOf(stats), { cpu: 150, memory: 1024 });
  assert.equal(sampleOf({ ...stats, preread: "0001-01-01T00:00:00Z" }), undefined);
});

test("an event says what changed", () => {
  const Attributes = { name: "web.1.t", "service.name": "web", "state.old": "running", "state.new": "failed", error: "exit 1" };
  const { name, summary, tone, link } = describe({ Type: "task", Action: "update", Actor: { ID: "t", Attributes }, timeNano: 0 });
  assert.deepEqual([name, summary, tone, link], ["web.1", "failed: exit 1", "bad", "#/services/web"]);
  const notable = (Attributes: Labels) => isNotable({ Type: "task", Action: "update", Actor: { ID: "t", Attributes }, timeNano: 0 });
  assert.deepEqual(
    [notable(Attributes), notable({ error: "no suitable node" }), notable({ "state.new": "assigned" })],
    [true, true, false],
  );
});
