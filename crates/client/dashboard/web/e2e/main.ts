// The dashboard in Chromium, against a real cluster.
import assert from "node:assert/strict";
import process from "node:process";
import type { Page } from "playwright-core";
import { TOKEN_KEY } from "../src/api/http.ts";
import { ATTEMPT, HOSTILE, act, browser, button, counts, go, inspect, open, region, shows, step } from "./browser.ts";
import { IMAGE, MANAGERS, addUser, at, daemon, eventually, serve, starling } from "./cluster.ts";
import { protectedStack } from "./protected.ts";
import { releases } from "./stacks.ts";

const NEW_IMAGE = "starling-test:2";
const PROGRAM = `trap 'exit 0' TERM; echo "$SLOT says ${HOSTILE}"; sleep 1000000 & wait`;

const field = (object: string, name: string, path: string) => starling(`${object} inspect ${name} --format {{${path}}}`);
const has = (path: string, value: string) => async () => (await field("service", "web", path)).startsWith(value);
const connection = (page: Page) => page.getByRole("status", { name: "Connection" });

async function populate() {
  await eventually(async () => assert.equal(await field("node", "w1", ".Status.State"), "down"));
  // From here on, a stall of the machine must not count as a lost host.
  await starling("swarm update --dispatcher-heartbeat 30s --api-port 2376");
  await Promise.all(MANAGERS.map((host) => starling(`tag ${IMAGE} ${NEW_IMAGE}`, [], at(host))));
  await starling("node update m1 --label-add", [`note=${HOSTILE}`]);
  await starling("network create -d overlay back --label", [`note=${HOSTILE}`]);
  await starling("secret create password /etc/passwd");
  const create = (flags: string, more: string[]) => starling(`service create -d --no-resolve-image ${flags}`, more);
  const shell = [IMAGE, "sh", "-c", PROGRAM];
  const updates = "--update-canary 1 --update-parallelism 0 --update-monitor 100ms --rollback-parallelism 0 --rollback-monitor 100ms";
  await create(`--name web --replicas 2 -e SLOT={{.Task.Slot}} ${updates} --label`, [`com.docker.stack.namespace=${HOSTILE}`, ...shell]);
  await create("--name db --mount source=data,target=/data", shell);
  await create("--name picky --constraint node.labels.gpu==yes", shell);
  await create("--name broken --restart-condition none", [IMAGE, HOSTILE]);
  await create("--name once --mode replicated-job", [IMAGE, "true"]);
  await addUser("ann", "--role viewer");
  // Nothing listens there.
  await starling("notify add --name team --after 1s http://127.0.0.1:9/hook");
}

async function firstPage(page: Page, lastBackup: RegExp) {
  const problems = region(page, "Problems").getByRole("listitem");
  await shows(problems, "w1 is down");
  await shows(problems, /picky has 0 of 1.*no suitable node/);
  await shows(problems.filter({ hasText: "broken has 0 of 1" }), HOSTILE);
  await shows(region(page, "Quorum"), "3 of 3");
  await shows(region(page, "Last backup of the state"), lastBackup);
  await inspect(page, "overview");
}

async function olderDaemon(page: Page) {
  await page.route("**/swarm/problems", (route) => route.fulfill({ status: 404, json: { message: "page not found" } }));
  await page.reload();
  await shows(region(page, "Problems"), "The list of problems is not available");
  assert.doesNotMatch(await page.getByRole("main").innerText(), /Nothing is wrong/);
  await inspect(page, "older daemon");
  await page.unroute("**/swarm/problems");
}

async function doctor(page: Page) {
  await go(page, "");
  await eventually(() =>
    shows(region(page, "Doctor"), /checks on \d hosts/, ATTEMPT).catch(async (error: unknown) => {
      await button(page, "Run again").click(ATTEMPT);
      throw error;
    }),
  );
}

async function everyPage(page: Page) {
  for (const [path, title, text] of [
    ["map", "Cluster map", "web.2"],
    ["stacks", "Stacks", HOSTILE],
    [`stacks/${encodeURIComponent(HOSTILE)}`, HOSTILE, "2/2"],
    ["services", "Services", "picky"],
    ["jobs", "Jobs", "Succeeded"],
    ["routes", "Routes", "starling.route="],
    ["nodes", "Nodes", /Leader.*\d% of .*Needs you/],
    ["nodes/m1", "m1", /If this host is lost.*nodes are down already: w1/],
    ["nodes/m1", "m1", `note=${HOSTILE}`],
    ["networks", "Networks", "back"],
    ["volumes", "Volumes", /data.*Unprotected/],
    ["secrets", "Secrets", "password"],
    ["events?type=service&q=broken", "Events", "broken"],
    ["services/broken", "broken", HOSTILE],
    ["services/web/spec", "web", "TaskTemplate"],
  ] as const) {
    await go(page, path);
    await shows(page.getByRole("heading", { level: 1 }), title);
    await shows(page.getByRole("main"), text);
    await inspect(page, path);
  }
}

async function keyboard(page: Page) {
  await page.keyboard.press("Control+k");
  await page.getByRole("combobox", { name: "Name" }).fill("picky");
  await shows(page.getByRole("option", { selected: true }), "picky");
  await page.keyboard.press("Enter");
  await shows(page.getByRole("heading", { level: 1 }), "picky");
  await go(page, "services");
  await page.getByRole("searchbox", { name: "Search services" }).fill("brok");
  await page.waitForURL(/q=brok/);
  await page.reload();
  const rows = page.getByRole("table", { name: "Services" }).locator("tbody tr");
  await counts(rows, 1);
  await shows(rows, "broken");
}

async function logsAndGraphs(page: Page) {
  await go(page, "services/web/logs");
  for (const slot of [1, 2]) await shows(page.getByRole("log"), `${slot} says ${HOSTILE}`);
  await eventually(async () => {
    await starling("service exec web sh -c", ["echo written later >/proc/1/fd/1"]);
    await shows(page.getByRole("log"), "written later", ATTEMPT);
  });
  await inspect(page, "logs");
  await go(page, "services/web/usage");
  await counts(page.getByRole("row").filter({ hasText: /web\.\d.*%.*\d.*B$/ }), 2);
  for (const name of ["CPU graph", "Memory graph"]) await page.getByRole("img", { name }).locator("canvas").waitFor();
  await inspect(page, "usage");
}

async function terminal(page: Page) {
  await eventually(async () => {
    await go(page, "services/web");
    await page.getByRole("link", { name: "Terminal of web.2" }).first().click(ATTEMPT);
    await button(page, "Connect").click(ATTEMPT);
    await shows(region(page, "Terminal"), "/ #", ATTEMPT);
    await page.keyboard.insertText("echo slot $((SLOT * 21)); exit 7");
    await page.keyboard.press("Enter");
    await shows(region(page, "Terminal"), "slot 42", ATTEMPT);
    await shows(page.getByRole("status"), "exited with status 7", ATTEMPT);
  });
  await inspect(page, "terminal");
}

/** The update waits at its canary, so `map`, which nobody touches, must show both halves of it. */
async function update(page: Page, map: Page) {
  const tasks = (phase: string) => map.getByRole("link", { name: new RegExp(`^web\\.\\d: ${phase}$`, "i") });
  const image = ".Spec.TaskTemplate.ContainerSpec.Image";
  await go(map, "map");
  await go(page, "services/web");
  await act(page, {
    button: "Scale",
    fill: (dialog) => dialog.getByLabel("Replicas").fill("3", ATTEMPT),
    dryRun: "1 to start",
    isApplied: has(".Spec.Mode.Replicated.Replicas", "3"),
  });
  await counts(tasks("running"), 3);
  await act(page, {
    button: "Change image",
    async fill(dialog) {
      await dialog.getByRole("textbox", { name: "Image" }).fill(NEW_IMAGE, ATTEMPT);
      await dialog.getByRole("checkbox").uncheck(ATTEMPT);
    },
    dryRun: NEW_IMAGE,
    isApplied: has(image, NEW_IMAGE),
  });
  await shows(map.getByRole("main"), /awaiting promotion.*1 of 3 up to date/i);
  await counts(tasks("running"), 1);
  await counts(tasks("old version"), 2);
  await inspect(map, "map in an update");
  await act(page, {
    button: "Promote",
    dryRun: "2 to replace",
    isApplied: async () => !(await field("service", "web", ".UpdateStatus.State")).includes("paused"),
  });
  await counts(map.getByRole("progressbar", { name: "Update of web" }), 0);
  await counts(tasks("running"), 3);
  await go(page, "services/web/history");
  await shows(page.getByRole("listitem", { name: "Revision 2" }), new RegExp(`${IMAGE}.*${NEW_IMAGE}`));
  await act(page, { button: "Roll back to 1", dryRun: "to replace", isApplied: has(image, IMAGE) });
  await go(page, "services/db");
  await act(page, {
    button: "Force update",
    dryRun: "1 to replace",
    isApplied: async () => (await field("service", "db", ".Spec.TaskTemplate.ForceUpdate")) !== "0",
  });
}

async function drain(page: Page) {
  const host = await eventually(async () => {
    const running = await starling("service ps db --filter desired-state=running --format {{.Node}}");
    assert(MANAGERS.includes(running), running);
    return running;
  });
  await go(page, `nodes/${host}`);
  await act(page, {
    button: "Drain",
    dryRun: "db.1",
    isApplied: async () => (await field("node", host, ".Spec.Availability")) === "drain",
  });
  await go(page, "");
  await shows(region(page, "Problems"), /volume data.*drained|drained.*volume data/);
  await shows(region(page, "Notifications"), /team.*Began to fail/);
  await inspect(page, "overview after a drain");
}

async function routes(page: Page) {
  const label = "starling.route=https://site.internal,port=80";
  const program = `httpd -p 80; ${PROGRAM}`;
  await starling(`service create -d --no-resolve-image --name site --label ${label}`, [IMAGE, "sh", "-c", program]);
  await go(page, "services/site");
  await page.getByRole("link", { name: "https://site.internal" }).waitFor();
  await page.getByRole("link", { name: "Details" }).click();
  await shows(page.getByRole("table", { name: "Routes" }).getByRole("row"), /site\.internal.*1 task.*Swarm CA expires in \d+ days.*0\/s/);
  await page.getByRole("img", { name: "Requests graph" }).locator("canvas").waitFor();
  await button(page, "Renew site.internal").click();
  await eventually(async () => {
    await button(page.getByRole("dialog"), "Renew").click(ATTEMPT);
    await shows(page.getByRole("dialog"), "The renewal is requested", ATTEMPT);
  });
  await button(page, "Done").click();
  await inspect(page, "routes");
}

async function viewer() {
  // The command ends if the manager cannot confirm the user.
  const page = await open(await eventually(() => serve(["--context", "ann"]).address()));
  await shows(page.getByRole("group", { name: "Session" }), "ann · viewer");
  await firstPage(page, /just now|ago/);
  await doctor(page);
  for (const [path, text] of [
    ["services/web/history", "Revision 2"],
    ["stacks/shop/history", "Revision 3"],
    ["services/web/logs", "says"],
    ["services/web/terminal", "Your role does not allow this"],
    ["nodes/m1", "note="],
    ["routes", "Swarm CA"],
  ] as const) {
    await go(page, path);
    await shows(page.getByRole("main"), text);
    assert.equal(
      await button(page, /^(Scale|Change image|Force update|Roll back.*|Promote|Drain|Activate|Connect|Renew.*)$/).count(),
      0,
      path,
    );
    await inspect(page, `viewer ${path}`);
  }
  const headers = { Authorization: `Bearer ${await page.evaluate((key) => localStorage.getItem(key) ?? "", TOKEN_KEY)}` };
  await eventually(async () => {
    const refusal = await page.request.post(new URL("/api/services/web/restart", page.url()).href, { headers });
    assert.match(await refusal.text(), /ann has the role viewer/);
  });
  await page.close();
}

/** Both pages are connected to the manager that dies, but one has a context that knows the others. */
async function lostLeader() {
  const leader = await eventually(async () => {
    const found = /^(\w+):Leader$/m.exec(await starling("node ls --format {{.Hostname}}:{{.ManagerStatus}}"));
    assert(found?.[1]);
    return found[1];
  });
  const others = MANAGERS.filter((host) => host !== leader);
  await addUser("bob", "--role viewer", leader);
  const server = serve(at(leader));
  const [direct, beside] = [await open(await server.address()), await open(await eventually(() => serve(["--context", "bob"]).address()))];
  for (const page of [direct, beside]) await shows(connection(page), "Live");
  daemon("kill", leader);
  await shows(direct.getByRole("alert"), "Disconnected from the daemon");
  await shows(region(beside, "Quorum"), new RegExp(`2 of 3.*(${others.join("|")}) leads`));
  await shows(region(beside, "Problems"), "2 of 3 managers are reachable");
  // Only an event of the other manager can bring this.
  await starling(`service create -d --no-resolve-image --name later --replicas 0 ${IMAGE}`, [], at(others[0] ?? ""));
  await shows(region(beside, "Recent activity"), "later created");
  await shows(connection(beside), "Live");
  await inspect(direct, "disconnected");
  await inspect(beside, "lost leader");
  daemon("start", leader);
  for (const page of [direct, beside]) {
    await shows(region(page, "Quorum"), "3 of 3");
    await shows(connection(page), "Live");
    await inspect(page, "recovered");
    await page.close();
  }
  assert.equal(await server.interrupt(), 0);
}

await step("a cluster with problems", populate);
const server = serve(at("m1"));
const page = await open(await server.address());
await step("the first page says what is wrong, and why", () => firstPage(page, /Never/));
await step("a daemon without the list of problems", () => olderDaemon(page));
await step("every page opens, and hostile text stays text", () => everyPage(page));
await step("the keyboard, and an address with a search", () => keyboard(page));
await step("live logs and graphs", () => logsAndGraphs(page));
await step("a terminal", () => terminal(page));
await step("actions with their dry runs, seen live in a second browser", async () => {
  const map = await open(await server.address());
  await update(page, map);
  await map.close();
});
await protectedStack();
await step("a drain, and a slot that waits for its volume", () => drain(page));
await step("a route, and the renewal of its certificate", () => routes(page));
await page.close();
await step("a deployer's releases", releases);
await step("a viewer", viewer);
await step("a lost leader", lostLeader);
await browser.close();
// The servers end with the host.
process.exit(0);
