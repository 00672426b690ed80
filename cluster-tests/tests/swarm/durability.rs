//! Acknowledged writes survive `kill -9` under load, and a new leader accepts writes in time.
//! Needs root. `STARLING_ROUNDS` sets the number of passes, and `STARLING_FAILOVERS` the number of fail-overs.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, next_write};
use cluster_tests::hosts::writers::{Writers, all_there, service_names};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::{DEADLINE, expect_within};

/// Covers each choice of victims twice. `scripts/slow speed` raises this and `FAILOVERS` through the environment.
const PASSES: usize = 8;
const FAILOVERS: usize = 4;
/// How long the writers run before the kill, and after it.
const LOAD_BEFORE: Duration = Duration::from_millis(400);
const LOAD_AFTER: Duration = Duration::from_millis(600);
const FAILOVER_LIMIT: Duration = Duration::from_secs(5);

#[test]
fn acknowledged_writes_survive_and_leaders_are_replaced_in_time() -> Result<()> {
    let story = Story::begin("durability");
    let cluster = story.step("3 managers", || {
        Cluster::builder().managers(3).without_image().start()
    })?;
    Service::named("probe")
        .replicas(0)
        .create(&cluster.leader()?.api())?;
    story.step("a leader that was cut off refuses nothing", || {
        a_stale_leader_refuses_nothing(&cluster)
    })?;
    let passes = number("STARLING_ROUNDS", PASSES)?;
    for pass in 0..passes {
        story.step(
            &format!("kill -9 under load, pass {} of {passes}", pass + 1),
            || kill_under_load(&cluster, pass),
        )?;
    }
    let failovers = number("STARLING_FAILOVERS", FAILOVERS)?;
    let mut times = Vec::new();
    story.step(&format!("{failovers} fail-overs"), || {
        for count in 0..failovers {
            times.push(fail_over(&cluster, count)?);
        }
        Ok(())
    })?;
    times.sort();
    println!(
        "            fail-over: median {:?}, worst {:?}",
        times[times.len() / 2],
        times[times.len() - 1]
    );
    cluster.take_down()
}

/// A leader that was just partitioned off still considers itself the leader. A request that its stale state rules out
/// may be valid by now.
fn a_stale_leader_refuses_nothing(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let name = Service::named("taken").replicas(0);
    name.create(&leader.api())?;
    let other = cluster.follower()?.api();
    leader.cut()?;
    let created = std::thread::scope(|scope| {
        let again = scope.spawn(|| name.create(&leader.api()));
        let removed = eventually("the name is free", DEADLINE, || {
            other.delete("/services/taken")
        });
        leader.heal()?;
        removed?;
        again.join().expect("a client does not panic")
    });
    created.context("the request was refused because of stale state")?;
    cluster.wait_all_ready()?;
    leader.api().delete("/services/taken").map(drop)
}

fn number(variable: &str, usual: usize) -> Result<usize> {
    let Ok(text) = std::env::var(variable) else {
        return Ok(usual);
    };
    let number: usize = text
        .parse()
        .with_context(|| format!("{variable} is not a number: {text}"))?;
    ensure!(number > 0, "{variable} must be at least 1");
    Ok(number)
}

/// The managers to kill, by pass: the leader, one follower, all of them, the other follower.
fn victims(cluster: &Cluster, pass: usize) -> Result<Vec<&Host>> {
    let leader = cluster.leader()?;
    let followers: Vec<&Host> = cluster
        .managers()
        .filter(|host| host.name() != leader.name())
        .collect();
    Ok(match pass % 4 {
        0 => vec![leader],
        1 => vec![followers[0]],
        2 => cluster.managers().collect(),
        _ => vec![followers[1]],
    })
}

fn kill_under_load(cluster: &Cluster, pass: usize) -> Result<()> {
    let victims = victims(cluster, pass)?;
    let writers = Writers::start(cluster, &format!("r{pass}"));
    std::thread::sleep(LOAD_BEFORE);
    let killed = victims.iter().try_for_each(|host| host.kill_daemon());
    std::thread::sleep(LOAD_AFTER);
    let acknowledged = writers.stop()?;
    killed?;
    victims.iter().try_for_each(|host| host.launch())?;
    victims.iter().try_for_each(|host| host.wait_ready())?;
    println!(
        "            {} writes were acknowledged",
        acknowledged.len()
    );
    all_there(cluster, &acknowledged, DEADLINE)?;
    cluster.wait_all_ready()?;
    remove_all_but_the_probe(cluster)
}

/// Removals are acknowledged writes too: what was removed must not come back in a later pass.
fn remove_all_but_the_probe(cluster: &Cluster) -> Result<()> {
    let api = cluster.leader()?.api();
    for name in service_names(&api)?
        .into_iter()
        .filter(|name| name != "probe")
    {
        api.delete(&format!("/services/{name}"))?;
    }
    for host in cluster.managers() {
        let left = service_names(&host.api())?;
        ensure!(
            left == BTreeSet::from(["probe".to_owned()]),
            "{} still has {left:?}",
            host.name()
        );
    }
    Ok(())
}

fn fail_over(cluster: &Cluster, count: usize) -> Result<Duration> {
    let leader = cluster.leader()?;
    let others: Vec<&Host> = cluster
        .managers()
        .filter(|host| host.name() != leader.name())
        .collect();
    leader.kill_daemon()?;
    let took = next_write(&others, "probe", &format!("failover-{count}"), DEADLINE)?;
    expect_within(&format!("fail-over {count}"), took, FAILOVER_LIMIT);
    leader.start()?;
    cluster.wait_all_ready()?;
    Ok(took)
}
