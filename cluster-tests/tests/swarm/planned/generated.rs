//! A seed makes three services, one for each way to reach them, and releases each while a host is drained and the leader
//! loses its power. The simulator's `planned` tries many more sequences, but has no sockets or signals.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::Inside;
use cluster_tests::hosts::service::{ids, running, summary};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

use crate::gaps::{ask, client_on, visit};
use crate::seeds::{Choices, try_each};

/// Enough for ten replicas that start and stop slowly, and are moved as well.
const LIMIT: Duration = Duration::from_secs(900);
/// The steps begin within this many seconds.
const SPREAD: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Route,
    Port,
    VirtualIp,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Release {
    Forced,
    Changed,
    FailsEarly,
    /// It passes its early probes, and ends before its first regular one.
    FailsLate,
    NeverListens,
}

#[derive(Debug)]
struct Service {
    way: Way,
    replicas: usize,
    seconds_to_listen: u64,
    has_check: bool,
    has_volume: bool,
    handles_signal: bool,
    release: Release,
}

impl Service {
    fn generate(choices: &mut Choices, way: Way) -> Service {
        let bad = [
            Release::FailsEarly,
            Release::FailsLate,
            Release::NeverListens,
        ];
        let release = match choices.chance(30) {
            true => choices.pick(&bad),
            false => choices.pick(&[Release::Forced, Release::Changed]),
        };
        Service {
            way,
            replicas: choices.pick(&[1, 1, 1, 2, 2, 3, 5, 10]),
            seconds_to_listen: choices.pick(&[0, 7]),
            has_check: choices.chance(50) || release == Release::FailsLate,
            has_volume: choices.chance(30),
            handles_signal: choices.chance(60),
            release,
        }
    }

    fn name(&self) -> String {
        format!("{:?}", self.way).to_lowercase()
    }

    fn is_good(&self) -> bool {
        matches!(self.release, Release::Forced | Release::Changed)
    }

    fn starts_first(&self) -> bool {
        (self.replicas > 1 || self.way == Way::Route) && !self.has_volume
    }

    /// The shell is the first process, so it ignores SIGTERM without a trap.
    fn script(&self, then: &str) -> String {
        let trap = if self.handles_signal {
            "trap 'exit 0' TERM;"
        } else {
            ""
        };
        let seconds = self.seconds_to_listen;
        format!(
            "{trap} sleep {seconds}; echo hello >/tmp/index.html; httpd -p 8000 -h /tmp; {then}"
        )
    }

    fn create(&self, manager: &Host) -> Result<()> {
        let way = match self.way {
            Way::Route => "--label starling.route=http://shop.test,port=8000",
            Way::Port => "-p 8080:8000",
            Way::VirtualIp => "--network back",
        };
        // A volume would keep its task on the drained host.
        let storage = match self.has_volume {
            true => "--mount src={{.Service.Name}},dst=/data --constraint node.hostname==w2",
            false => "--constraint node.role==worker",
        };
        let (name, replicas) = (self.name(), self.replicas);
        let create = format!(
            "service create -d --name {name} --replicas {replicas} --update-failure-action rollback {way} {storage}"
        );
        let script = self.script("sleep 1000000 & wait");
        let check = ["--health-cmd", "test -e /tmp/index.html"];
        let check = if self.has_check { &check[..] } else { &[] };
        manager.cli_words(&create, &[check, &[IMAGE, "sh", "-c", &script]].concat())?;
        Ok(())
    }

    fn release(&self, manager: &Host) -> Result<()> {
        let runs = |script: String| format!("--args=sh -c \"{script}\"");
        let change = match self.release {
            Release::Forced => "--force".to_owned(),
            Release::Changed => "--env-add=VERSION=2".to_owned(),
            Release::FailsEarly => runs("exit 1".into()),
            Release::FailsLate => runs(self.script("sleep 9; exit 1")),
            Release::NeverListens => runs("touch /tmp/index.html; sleep 1000000".into()),
        };
        // There may be no leader.
        eventually("the release is accepted", DEADLINE, || {
            manager.cli_words("service update -d", &[&change, &self.name()])
        })?;
        Ok(())
    }

    fn await_outcome(&self, manager: &Host) -> Result<()> {
        let (api, name) = (manager.api(), self.name());
        let state = eventually(&format!("the update of {name} ends"), LIMIT, || {
            let status = &api.get(&format!("/services/{name}"))?["UpdateStatus"];
            let state = status["State"].as_str().unwrap_or("none yet");
            ensure!(
                state.ends_with("completed") || state.ends_with("paused"),
                "{status}"
            );
            Ok::<_, anyhow::Error>(state.to_owned())
        })?;
        let expected = if self.is_good() {
            "completed"
        } else {
            "rollback_completed"
        };
        ensure!(
            state == expected,
            "{name} is {state}: {}",
            summary(&api, &name)?
        );
        Ok(())
    }

    fn on_its_way<T: Send>(
        &self,
        (cluster, client): (&Cluster, &Inside),
        work: impl FnOnce(SocketAddr) -> Result<T> + Send,
    ) -> Result<T> {
        let entry = cluster.host("w2").address().into();
        match self.way {
            Way::Route => cluster.in_outside_network(|| work(SocketAddr::new(entry, 80))),
            Way::Port => cluster.in_outside_network(|| work(SocketAddr::new(entry, 8080))),
            Way::VirtualIp => {
                let address = client.look_up(&self.name())?.pop_first();
                let address = SocketAddr::new(address.context("no virtual IP")?, 8000);
                client.run(|| work(address))
            }
        }
    }
}

#[test]
#[ignore = "scripts/slow planned"]
fn a_good_release_fails_no_request_and_a_bad_one_takes_no_old_task() -> Result<()> {
    try_each(try_seed)
}

fn try_seed(seed: u64) -> Result<String> {
    let mut choices = Choices(seed);
    let ways = [Way::Route, Way::Port, Way::VirtualIp];
    let services = ways.map(|way| Service::generate(&mut choices, way));
    let (drains, cuts) = (choices.chance(60), choices.chance(50));
    let story = format!("drain: {drains}, leader lost: {cuts}, {services:?}");
    let delays = [(); 5].map(|()| Duration::from_secs(choices.below(SPREAD) as u64));
    play(&services, drains, cuts, delays).with_context(|| story.clone())?;
    Ok(story)
}

fn play(services: &[Service; 3], drains: bool, cuts: bool, delays: [Duration; 5]) -> Result<()> {
    let cluster = Cluster::builder().managers(3).workers(2).start()?;
    let (leader, manager) = (cluster.leader()?, cluster.follower()?);
    let (api, client) = (manager.api(), client_on(manager)?);
    let site = (&cluster, &client);
    services.iter().try_for_each(|it| it.create(manager))?;
    for service in services {
        eventually("all run and one answers", DEADLINE, || {
            ensure!(running(&api, &service.name())?.len() == service.replicas);
            service.on_its_way(site, ask)
        })?;
    }
    // A first task has no predecessor, so without a check it runs before it listens.
    sleep(Duration::from_secs(9));
    let mut kept = Vec::new();
    for service in services
        .iter()
        .filter(|it| !it.is_good() && it.starts_first())
    {
        let (mut old, drained) = (running(&api, &service.name())?, &cluster.nodes()?["w1"]);
        old.retain(|task| !drains || task["NodeID"] != drained["ID"]);
        kept.push((service.name(), ids(&old)));
    }

    let is_over = &AtomicBool::new(false);
    scope(|scope| {
        let visited = services.iter().filter(|it| it.is_good());
        let visitors = Vec::from_iter(visited.map(|service| {
            scope.spawn(move || service.on_its_way(site, |at| visit(at, is_over)).map(drop))
        }));
        let mut steps = Vec::from_iter(services.iter().zip(delays).map(|(service, delay)| {
            scope.spawn(move || {
                sleep(delay);
                service.release(manager)?;
                service.await_outcome(manager)
            })
        }));
        steps.extend(cuts.then(|| {
            scope.spawn(|| {
                sleep(delays[3]);
                leader.crash()
            })
        }));
        steps.extend(drains.then(|| {
            scope.spawn(|| {
                sleep(delays[4]);
                eventually("the drain ends", LIMIT, || {
                    manager.cli_words("node drain --wait w1", &[]).map(drop)
                })
            })
        }));
        let mut outcomes = Vec::from_iter(steps.into_iter().map(|it| it.join()));
        is_over.store(true, Ordering::Relaxed);
        outcomes.extend(visitors.into_iter().map(|it| it.join()));
        (outcomes.into_iter()).try_for_each(|it| it.expect("no panic"))
    })?;
    for (name, old) in kept {
        let is_kept = old.is_subset(&ids(&running(&api, &name)?));
        ensure!(is_kept, "an old task is gone: {}", summary(&api, &name)?);
    }
    cluster.take_down()
}
