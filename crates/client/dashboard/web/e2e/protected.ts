// A protected stack through a bad release, a restore and the loss of its host.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { act, button, counts, go, inspect, open, region, shows, step } from "./browser.ts";
import { BACKUPS, IMAGE, MANAGERS, addUser, daemon, eventually, serve, starling } from "./cluster.ts";

/** Its context goes on with another manager. */
const AS_ADMIN = ["--context", "eve"];
/** Makes the stop of a restore long enough to be seen. */
const STOPS_SLOWLY = "trap '[ ! -e /slow ] || sleep 8; exit 0' TERM; sleep 1000000 & wait";
const SERVES = "trap 'exit 0' TERM; sleep 1000000 & wait";

/** Milliseconds within which a standby has a line. */
const COPY_TIME = 3000;

const admin = (words: string, more: string[] = []) => starling(words, more, AS_ADMIN);
const main = (page: Page) => page.getByRole("main");

async function deploy(release: string) {
  const deploy = { update_config: { monitor: release === "bad" ? "5s" : "100ms" }, rollback_config: { monitor: "100ms" } };
  const service = (program: string) => ({ image: IMAGE, command: ["sh", "-c", program], deploy });
  const environment = { RELEASE: release };
  const services = {
    db: { ...service(`echo needle --verbose >&2; sleep 1; seq 600; ${STOPS_SLOWLY}`), volumes: ["rows:/rows"] },
    web: { ...service(release === "bad" ? "exit 3" : SERVES), environment, ports: ["8100:80"] },
    worker: { ...service(SERVES), environment },
  };
  writeFileSync("/run/blog.yaml", JSON.stringify({ services, volumes: { rows: {} } }));
  await admin("stack deploy --protect --detach --resolve-image never -c /run/blog.yaml blog");
}

async function safety(page: Page) {
  await go(page, "stacks/blog");
  await shows(region(page, "Safety").getByRole("row"), /blog_rows.*m\d.*m\d, in step/);
  await admin("service exec blog_db sh -c", ["echo before >/rows/row"]);
  await admin("volume backup create blog_rows");
  await shows(region(page, "Safety").getByRole("row"), /in step.*just now/);
  await shows(page.getByRole("list", { name: "Losses" }), /If m\d is lost.*predicted just now.*blog_/);
  await shows(page.getByRole("list", { name: "Losses" }), "Recovers");
  await shows(main(page), "Succeeded");
  await inspect(page, "protected stack");
  await page.setViewportSize({ width: 390, height: 800 });
  await go(page, "nodes");
  await page
    .getByText(/Memory: \d+% of.*Disk: \d+% of.*If lost/)
    .first()
    .waitFor();
  await page.setViewportSize({ width: 1280, height: 800 });
  await go(page, "nodes/m1");
  await shows(main(page), /Memory in use\d+% of.*Disk in use\d+% of/);
}

async function search(page: Page) {
  const extent = page.getByRole("status", { name: "Extent" });
  await eventually(async () => assert.match(await admin("service logs --raw --tail 1 blog_db"), /600/));
  await go(page, "services/blog_db/logs");
  await shows(extent, "300 lines, from the last 300 of each task on");
  for (const query of ["q=--verbose", "stderr=1"]) {
    await go(page, `services/blog_db/logs?${query}`);
    await shows(extent, "1 of all 601 lines that the hosts keep");
    await shows(page.getByRole("log"), "needle");
  }
}

async function terminal(page: Page) {
  const sleepers = async () => (await admin("service exec blog_worker ps")).match(/sleep 4242/g)?.length ?? 0;
  await go(page, "services/blog_worker/terminal");
  await page.getByRole("textbox", { name: "Command" }).fill(`sh -c "echo 'a  b' c; while true; do sleep 4242; done"`);
  await button(page, "Connect").click();
  await shows(region(page, "Terminal"), /a\s+b c/);
  assert((await sleepers()) > 0);
  await button(page, "Disconnect").click();
  await eventually(async () => assert.equal(await sleepers(), 0));
}

async function deployer() {
  await addUser("dana", "--role deployer --stack blog");
  const page = await open(await eventually(() => serve(["--context", "dana"]).address()));
  await go(page, "services/blog_worker");
  await act(page, {
    button: "Force update",
    dryRun: "1 to replace, 0 tasks unchanged",
    isApplied: async () => (await admin("service inspect blog_worker --format {{.Spec.TaskTemplate.ForceUpdate}}")) !== "0",
  });
  await go(page, "services/blog_web");
  await shows(main(page), "Only an admin may change service blog_web");
  await counts(button(page, /^(Scale|Change image|Force update|Roll back.*)$/), 0);
  await page.getByRole("link", { name: "Terminal", exact: true }).waitFor();
  await go(page, "stacks/blog");
  await shows(region(page, "Safety"), "blog_rows");
  await shows(page.getByRole("row"), /blog_worker.*1\/11/);
  await inspect(page, "a deployer's protected stack");
  await page.close();
}

async function badRelease(page: Page) {
  const release = (service: string) => admin(`service inspect blog_${service} --format {{.Spec.TaskTemplate.ContainerSpec.Env}}`);
  await deploy("bad");
  await go(page, "");
  const problem = region(page, "Problems").getByRole("listitem").filter({ hasText: "update of service blog_web" });
  await problem.getByRole("link", { name: "Show the logs" }).waitFor();
  await act(page, {
    button: "Roll back blog",
    dryRun: /blog_web.*blog_worker/s,
    isApplied: async () => (await release("worker")).includes("good"),
  });
  assert.match(await release("web"), /good/);
  await go(page, "stacks/blog");
  await shows(main(page), /Succeeded.*Rollback to revision \d by eve/);
}

async function restore(page: Page) {
  const row = () => admin("service exec blog_db cat /rows/row");
  const at = new Date().toISOString();
  await admin("service exec blog_db sh -c", ["echo after >/rows/row; touch /slow"]);
  const restored = admin(`stack restore --yes --at ${at} blog`);
  await shows(main(page), /Restoring.*The restore to .*, by eve, (copies|stops|switches)/);
  await restored;
  await shows(region(page, "Restore"), /has succeeded.*stack restore --undo blog/);
  await inspect(page, "restore");
  assert.equal(await row(), "before");
  await go(page, "events?type=stack");
  await shows(main(page), "restore has succeeded");
  await go(page, "volumes");
  await shows(page.getByRole("row"), /blog_rows\.retired.*Old copy of blog_rows.*m\d.*\d.*B/);
  await go(page, "stacks/blog");
  await act(page, {
    button: "Undo restore",
    dryRun: "lose the writes since then",
    isApplied: async () => (await admin("events --since 10m --until 0s --filter type=stack")).includes("stack undo"),
  });
  await shows(region(page, "Restore"), /The undo of a restore, by eve, has succeeded/);
  assert.equal(await row(), "after");
}

async function stopped(page: Page) {
  await admin("service stop blog_db");
  await shows(main(page), /Needs attention|Partly stopped/);
  await go(page, "");
  await shows(region(page, "Problems"), "blog_db is stopped, while blog_web runs");
  await shows(region(page, "Services"), "1 stopped");
  await admin("service start blog_db");
}

async function lostHost(page: Page) {
  await go(page, "stacks/blog");
  await shows(region(page, "Safety").getByRole("row"), /m\d, in step/);
  const host = await admin("service ps blog_web --filter desired-state=running --format {{.Node}}");
  await admin("service exec blog_web sh -c", ["echo last words >/proc/1/fd/1"]);
  await go(page, "nodes");
  const others = page.getByRole("row").filter({ hasText: new RegExp(MANAGERS.filter((it) => it !== host).join("|")) });
  await shows(others, /Recovers|Nothing stops/);
  await page.waitForTimeout(COPY_TIME);
  daemon("kill", host);
  // The page's own period is a minute.
  await others.filter({ hasText: "Needs you" }).nth(1).waitFor({ timeout: 40_000 });
  await go(page, "stacks/blog/logs?q=last+words");
  await shows(page.getByRole("log"), "last words");
  await shows(main(page), new RegExp(`node ${host} is not available.*standby's copies`));
  await inspect(page, "logs of a lost host");
  daemon("start", host);
  await go(page, "");
  await shows(region(page, "Quorum"), "3 of 3");
}

export async function protectedStack() {
  await addUser("eve", "--role admin");
  writeFileSync("/run/passphrase", "correct horse battery staple");
  mkdirSync(BACKUPS);
  await admin(`backup set ${BACKUPS} --passphrase-file /run/passphrase`);
  await deploy("good");
  const page = await open(await eventually(() => serve(AS_ADMIN).address()));
  await step("whether a stack is safe", () => safety(page));
  await step("a search of all lines", () => search(page));
  await step("a terminal with quotes, which leaves no process", () => terminal(page));
  await step("a deployer is offered only what it may do", deployer);
  await step("the overview rolls a whole release back", () => badRelease(page));
  await step("a restore and its undo", () => restore(page));
  await step("a stopped database", () => stopped(page));
  await step("the predictions and the logs after the loss of a host", () => lostHost(page));
  await page.close();
}
