//! Redis and PostgreSQL, by name from another host, on connections that nothing may break.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, running, settled};
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use serde_json::json;

use crate::soak::LIMIT;

const IMAGE: &str = "databases:1";
/// It refuses to be root. Its user is in the image.
const POSTGRES: &str = "export PGDATA=/tmp/data; initdb -A trust -U postgres >/dev/null \
    && echo 'host all all all trust' >>$PGDATA/pg_hba.conf \
    && exec postgres -c listen_addresses='*' -c jit=off -c unix_socket_directories=/tmp";
const REDIS: &str = "exec redis-server --save '' --protected-mode no --dir /tmp";
/// Each answer names the connection.
const ASK_POSTGRES: &str = "until psql -h postgres -U postgres -c 'select 1' >/dev/null 2>&1; do sleep 0.2; done; \
    while :; do echo 'select pg_backend_pid();'; sleep 0.05; done | psql -h postgres -U postgres -tA";
const ASK_REDIS: &str = "until redis-cli -h redis ping >/dev/null 2>&1; do sleep 0.2; done; \
    while :; do echo 'client id'; sleep 0.05; done | redis-cli -h redis";
const CLIENTS: [&str; 2] = ["asks-redis", "asks-postgres"];
/// More answers than this, on the same connection, after each thing that happened.
const ANSWERS: usize = 40;

/// The number of replies that each client has received.
type Heard = [usize; 2];

pub(crate) fn keep(story: &Story, cluster: &Cluster, image: &Path) -> Result<()> {
    let api = || Ok::<_, anyhow::Error>(cluster.leader()?.api());
    story.step("Redis and PostgreSQL on w1, their clients on w2", || {
        let image = fs::read(image).with_context(|| format!("cannot read {}", image.display()))?;
        for host in [cluster.host("w1"), cluster.host("w2")] {
            let (name, tag) = IMAGE.split_once(':').context("no tag")?;
            let path = format!("/images/create?fromSrc=-&repo={name}&tag={tag}");
            host.api().upload(&path, image.clone())?;
        }
        let api = api()?;
        let on = |name: &str, host: &str, runs: &str| {
            let service = Service::named(name)
                .runs(runs)
                .constraint(&format!("node.hostname=={host}"))
                .with("/TaskTemplate/ContainerSpec/Image", json!(IMAGE))
                .with("/TaskTemplate/ContainerSpec/User", json!("postgres"))
                .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]));
            service.create(&api)
        };
        on("redis", "w1", REDIS)?;
        on("postgres", "w1", POSTGRES)?;
        on(CLIENTS[0], "w2", ASK_REDIS)?;
        on(CLIENTS[1], "w2", ASK_POSTGRES)?;
        for service in ["redis", "postgres"].into_iter().chain(CLIENTS) {
            settled(&api, service, 1, LIMIT)?;
        }
        Ok(())
    })?;
    let mut heard = goes_on(&api()?, [0; 2])?;
    let again = |host: &Host| {
        host.stop_daemon()?;
        host.start()?;
        cluster.wait_all_ready()
    };
    story.step("a manager's daemon starts again", || {
        again(cluster.follower()?)?;
        heard = goes_on(&api()?, heard)?;
        Ok(())
    })?;
    story.step("another manager leads", || {
        let leader = cluster.leader()?;
        leader.kill_daemon()?;
        ensure!(cluster.leader()?.name() != leader.name());
        heard = goes_on(&api()?, heard)?;
        leader.start()?;
        cluster.wait_all_ready()
    })?;
    story.step("the daemons at both ends start again", || {
        for host in ["w1", "w2"] {
            again(cluster.host(host))?;
            heard = goes_on(&api()?, heard)?;
        }
        for host in ["w1", "w2"] {
            cluster.host(host).kill_daemon()?;
        }
        cluster.start_all()?;
        cluster.wait_all_ready()?;
        heard = goes_on(&api()?, heard)?;
        Ok(())
    })?;
    println!("    {heard:?} answers, all on the first connections");
    let api = api()?;
    for service in ["redis", "postgres"].into_iter().chain(CLIENTS) {
        api.delete(&format!("/services/{service}"))?;
    }
    Ok(())
}

/// Waits for more answers, all of them on one connection.
fn goes_on(api: &Api, before: Heard) -> Result<Heard> {
    let mut now = before;
    for (client, heard) in CLIENTS.iter().zip(&mut now) {
        let least = *heard + ANSWERS;
        *heard = eventually(&format!("{client} hears more"), LIMIT, || {
            let lines = answers(api, client)?;
            ensure!(lines.len() > least, "{} answers, not {least}", lines.len());
            let connections: BTreeSet<&String> = lines.iter().collect();
            // Waiting longer would not help: the next poll returns the same.
            ensure!(
                connections.len() == 1,
                "several connections: {connections:?}"
            );
            Ok::<_, anyhow::Error>(lines.len())
        })?;
    }
    Ok(now)
}

/// All replies that the client's task has received. A restarted client has fewer than before.
fn answers(api: &Api, client: &str) -> Result<Vec<String>> {
    let task = running(api, client)?.pop().context("it does not run")?;
    let id = task["ID"].as_str().context("a task without an id")?;
    let path = format!("/tasks/{id}/logs?stdout=1&stderr=1");
    let text = api.send(hyper::Method::GET, &path, None)?.text();
    let lines = text.lines().map(|line| {
        let number = line.trim_start_matches(|c: char| !c.is_ascii_graphic());
        number.trim().to_owned()
    });
    Ok(lines.filter(|line| !line.is_empty()).collect())
}
