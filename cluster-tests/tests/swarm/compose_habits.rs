//! What works under Compose works in a stack. Needs root.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{ids, serves, tasks};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use test_support::DEADLINE;

/// `db` fails its check many times before `seed` has reached it, and checks itself by its own name. `worker` exits with
/// 0 when it is stopped.
const SHOP: &str = r#"
x-quick: &quick {image: IMAGE, stop_signal: SIGKILL, deploy: &deploy {update_config: {monitor: 300ms}, restart_policy: {condition: on-failure, delay: 100ms}}}
services:
  db:
    <<: *quick
    container_name: shop_postgres
    command: sh -c 'echo up >/data/index.html; httpd -h /data; nc -l -p 81 -e echo thanks; echo seeded >/data/seeded; exec sleep 600'
    healthcheck: {test: "wget -qO- db/seeded && wget -qO- shop_db/seeded", interval: 200ms, retries: 1}
    volumes: [{type: volume, source: data, target: /data, volume: {labels: {starling.claim: "false"}}}]
    deploy: {<<: *deploy, placement: {constraints: [node.hostname==m1]}}
  seed:
    <<: *quick
    links: ["db:base"]
    command: sh -c 'until wget -qO- shop_postgres; do sleep 0.2; done; sleep 1; until nc base 81 | grep thanks; do sleep 0.2; done; echo VERSION'
  worker:
    <<: *quick
    stop_signal: SIGTERM
    volumes: ["work:/work"]
    command: sh -c 'trap "exit 0" TERM; echo working; sleep 600 & wait'
    depends_on: {seed: {condition: service_started}, db: {condition: service_healthy}}
    deploy: {<<: *deploy, placement: {constraints: [node.hostname==w1]}}
  anchor: {<<: *quick, command: echo VERSION}
volumes: {data: {}, work: {}}
"#;

/// The error is far from the end of the log.
const BROKEN: &str = r#"
services:
  app:
    image: IMAGE
    stop_signal: SIGKILL
    command: sh -c 'echo the real error; seq 30; exec sleep 600'
    healthcheck: {test: "echo no tables; false", interval: 200ms, retries: 1}
    deploy: {restart_policy: {delay: 100ms}}
"#;

/// Returns whether the deploy has succeeded, and its output.
fn deploy(host: &Host, stack: &str, file: &str) -> Result<(bool, String)> {
    let path = host.dir().join(format!("{stack}.yaml"));
    fs::write(&path, file.replace("IMAGE", IMAGE))?;
    let path = path.to_str().context("a path")?;
    let output = host.try_cli(&[
        "stack",
        "deploy",
        "--atomic",
        "--timeout=100s",
        "--resolve-image=never",
        "-c",
        path,
        stack,
    ])?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    println!("{text}");
    Ok((output.status.success(), text))
}

#[test]
fn compose_habits_work_in_a_stack() -> Result<()> {
    let story = Story::begin("Compose habits");
    let cluster = Cluster::builder().managers(1).workers(1).start()?;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    let api = m1.api();
    story.step(
        "names resolve before health, and a first start is not killed",
        || {
            let (has_succeeded, said) = deploy(m1, "shop", SHOP)?;
            ensure!(has_succeeded && !said.contains("WARNING: services."));
            ensure!(tasks(&api, "shop_db")?.len() == 1);
            Ok(())
        },
    )?;
    story.step(
        "a service that has exited with 0 is done, also after an update",
        || {
            let changed = SHOP.replace("command: echo VERSION", "command: echo again");
            ensure!(deploy(m1, "shop", &changed)?.0);
            eventually("the update has completed", DEADLINE, || {
                let status = &api.get("/services/shop_anchor")?["UpdateStatus"];
                ensure!(status["State"] == "completed", "{status}");
                Ok(())
            })?;
            let problems = api.get("/swarm/problems")?.to_string();
            let what_if = String::from_utf8(m1.try_cli(&["swarm", "what-if"])?.stdout)?;
            for said in [problems, what_if] {
                ensure!(
                    said.len() > 10 && !said.contains("shop_anchor") && !said.contains("shop_seed"),
                    "{said}"
                );
            }
            Ok(())
        },
    )?;
    story.step("the logs of a stack are in order of time", || {
        let said = m1.cli_words("stack logs --tail 1 --raw shop anchor seed worker", &[])?;
        let lines = Vec::from_iter(said.lines());
        ensure!(lines == ["VERSION", "working", "again"], "{said}");
        Ok(())
    })?;
    story.step(
        "a task that exits with 0 as its host shuts down is replaced",
        || {
            let before = ids(&serves(&api, "shop_worker", 1, DEADLINE)?);
            w1.shut_down()?;
            w1.start()?;
            eventually("another task runs", DEADLINE, || {
                ensure!(ids(&serves(&api, "shop_worker", 1, DEADLINE)?) != before);
                Ok(())
            })
        },
    )?;
    story.step("the removal of a volume names its host", || {
        m1.cli_words("service rm shop_worker", &[])?;
        let said = m1.cli_refuses("volume rm shop_work", &[])?;
        ensure!(said.contains("volume rm --node w1 shop_work"), "{said}");
        eventually("that command removes it", DEADLINE, || {
            m1.cli_words("volume rm --node w1 shop_work", &[]).map(drop)
        })
    })?;
    story.step("a failed first deploy keeps its log", || {
        let (has_succeeded, said) = deploy(m1, "broken", BROKEN)?;
        ensure!(
            !has_succeeded
                && said
                    .contains("unhealthy container: health probe failed 1 of 1 times: no tables")
        );
        for command in ["stack logs broken", "service logs broken_app"] {
            eventually("the log is kept", DEADLINE, || {
                let said = m1.cli_words(command, &[])?;
                ensure!(
                    said.contains("broken_app.1.") && said.contains("| the real error"),
                    "{said}"
                );
                Ok(())
            })?;
        }
        m1.cli_words("stack rm broken", &[])?;
        m1.cli_refuses("service logs broken_app", &[]).map(drop)
    })
}
