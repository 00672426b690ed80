//! A service under load through everything that happens to services and hosts.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use cluster_tests::hosts::service::{
    SERVE_PAGES, Service, force_update, serves, serving, settled, update, update_over,
};
use cluster_tests::hosts::visitors::{Kept, Visitors, ask_steadily};
use cluster_tests::hosts::{Api, Cluster, Story, eventually};
use serde_json::json;

use crate::{databases, remains};

/// Steps take seconds.
pub(crate) const LIMIT: Duration = Duration::from_secs(120);
const REPLICAS: u64 = 6;
const PAGES: u16 = 8080;
/// The port of an echo server, whose connections last as long as the task.
const WORDS: u16 = 7000;
const FORCED_UPDATES: usize = 50;
/// Between two drains; the number of replicas changes half-way.
const UPDATES_FOR_EACH_HOST: usize = 10;
/// From the loss of a host to the last request that is lost.
const LOSS_LIMIT: Duration = Duration::from_millis(1_500);
/// Requests are sent from before it until long after.
const BEFORE_LOSS: Duration = Duration::from_millis(500);
const WHOLE_LOSS: Duration = Duration::from_secs(6);

/// All parts, or one of them, again and again until the time is over.
pub(crate) fn soak(time: Duration, databases: &Path, only: Option<&str>) -> Result<()> {
    let story = Story::begin("networks under load");
    let begin = Instant::now();
    let cluster = story.step("three managers and two workers", || {
        Cluster::builder().managers(3).workers(2).start()
    })?;
    cluster.leader()?.api().post(
        "/networks/create",
        &json!({"Name": "shop", "Driver": "overlay"}),
    )?;
    type Part<'a> = (&'a str, &'a dyn Fn() -> Result<()>);
    let parts: [Part<'_>; 4] = [
        ("load", &|| load(&story, &cluster)),
        ("power", &|| power(&story, &cluster)),
        ("databases", &|| {
            databases::keep(&story, &cluster, databases)
        }),
        ("remains", &|| remains::nothing(&story, &cluster)),
    ];
    let mut parts = parts.to_vec();
    parts.retain(|(name, _)| only.is_none_or(|only| only == *name));
    if parts.is_empty() {
        bail!("there is no such part");
    }
    loop {
        parts.iter().try_for_each(|(_, part)| part())?;
        if begin.elapsed() >= time {
            break;
        }
    }
    cluster.take_down()?;
    story.end("all is well");
    Ok(())
}

fn serve(api: &Api) -> Result<()> {
    let ports = json!({"Ports": [
        {"TargetPort": 80, "PublishedPort": PAGES},
        {"TargetPort": WORDS, "PublishedPort": WORDS},
    ]});
    Service::named("web")
        .replicas(REPLICAS)
        .runs(&format!("nc -ll -p {WORDS} -e cat & {SERVE_PAGES}"))
        .with("/TaskTemplate/ContainerSpec/Init", json!(true))
        .updates("start-first", 2)
        .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
        .with("/EndpointSpec", ports)
        .create(api)?;
    settled(api, "web", usize::try_from(REPLICAS)?, LIMIT).map(drop)
}

fn load(story: &Story, cluster: &Cluster) -> Result<()> {
    let manager = cluster.leader()?;
    let api = manager.api();
    story.step("a service that is published", || serve(&api))?;
    let visitors = Visitors::start(cluster, cluster.hosts(), PAGES)?;
    let kept = Kept::start(cluster, manager, WORDS)?;
    let hosts: Vec<_> = cluster.hosts().collect();
    let mut hosts = hosts.into_iter().cycle();
    for number in 1..=FORCED_UPDATES {
        let order = ["start-first", "stop-first"][number % 2];
        let replicas = match number % UPDATES_FOR_EACH_HOST {
            0..5 => REPLICAS,
            _ => REPLICAS + 3,
        };
        let what = format!("forced update {number}, {order}, {replicas} replicas");
        story.step(&what, || {
            update(&api, "web", |spec| {
                spec["UpdateConfig"]["Order"] = order.into();
                spec["Mode"]["Replicated"]["Replicas"] = replicas.into();
            })?;
            serves(&api, "web", usize::try_from(replicas)?, LIMIT)?;
            force_update(&api, "web")?;
            let state = update_over(&api, "web", LIMIT)?;
            ensure!(state == "completed", "{state}");
            visitors.take().all_answered()
        })?;
        if number % UPDATES_FOR_EACH_HOST == 0 {
            let host = hosts.next().context("no host")?.name();
            story.step(&format!("{host} is drained"), || {
                manager.cli(&["node", "drain", "--wait", host])?;
                manager.cli(&["node", "update", "--availability", "active", host])?;
                manager.cli(&["service", "rebalance", "web"])?;
                settled(&api, "web", usize::try_from(replicas)?, LIMIT)?;
                visitors.take().all_answered()
            })?;
        }
    }
    let (words, broken) = kept.counts();
    println!("    kept connections: {words} words came back, {broken} ended with their tasks");
    kept.stop()?;
    visitors.stop()?.all_answered()?;
    api.delete("/services/web").map(drop)
}

fn power(story: &Story, cluster: &Cluster) -> Result<()> {
    let api = cluster.leader()?.api();
    story.step("a service that is published", || serve(&api))?;
    let lost = cluster.host("w2");
    story.step("loss of power of w2", || {
        let id = cluster.nodes()?["w2"]["ID"].clone();
        let there = serving(&api, "web")?;
        ensure!(
            there.iter().any(|task| task["NodeID"] == id),
            "it has no task"
        );
        let others = cluster.hosts().filter(|host| host.name() != lost.name());
        let (visits, begin) = std::thread::scope(|scope| {
            let loss = scope.spawn(|| {
                std::thread::sleep(BEFORE_LOSS);
                let begin = Instant::now();
                lost.crash().map(|()| begin)
            });
            let visits = ask_steadily(cluster, others, PAGES, WHOLE_LOSS)?;
            let begin = loss.join().map_err(|_| anyhow!("the crash panicked"))??;
            Ok::<_, anyhow::Error>((visits, begin))
        })?;
        ensure!(visits.answered > 0, "{:#?}", visits.reasons);
        serves(&api, "web", usize::try_from(REPLICAS)?, LIMIT)?;
        let last = visits
            .last_failure
            .map(|last| last.saturating_duration_since(begin));
        println!(
            "    {} requests answered, {} lost, the last one begun after {last:?}",
            visits.answered, visits.failed
        );
        ensure!(
            last.is_none_or(|last| last < LOSS_LIMIT),
            "{:#?}",
            visits.reasons
        );
        Ok(())
    })?;
    story.step("it is back", || {
        lost.start()?;
        cluster.wait_all_ready()?;
        api.delete("/services/web")?;
        eventually("its tasks are gone", LIMIT, || {
            let left = lost.container_processes();
            ensure!(left.is_empty(), "{left:?}");
            Ok(())
        })
    })
}
