//! Cluster events, queried by time and by index.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, serves, settled};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::Value;

use super::{DEADLINE, create};

/// The current time in the format of `--since` and `--until`: seconds with nine decimals.
fn now() -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(format!("{}.{:09}", now.as_secs(), now.subsec_nanos()))
}

pub(super) fn attributes(cluster: &Cluster) -> Result<()> {
    let host = cluster.follower()?;
    let begin = now()?;
    let file = cluster.dir().join("payload");
    std::fs::write(&file, "payload")?;
    let file = file.display().to_string();
    host.docker_words("secret create evs", &[&file])?;
    host.docker_words("config create evc", &[&file])?;
    for kind in ["secret", "config"] {
        relabel(host, kind)?;
    }
    create(host, "evt", "", RUN_UNTIL_STOPPED)?;
    host.docker_words("service update -q --no-resolve-image --replicas 2 evt", &[])?;
    host.docker_words(
        "service update -q --no-resolve-image --env-add A=1 evt",
        &[],
    )?;
    host.docker_refuses(
        "service update -q --no-resolve-image --image nosuch:3 evt",
        &[],
    )?;
    host.docker_words("service rollback -q evt", &[])?;
    settled(&host.api(), "evt", 2, DEADLINE)?;
    host.docker_words("node update --availability drain w1", &[])?;
    host.docker_words("node update --availability active w1", &[])?;
    host.docker_words("node promote w1", &[])?;
    eventually("w1 is reachable", DEADLINE, || {
        let seen = host.docker_words(
            "node inspect --format {{.ManagerStatus.Reachability}} w1",
            &[],
        )?;
        ensure!(seen == "reachable", "{seen}");
        Ok(())
    })?;
    host.docker_words("node demote w1", &[])?;
    eventually("w1 is not a manager", DEADLINE, || {
        let info = cluster.host("w1").api().get("/info")?;
        ensure!(
            info["Swarm"]["ControlAvailable"] == false,
            "{}",
            info["Swarm"]
        );
        Ok(())
    })?;
    host.docker_words("service rm evt", &[])?;
    host.docker_words("secret rm evs", &[])?;
    host.docker_words("config rm evc", &[])?;
    let end = now()?;
    let listed = |filters: &str, format: &str| -> Result<String> {
        let line = format!("events --since {begin} --until {end} {filters} --format");
        host.docker_words(&line, &[format])
    };
    for kind in ["secret", "config"] {
        let line = "{{.Type}} {{.Action}} {{.Actor.Attributes.name}} {{.Scope}}";
        let received = listed(&format!("--filter type={kind}"), line)?;
        let name = if kind == "secret" { "evs" } else { "evc" };
        let expected = ["create", "update", "remove"]
            .map(|action| format!("{kind} {action} {name} swarm"))
            .join("\n");
        ensure!(received == expected, "{received}\ninstead of\n{expected}");
    }
    services(&listed)?;
    nodes(&listed)?;
    tasks(&listed)?;
    // Filters combine, and events that do not match are left out.
    let received = listed(
        "--filter type=service --filter event=remove --filter service=evt",
        "{{.Action}}",
    )?;
    ensure!(received == "remove", "{received}");
    let received = listed(
        "--filter scope=swarm --filter service=nobody",
        "{{.Action}}",
    )?;
    ensure!(received.is_empty(), "{received}");
    let received = listed("", "{{.Type}}")?;
    ensure!(
        !received.contains("task"),
        "Docker's clients do not know the type: {received}"
    );
    Ok(())
}

/// Gives a secret or a config a label: Docker's command line cannot, its API can.
fn relabel(host: &Host, kind: &str) -> Result<()> {
    let name = if kind == "secret" { "evs" } else { "evc" };
    let api = host.api();
    let read = api.get(&format!("/{kind}s/{name}"))?;
    let mut spec = read["Spec"].clone();
    spec["Labels"]["by"] = "event".into();
    let id = read["ID"].as_str().context("no ID")?;
    let path = format!("/{kind}s/{id}/update?version={}", read["Version"]["Index"]);
    api.post(&path, &spec).map(drop)
}

type Listed<'a> = dyn Fn(&str, &str) -> Result<String> + 'a;

fn services(listed: &Listed<'_>) -> Result<()> {
    let format = "{{.Action}} {{json .Actor.Attributes}}";
    let received = listed("--filter type=service --filter service=evt", format)?;
    for expected in [
        "create {\"name\":\"evt\",\"user\":\"root\"}",
        "\"replicas.new\":\"2\",\"replicas.old\":\"1\"",
        "\"image.new\":\"nosuch:3\",\"image.old\":\"starling-test:1\"",
        "\"image.new\":\"starling-test:1\",\"image.old\":\"nosuch:3\"",
        "\"updatestate.new\":\"updating\"",
        "\"updatestate.new\":\"completed\",\"updatestate.old\":\"updating\"",
        "\"updatestate.new\":\"paused\",\"updatestate.old\":\"updating\"",
        "\"updatestate.new\":\"rollback_started\",\"updatestate.old\":\"paused\"",
        "\"updatestate.new\":\"rollback_completed\",\"updatestate.old\":\"rollback_started\"",
        "remove {\"name\":\"evt\",\"user\":\"root\"}",
    ] {
        ensure!(received.contains(expected), "no {expected} in:\n{received}");
    }
    Ok(())
}

fn nodes(listed: &Listed<'_>) -> Result<()> {
    let received = listed(
        "--filter type=node --filter node=w1",
        "{{.Action}} {{json .Actor.Attributes}}",
    )?;
    for expected in [
        "update {\"availability.new\":\"drain\",\"availability.old\":\"active\",\"name\":\"w1\",\"user\":\"root\"}",
        "update {\"availability.new\":\"active\",\"availability.old\":\"drain\",\"name\":\"w1\",\"user\":\"root\"}",
        "\"role.new\":\"manager\",\"role.old\":\"worker\"",
        "\"role.new\":\"worker\",\"role.old\":\"manager\"",
    ] {
        ensure!(received.contains(expected), "no {expected} in:\n{received}");
    }
    Ok(())
}

fn tasks(listed: &Listed<'_>) -> Result<()> {
    let received = listed(
        "--filter type=task",
        "{{.Action}} {{json .Actor.Attributes}}",
    )?;
    for expected in [
        "create {",
        "\"state.new\":\"running\"",
        "\"service.name\":\"evt\"",
        "remove {",
    ] {
        ensure!(received.contains(expected), "no {expected} in:\n{received}");
    }
    Ok(())
}

/// Cluster events, each as its index and its description.
type Indexed = Vec<(u64, String)>;

fn parsed(lines: &str) -> Result<Indexed> {
    let mut found = Vec::new();
    // Skip the client's exit message, which is in the same file.
    for line in lines.lines().filter(|line| line.starts_with('{')) {
        let event: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let (action, actor) = (&event["Action"], &event["Actor"]);
        // Each manager reports leader changes on its own; they are not in the log.
        if !actor["Attributes"]["leader.new"].is_null() {
            continue;
        }
        let index = event["Starling"]["Index"].as_u64().context("no index")?;
        found.push((index, format!("{} {action} {actor}", event["Type"])));
    }
    Ok(found)
}

/// The pause between two writes. The stream is cut while they are in progress.
const WRITE_EVERY: Duration = Duration::from_millis(20);
const WRITES: usize = 30;

pub(super) fn over_leaders(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let others: Vec<&Host> = cluster
        .managers()
        .filter(|m| m.name() != leader.name())
        .collect();
    create(others[0], "idx", "--replicas 2", RUN_UNTIL_STOPPED)?;
    let start = others[0].api().get("/services/idx")?["Version"]["Index"]
        .as_u64()
        .context("no version")?;
    let starling = leader.binary()?.display().to_string();
    let follow = |host: &Host, name: &str, index: u64| {
        let index = index.to_string();
        let command = ["events", "--format", "json", "--since-index", &index];
        let filters = [
            "--filter",
            "type=service",
            "--filter",
            "type=task",
            "--filter",
            "type=node",
        ];
        let command = [&[starling.as_str()][..], &command, &filters].concat();
        host.follow(name, &command)
    };
    let first = follow(leader, "events-first", start)?;
    write(others[0], 0)?;
    eventually("the first events arrive", DEADLINE, || {
        let seen = parsed(complete_lines(&first.output()))?;
        ensure!(seen.len() > WRITES / 2, "{}", seen.len());
        Ok(())
    })?;
    leader.kill_daemon()?;
    // The client keeps the events received so far, and resumes on another manager.
    let mut received = parsed(complete_lines(&first.output()))?;
    let last = received.last().context("no event was received")?.0;
    first.stop()?;
    let second = follow(others[0], "events-second", last)?;
    eventually("a new leader takes writes", DEADLINE, || {
        write(others[0], 1)
    })?;
    let line = "service update -d --no-resolve-image --label-add last=one idx";
    others[0].docker_words(line, &[])?;
    let newest = others[0].api().get("/services/idx")?["Version"]["Index"]
        .as_u64()
        .context("no version")?;
    let rest = eventually("all events arrive", DEADLINE, || {
        ensure!(second.runs(), "{}", second.output());
        let rest = parsed(complete_lines(&second.output()))?;
        ensure!(
            rest.last().is_some_and(|(index, _)| *index >= newest),
            "{:?}",
            rest.last()
        );
        Ok(rest)
    })?;
    second.stop()?;
    received.extend(rest);
    ensure!(
        received.is_sorted_by_key(|(index, _)| *index),
        "out of order"
    );
    // Read from the start, the third manager returns the same events, without gaps or duplicates.
    let third = follow(others[1], "events-third", start)?;
    let end = received.last().context("nothing")?.0;
    let from_start = eventually("the third manager sends all events", DEADLINE, || {
        let mut from_start = parsed(complete_lines(&third.output()))?;
        from_start.retain(|(index, _)| *index <= end);
        ensure!(
            from_start.last().is_some_and(|(index, _)| *index == end),
            "{:?}",
            from_start.last()
        );
        Ok(from_start)
    })?;
    third.stop()?;
    let differs = count(&from_start)
        .into_iter()
        .filter(|(event, n)| count(&received).get(event) != Some(n));
    let differs: Vec<_> = differs.collect();
    ensure!(
        from_start == received,
        "{} instead of {} events, these differ in count: {differs:#?}",
        received.len(),
        from_start.len()
    );
    let service_events = received
        .iter()
        .filter(|(_, what)| what.contains("service"))
        .count();
    ensure!(
        service_events > 2 * WRITES,
        "too few writes were seen: {service_events}"
    );
    leader.start()?;
    cluster.wait_all_ready()?;
    // A host that is no longer a manager reports that.
    let worker = cluster
        .host("w1")
        .cli_refuses("events --since-index 1", &[])?;
    ensure!(worker.contains("not a manager"), "{worker}");
    serves(&others[0].api(), "idx", 2, DEADLINE)?;
    others[0].docker_words("service rm idx", &[]).map(drop)
}

fn count(events: &Indexed) -> BTreeMap<&(u64, String), usize> {
    let mut counted = BTreeMap::new();
    for event in events {
        *counted.entry(event).or_default() += 1;
    }
    counted
}

/// Drops the last line if it is incomplete.
fn complete_lines(text: &str) -> &str {
    text.rfind('\n').map_or("", |end| &text[..=end])
}

/// Updates a label of the service `WRITES` times.
fn write(host: &Host, pass: usize) -> Result<()> {
    for number in 0..WRITES {
        let label = format!("{pass}-{number}");
        cluster_tests::hosts::service::update(&host.api(), "idx", |spec| {
            spec["Labels"]["n"] = label.into();
        })?;
        std::thread::sleep(WRITE_EVERY);
    }
    Ok(())
}
