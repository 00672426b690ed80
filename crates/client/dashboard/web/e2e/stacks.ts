// A deployer releases a stack, and takes a bad release back.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { HOSTILE, act, go, inspect, open, region, shows } from "./browser.ts";
import { IMAGE, addUser, eventually, serve, starling } from "./cluster.ts";

const AS_DEPLOYER = ["--context", "ci"];

async function deploy(release: string) {
  const common = { image: IMAGE, environment: { RELEASE: release } };
  const command = release === "bad" ? [HOSTILE] : ["sh", "-c", "trap 'exit 0' TERM; echo serves $$RELEASE; sleep 1000000 & wait"];
  const quick = { monitor: "100ms", parallelism: 0 };
  const update_config = { ...quick, "x-canary": 1, failure_action: "rollback" };
  const services = {
    front: { ...common, command, deploy: { replicas: 2, update_config, rollback_config: quick } },
    report: { ...common, deploy: { replicas: 0 } },
  };
  writeFileSync("/run/shop.yaml", JSON.stringify({ services }));
  await starling("stack deploy --detach=true --resolve-image never -c /run/shop.yaml shop", [], AS_DEPLOYER);
}

export async function releases() {
  await addUser("ci", "--role deployer --stack shop");
  await deploy("first");
  const page = await open(await eventually(() => serve(AS_DEPLOYER).address()));
  const revision = (number: number) => page.getByRole("listitem", { name: `Revision ${number}` });
  await go(page, "stacks/shop/history");
  await shows(revision(1), /Succeeded.*Deploy by ci/);
  await deploy("second");
  await shows(revision(2), /Awaiting promotion.*RELEASE=\.\.\..*RELEASE=\.\.\./);
  await act(page, {
    button: "Promote all",
    dryRun: /1 to replace.*shop_front/,
    isApplied: async () => (await starling("service inspect shop_front --format {{.UpdateStatus.State}}")) !== "paused",
  });
  await shows(revision(2), /Succeeded.*Roll back to 2/);
  await deploy("bad");
  await shows(revision(3), "Revision 3 failed");
  await inspect(page, "stack history");
  await go(page, "");
  await shows(region(page, "Problems"), "shop_front");
  assert.doesNotMatch(await region(page, "Problems").innerText(), /picky/);
  assert.equal(await region(page, "Notifications").count(), 0);
  await go(page, "stacks/shop");
  await shows(page.getByRole("row"), /shop_front.*2, not 3/);
  await shows(page.getByRole("main"), "Needs attention");
  await inspect(page, "stack with two versions");
  await act(page, {
    button: "Roll back",
    dryRun: /volumes.*migration.*shop_report.*RELEASE=\.\.\./is,
    isApplied: async () =>
      (await starling("service inspect shop_report --format {{.Spec.TaskTemplate.ContainerSpec.Env}}")).includes("second"),
  });
  await shows(page.getByRole("main"), "Rollback to revision 2 by ci");
  await go(page, "stacks/shop/logs");
  await shows(page.getByRole("log"), "serves second");
  await inspect(page, "stack logs");
  await page.close();
}
