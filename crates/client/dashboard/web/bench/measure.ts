// `npm run measure`: how smooth the committed bundle is with 200 hosts and 5,000 tasks. It takes about 30 s.
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { type WebSocketRoute, chromium } from "playwright-core";
import { executablePath } from "../e2e/chromium.ts";
import { GeneratedCluster, HOSTS, LARGEST } from "./cluster.ts";

/** Each load lasts this many steps of 100 ms. */
const STEPS = 50;

const cluster = new GeneratedCluster();
const server = cluster.server().listen(0, "127.0.0.1");
await once(server, "listening");
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const browser = await chromium.launch({
  executablePath,
  args: ["--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
const profiler = await page.context().newCDPSession(page);
await profiler.send("Performance.enable", { timeDomain: "threadTicks" });

let logs: WebSocketRoute | undefined;
await page.routeWebSocket(/stream/, (socket) => {
  socket.send('{"Status":200}');
  if (socket.url().includes("logs")) logs = socket;
  else if (!socket.url().includes("since")) cluster.publish = (event) => socket.send(Buffer.from(`${JSON.stringify(event)}\n`));
});

async function metric(name: string): Promise<number> {
  return (await profiler.send("Performance.getMetrics")).metrics.find((it) => it.name === name)?.value ?? NaN;
}

const rows: Record<string, Record<string, number>> = {};

async function measure(what: string, work: () => Promise<unknown>) {
  const frames = await page.evaluateHandle(() => {
    const state = { times: [] as number[], isOver: false };
    const note = (time: number) => state.times.push(time) && !state.isOver && requestAnimationFrame(note);
    requestAnimationFrame(note);
    return state;
  });
  const [begun, cpu, { requests, bytes }] = [performance.now(), await metric("TaskDuration"), { ...cluster.served }];
  await work();
  const [wall, used] = [performance.now() - begun, (await metric("TaskDuration")) - cpu];
  const times = await frames.evaluate((state) => ((state.isOver = true), state.times));
  const gaps = times
    .slice(1)
    .map((time, index) => time - (times[index] ?? 0))
    .sort((a, b) => a - b);
  await profiler.send("HeapProfiler.collectGarbage");
  const figures = {
    ms: wall,
    "page CPU ms": used * 1000,
    "frame p95 ms": gaps[Math.floor(gaps.length * 0.95)] ?? 0,
    "frame max ms": gaps.at(-1) ?? 0,
    requests: cluster.served.requests - requests,
    KB: (cluster.served.bytes - bytes) / 1000,
    "heap MB": (await metric("JSHeapUsedSize")) / 1e6,
  };
  rows[what] = Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, Math.round(value)]));
}

async function repeat(step: (number: number) => unknown) {
  for (let number = 0; number < STEPS; number++) await Promise.all([step(number), sleep(100)]);
}

const times = (count: number) => Array.from({ length: count }, (_, index) => index);
const go = async (fragment: string, text: string) => {
  await page.evaluate((to) => (location.hash = to), fragment);
  await page.waitForFunction((wanted) => document.body.textContent.includes(wanted), text);
};
let replaced = 0;
const update = () => repeat(() => times(5).forEach(() => cluster.replace(replaced++)));

function logFrame(number: number): Buffer {
  const line = `${new Date().toISOString()} com.docker.swarm.task.id=${cluster.tasks[number % LARGEST]?.ID ?? ""} GET /products/${number} 200\n`;
  return Buffer.concat([Buffer.from([1, 0, 0, 0, 0, 0, 0, line.length]), Buffer.from(line)]);
}

try {
  const begun = performance.now();
  await page.goto(origin);
  await go("#/", "Nothing is wrong");
  console.log(`First page with ${HOSTS} hosts and ${cluster.tasks.length} tasks: ${Math.round(performance.now() - begun)} ms`);
  await measure("open the map", () => go("#/map", `host-${HOSTS}`));
  await measure("scroll the map", () => repeat((step) => page.mouse.wheel(0, step < STEPS / 2 ? 120 : -120)));
  cluster.beginUpdate();
  await measure("map, 50 tasks replaced a second", update);
  await measure("search the map, 10 keys", () => page.locator("[type=search]").pressSequentially("service-42"));
  await measure(`open a service of ${LARGEST} tasks`, () => go("#/services/service-1", "Next"));
  await measure("service, 50 tasks replaced a second", update);
  await go("#/services/service-1/logs", "No output yet");
  await measure("logs, 5,000 lines a second", () =>
    repeat((step) => logs?.send(Buffer.concat(times(500).map((line) => logFrame(step * 500 + line))))),
  );
  console.table(rows);
} finally {
  await browser.close();
  server.close();
}
