//! Reboots of all hosts of the database, while leaders change, decisions arrive late, and daemons restart.
//!
//! In every third seed, a host also loses power for good. Otherwise the run must succeed, and lose no write.

use super::World;
use crate::volumes::VOLUME;
use leader::Limits;
use leader::reboots::{self, Action, Facts};
use model::control::Write;
use model::reboot::{HostStatus, Options, RebootWrite, Step};
use model::{Availability, Change, NodeId, NodeState, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

const SEEDS: u64 = 48;
const TIMEOUT: Duration = Duration::from_secs(120);
/// The steps of time after which a run must have ended.
const PATIENCE: usize = 4_000;

struct Rebooting {
    world: World,
    /// The host that has obeyed, and when it returns.
    away: Option<(usize, Timestamp)>,
    lost: Option<usize>,
    /// A decision that is not committed yet.
    late: Vec<Change>,
}

impl Rebooting {
    fn begin(seed: u64) -> Rebooting {
        let mut world = World::new(seed);
        world.calm_down();
        let failover = *world.rng.pick(&["auto", "manual"]);
        world.ask_for_standbys(None, failover);
        world.deploy(1);
        world.pass(120);
        let nodes = world.store.nodes().map(|node| node.id.clone()).collect();
        let options = Options {
            accepts_pause: false,
            timeout: TIMEOUT,
        };
        assert!(world.request(Write::Reboots(RebootWrite::Begin { nodes, options })));
        Rebooting {
            world,
            away: None,
            lost: None,
            late: Vec::new(),
        }
    }

    fn step(&self) -> Step {
        self.world.store.reboots().run.as_ref().expect("a run").step
    }

    fn facts(&self) -> Facts {
        let (world, now) = (&self.world, self.world.hosts.now);
        let answer = |node: NodeId| {
            let host = world
                .hosts
                .host_of(&node)
                .filter(|host| world.agents[*host].session.is_some())?;
            let boot_id = world.hosts[host].boots.to_string();
            Some((
                node,
                HostStatus {
                    boot_id,
                    is_allowed: true,
                    ..HostStatus::default()
                },
            ))
        };
        Facts {
            now,
            own: "manager".into(),
            in_office: world.office.as_ref().expect("a leader").now(now).in_office,
            limits: Limits::default(),
            voters: Vec::new(),
            standbys: world.standbys(),
            hosts: reboots::hosts_to_ask(&world.store, now)
                .into_iter()
                .filter_map(answer)
                .collect(),
        }
    }

    fn obey(&mut self, node: &NodeId) {
        let world = &mut self.world;
        let host = world.hosts.host_of(node).expect("a host");
        let is_any_down = world
            .store
            .nodes()
            .any(|node| node.status.state == NodeState::Down);
        if self.away.is_some()
            || is_any_down
            || world.primary() == Some(host)
            || world.hosts[host].boots > 0
        {
            world.hosts.fail(format!("host {host} must not reboot now"));
        }
        world.shut_down(host);
        world.lose_power(host);
        self.away = Some((host, world.hosts.now + world.rng.millis(1_000, 60_000)));
    }

    fn pass_time(&mut self) {
        let now = self.world.hosts.now;
        if let Some((host, _)) = self.away.take_if(|(_, until)| *until <= now) {
            self.world.hosts[host].is_up = self.lost != Some(host);
        }
        self.world.pass_time();
        let (facts, late) = (self.facts(), std::mem::take(&mut self.late));
        match reboots::decide(&self.world.store, &facts, &mut self.world.ids) {
            Action::Propose(changes) if self.world.rng.chance(30) => self.late = changes,
            Action::Propose(changes) => self.world.write(changes),
            Action::Order(node, _) => self.obey(&node),
            Action::StepDown | Action::Sleep(_) | Action::Wait => {}
        }
        if !late.is_empty() {
            self.world.write(late);
        }
    }

    fn check_end(&mut self) {
        let (step, world) = (self.step(), &mut self.world);
        world.pass(10);
        if step < Step::Done
            || world
                .store
                .nodes()
                .any(|node| node.spec.availability != Availability::Active)
        {
            world
                .hosts
                .fail("the run has not ended, or has left a node drained");
        }
        let hosts = &world.hosts;
        let is_clean = |host: usize| {
            hosts[host].boots == 1 && hosts[host].disk.volumes.keys().all(|name| name == VOLUME)
        };
        // Without a failover, the rules for moves rule out any loss.
        let has_failed_over = hosts.counts.contains_key(&("failed over", ""));
        if self.lost.is_none()
            && (step != Step::Done
                || !world.runs()
                || has_failed_over
                || !hosts.numbers().all(is_clean))
        {
            world
                .hosts
                .fail("the run has failed, has missed a host, or has left a retired copy");
        }
    }
}

#[test]
fn reboots_outlast_their_leader_and_stop_at_a_lost_host() {
    let (mut interrupted, mut ends) = (BTreeSet::new(), BTreeSet::new());
    let seeds = crate::tests::seeds(SEEDS);
    let is_full = seeds.end - seeds.start >= SEEDS;
    for seed in seeds {
        let mut run = Rebooting::begin(seed);
        let loss_at = (seed % 3 == 0).then(|| run.world.rng.below(200));
        for time in 0..PATIENCE {
            if run.step() >= Step::Done || run.world.hosts.violation.is_some() {
                break;
            }
            let host = run.world.rng.below(run.world.agents.len());
            if loss_at == Some(time) {
                run.world.lose_power(host);
                run.lost = Some(host);
            } else if run.world.rng.chance(4) {
                interrupted.insert(run.step());
                run.world.elect();
            } else if run.world.rng.chance(1) {
                run.world.restart_daemon(host);
            }
            run.pass_time();
        }
        run.check_end();
        ends.insert(run.step());
        let World { hosts, store, .. } = run.world;
        if let Some(what) = hosts.violation {
            panic!(
                "{}\nseed {seed}: {what}\n{:?}",
                hosts.trace.join("\n"),
                store.reboots()
            );
        }
    }
    let counts = (interrupted.len(), ends.len());
    assert!(
        !is_full || counts == (Step::Done as usize, 2),
        "{interrupted:?} {ends:?}"
    );
}
