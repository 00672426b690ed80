//! A health check by its service's name tests its own task. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{SERVE_PAGES, ids, serving, settled, summary, update_over};
use serde_json::json;
use test_support::DEADLINE;

use crate::listening::{cluster_with_network, log, on_network, release};

#[test]
fn the_old_task_answers_the_new_one_but_not_its_probe() -> Result<()> {
    let (cluster, api) = cluster_with_network(0)?;
    let test = ["CMD-SHELL", "wget -q -O /dev/null http://web/ && true"];
    let check = json!({"Test": test, "Interval": 1_000_000_000, "Retries": 8});
    on_network("web", SERVE_PAGES)
        .updates("start-first", 1)
        .with("/TaskTemplate/ContainerSpec/Healthcheck", check)
        .create(&api)?;
    let old = ids(&settled(&api, "web", 1, DEADLINE)?);
    // It listens, but has no page.
    let broken = "mkdir /tmp/empty; httpd -p 80 -h /tmp/empty; \
        while :; do wget -q -O /dev/null http://web/ && echo joined || echo alone; sleep 0.1; done";
    release(&api, "web", broken)?;
    let state = update_over(&api, "web", DEADLINE)?;
    let is_kept = state == "paused" && ids(&serving(&api, "web")?) == old;
    ensure!(is_kept, "{state}: {}", summary(&api, "web")?);
    let log = log(&cluster, "web")?;
    ensure!(log.contains("joined") && !log.contains("alone"), "{log}");
    cluster.take_down()
}
