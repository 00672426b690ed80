//! Global services while nodes pause, leave, and come back.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{
    RUN_UNTIL_STOPPED, Watch, ids, running, serving, summary, update_over,
};
use cluster_tests::hosts::{Api, Cluster, eventually};

use super::{DEADLINE, create};

const NODES: usize = 5;

/// Waits until a task serves on exactly these hosts, one on each, and no other task runs.
fn wait_for_tasks_on(
    cluster: &Cluster,
    api: &Api,
    service: &str,
    names: &[&str],
) -> Result<Vec<serde_json::Value>> {
    let nodes = cluster.nodes()?;
    let mut expected: Vec<_> = names
        .iter()
        .map(|name| nodes[*name]["ID"].clone())
        .collect();
    expected.sort_by_key(ToString::to_string);
    eventually(&format!("{service} on {names:?}"), DEADLINE, || {
        let tasks = serving(api, service)?;
        let mut found: Vec<_> = tasks.iter().map(|task| task["NodeID"].clone()).collect();
        found.sort_by_key(ToString::to_string);
        ensure!(
            found == expected && running(api, service)?.len() == tasks.len(),
            "{}",
            summary(api, service)?
        );
        Ok(tasks)
    })
}

const ALL: [&str; NODES] = ["m1", "m2", "m3", "w1", "w2"];

pub(super) fn in_order(cluster: &Cluster) -> Result<()> {
    let (host, api) = (cluster.host("m1"), cluster.host("m1").api());
    create(host, "glob", "--mode global", RUN_UNTIL_STOPPED)?;
    for (order, least, most) in [
        ("stop-first", NODES - 1, NODES),
        ("start-first", NODES, NODES + 1),
    ] {
        let before = ids(&wait_for_tasks_on(cluster, &api, "glob", &ALL)?);
        let watch = Watch::start(api.clone(), "glob");
        let update =
            format!("service update -q --force --no-resolve-image --update-order {order} glob");
        host.docker_words(&update, &[])?;
        // Docker's client counts only the nodes that already have a new task, so it may return between two nodes.
        ensure!(update_over(&api, "glob", DEADLINE)? == "completed");
        let after = ids(&wait_for_tasks_on(cluster, &api, "glob", &ALL)?);
        let seen = watch.stop()?;
        ensure!(before.is_disjoint(&after), "{}", summary(&api, "glob")?);
        // With start-first, the update does not wait for the old tasks to exit.
        let together = match order {
            "start-first" => seen.going_on,
            _ => seen.most,
        };
        ensure!(seen.least >= least && together <= most, "{order}: {seen:?}");
    }
    Ok(())
}

pub(super) fn availability(cluster: &Cluster) -> Result<()> {
    let (host, api) = (cluster.host("m1"), cluster.host("m1").api());
    let set_availability = |availability: &str, name: &str| {
        let line = format!("node update --availability {availability} {name}");
        host.docker_words(&line, &[])
    };
    let before = ids(&wait_for_tasks_on(cluster, &api, "glob", &ALL)?);
    // A paused node keeps its tasks and gets no new ones.
    set_availability("pause", "w1")?;
    create(host, "later", "-d --mode global", RUN_UNTIL_STOPPED)?;
    wait_for_tasks_on(cluster, &api, "later", &["m1", "m2", "m3", "w2"])?;
    ensure!(ids(&wait_for_tasks_on(cluster, &api, "glob", &ALL)?) == before);
    set_availability("active", "w1")?;
    wait_for_tasks_on(cluster, &api, "later", &ALL)?;
    // A drain removes the tasks of both services, and activation restores them.
    set_availability("drain", "w1")?;
    for name in ["glob", "later"] {
        let left = ids(&wait_for_tasks_on(
            cluster,
            &api,
            name,
            &["m1", "m2", "m3", "w2"],
        )?);
        ensure!(
            name != "glob" || left.is_subset(&before),
            "the others were touched"
        );
    }
    let listed = host.docker_words("service ls --format", &["{{.Name}} {{.Replicas}}"])?;
    ensure!(listed.contains("glob 4/4"), "{listed}");
    set_availability("active", "w1")?;
    wait_for_tasks_on(cluster, &api, "later", &ALL)?;
    wait_for_tasks_on(cluster, &api, "glob", &ALL)?;
    // Add a constraint, then remove the label that it matches.
    host.docker_words("node update --label-add keeps=glob w1", &[])?;
    host.docker_words("node update --label-add keeps=glob m3", &[])?;
    let constrain =
        "service update -d --no-resolve-image --constraint-add node.labels.keeps==glob later";
    host.docker_words(constrain, &[])?;
    wait_for_tasks_on(cluster, &api, "later", &["w1", "m3"])?;
    host.docker_words("node update --label-rm keeps w1", &[])?;
    wait_for_tasks_on(cluster, &api, "later", &["m3"])?;
    host.docker_words("node update --label-rm keeps m3", &[])?;
    host.docker_words("service rm later", &[]).map(drop)
}

/// Ends with all hosts up and the global service removed.
pub(super) fn lost_host(cluster: &Cluster) -> Result<()> {
    let (host, api) = (cluster.host("m1"), cluster.host("m1").api());
    let talk = format!("echo I am $(hostname); echo oops >&2; {RUN_UNTIL_STOPPED}");
    let options = "--mode global --hostname {{.Node.Hostname}}";
    create(host, "talks", options, &talk)?;
    let before = ids(&wait_for_tasks_on(cluster, &api, "talks", &ALL)?);
    let lost = cluster.host("w2");
    lost.crash()?;
    eventually("w2 is down", DEADLINE, || {
        let state = cluster.nodes()?["w2"]["Status"]["State"].clone();
        ensure!(state == "down", "{state}");
        Ok(())
    })?;
    logs(cluster)?;
    // The tasks on the four other hosts are unchanged.
    let left = ids(&serving(&api, "talks")?);
    ensure!(
        left.len() >= 4 && left.is_subset(&before),
        "{}",
        summary(&api, "talks")?
    );
    lost.start()?;
    let after = ids(&wait_for_tasks_on(cluster, &api, "talks", &ALL)?);
    ensure!(
        after.intersection(&before).count() >= 4,
        "{}",
        summary(&api, "talks")?
    );
    wait_for_tasks_on(cluster, &api, "glob", &ALL)?;
    host.docker_words("service rm talks glob", &[]).map(drop)
}

/// The limit for `service logs`, which must not wait for the host that is down.
const LOG_LIMIT: Duration = Duration::from_secs(20);

fn logs(cluster: &Cluster) -> Result<()> {
    let host = cluster.host("m1");
    let show = |options: &str| -> Result<(String, String)> {
        let begin = std::time::Instant::now();
        let line = format!("service logs {options} talks");
        let output = host.try_docker(&line.split_whitespace().collect::<Vec<_>>())?;
        ensure!(
            begin.elapsed() < LOG_LIMIT,
            "{line} took {:?}",
            begin.elapsed()
        );
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok((text(&output.stdout), text(&output.stderr)))
    };
    let up = ["m1", "m2", "m3", "w1"];
    let (raw, errors) = show("--raw")?;
    let mut lines: Vec<&str> = raw.lines().collect();
    lines.sort_unstable();
    ensure!(lines == up.map(|name| format!("I am {name}")), "{raw}");
    ensure!(
        errors.matches("oops").count() == 4 && errors.contains("is not available"),
        "{errors}"
    );
    let (named, _) = show("--no-task-ids")?;
    for name in up {
        ensure!(
            named.contains(&format!("@{name}")) && named.contains(&format!("I am {name}")),
            "{named}"
        );
    }
    let id = cluster.nodes()?["w1"]["ID"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    let (unresolved, _) = show("--no-resolve --no-trunc")?;
    ensure!(
        unresolved.contains(&format!("@{id}")) && !unresolved.contains("@w1"),
        "{unresolved}"
    );
    let (timed, _) = show("-t --raw")?;
    ensure!(
        timed.lines().count() == 4
            && timed
                .lines()
                .all(|line| line.starts_with("20") && line.contains("Z I am ")),
        "{timed}"
    );
    let (detailed, _) = show("--details --raw")?;
    ensure!(
        detailed.lines().count() == 4
            && detailed.contains("com.docker.swarm.node.id=")
            && detailed.contains("com.docker.swarm.task.id="),
        "{detailed}"
    );
    let (none, _) = show("--raw --tail 0")?;
    ensure!(none.is_empty(), "{none}");
    let (late, _) = show("--raw --since 2040-01-01T00:00:00Z")?;
    ensure!(late.is_empty(), "{late}");
    let (since, _) = show("--raw --since 10m --tail 1")?;
    ensure!(since.lines().count() <= 4, "{since}");
    Ok(())
}
