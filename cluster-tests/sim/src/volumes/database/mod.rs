//! One database, whose volume is moved, copied to standbys, backed up, given up, imported and removed, while hosts, disks
//! and links fail, leaders change, and the swarm is restored from backups. The store and the leader are real.
//!
//! A seed has several outages. After each, the commands that the swarm names must lead to a running service. After the
//! last, the database must outlast the loss of the managers, and then that of its host.

mod faults;
#[cfg(test)]
mod in_step;
mod operator;
#[cfg(test)]
mod reboots;
mod remedies;
mod tasks;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod what_if;

use super::agent::Agent;
use super::backups::set_destination;
use super::exchange::exchange;
use super::host::Clock;
use super::network::{Call, LEADER, Message};
use super::{Counts, Hosts, VOLUME};
use crate::Failure;
use crate::rng::Rng;
use leader::volumes::orders::{Now, Planner};
use leader::{Input, Leader, Limits, Output, ProposalToken, RequestToken};
use model::change::RequestId;
use model::cluster::{JoinSecret, RootCa};
use model::control::{Write, WriteRequest};
use model::snapshot::Snapshot;
use model::volume::standby::Status;
use model::{Actor, Change, ClaimState, Cluster, ClusterSpec, Labels, Meta, Proposal, Timestamp};
use std::time::Duration;
use store::{Changed, Event, Store};

const START: Timestamp = Timestamp(1_700_000_000_000_000_000);
const STEP: Duration = Duration::from_millis(500);
const OUTAGES: usize = 6;
/// More entries in a row mean that the leader proposes the same thing forever.
const MAX_ENTRIES: usize = 100;

struct World {
    rng: Rng,
    ids: Rng,
    store: Store,
    leader: Leader,
    /// Absent without a quorum.
    office: Option<Office>,
    queue: Vec<(ProposalToken, Proposal)>,
    /// The answer to the last request.
    answer: Option<Result<(), String>>,
    hosts: Hosts,
    agents: Vec<Agent>,
    /// The labels of the service.
    labels: Labels,
    /// The last backup of the swarm.
    backup: Snapshot,
}

/// What one leader knows about standbys.
struct Office {
    planner: Planner,
    clock: Clock,
    /// The planner's proposals that are not committed yet.
    proposed: Vec<Vec<Change>>,
    /// Whether they are committed at once, instead of after a random time without a limit.
    is_prompt: bool,
}

impl Office {
    fn now(&self, wall: Timestamp) -> Now {
        let in_office = self.clock.read(wall);
        Now { in_office, wall }
    }
}

/// A cluster with volume claims.
pub(crate) fn cluster() -> Cluster {
    Cluster {
        id: "swarm".into(),
        meta: Meta::default(),
        spec: ClusterSpec {
            volume_claims: true,
            ..ClusterSpec::default()
        },
        ca: RootCa {
            cert_pem: String::new(),
            key_pem: String::new(),
        },
        trust: Default::default(),
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        reboots: Default::default(),
        encryption: Default::default(),
        routing: Default::default(),
        worker_token: JoinSecret("worker".into()),
        manager_token: JoinSecret("manager".into()),
        tokens: Vec::new(),
    }
}

/// Runs one seed of the simulation of volumes.
///
/// # Errors
/// If a rule is broken.
pub fn run(seed: u64) -> Result<Counts, Box<Failure>> {
    let mut world = World::new(seed);
    let outages = std::iter::repeat_n([World::suffer_outage, World::recover], OUTAGES).flatten();
    for part in outages.chain([World::check_availability as fn(&mut World)]) {
        if world.hosts.violation.is_none() {
            part(&mut world);
        }
    }
    let Some(what) = world.hosts.violation.take() else {
        return Ok(world.hosts.counts);
    };
    let mut trace = world.hosts.trace;
    let hosts = world.hosts.all.iter();
    trace.extend(hosts.map(|it| format!("{} is up: {}, {:?}", it.node, it.is_up, it.disk)));
    trace.push(format!("{:?}", world.store.claim(VOLUME)));
    let copies = world.store.copies_of(VOLUME).into_iter();
    trace.extend(copies.map(|(node, it)| format!("{} has reported {it:?}", node.hostname())));
    trace.extend(world.store.tasks().map(|it| {
        let (service, created) = (&it.service_name, it.meta.created_at);
        let (node, desired, status) = (&it.node, it.desired, &it.status);
        format!("{service} {created:?} {node:?} {desired:?} {status:?}")
    }));
    trace.push(format!("{:?}", world.store.recovery()));
    Err(Box::new(Failure {
        seed,
        at: world.hosts.now.since(START),
        index: world.store.index(),
        what,
        trace,
    }))
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let count = 3 + rng.below(2);
        let mut world = World {
            rng,
            ids: Rng::new(!seed),
            store: Store::new(),
            leader: Leader::new(Limits::default()),
            office: None,
            queue: Vec::new(),
            answer: None,
            hosts: Hosts::new(seed, count, START),
            agents: (0..count).map(Agent::new).collect(),
            labels: Labels::new(),
            backup: Snapshot::default(),
        };
        let format = model::feature::Release::CURRENT.format();
        let first = Change::CreateCluster(Box::new(cluster()));
        world.write(vec![first, Change::RaiseFormat { format }]);
        world.elect();
        (0..count).for_each(|host| world.join(host));
        assert!(world.request(Write::VolumeBackups(set_destination(false))));
        world.backup = world.store.snapshot();
        if world.rng.chance(70) {
            world.relabel();
            world.pass(15);
            world.backup = world.store.snapshot();
        }
        world
    }

    fn lose_quorum(&mut self) {
        if self.office.take().is_some() {
            self.step(Input::LostLeadership);
        }
        self.agents.iter_mut().for_each(|it| it.session = None);
    }

    fn elect(&mut self) {
        self.lose_quorum();
        self.office = Some(Office {
            planner: Planner::default(),
            clock: Clock::new(&mut self.rng, self.hosts.now),
            proposed: Vec::new(),
            is_prompt: false,
        });
        self.step(Input::BecameLeader);
        self.commit();
    }

    /// The host of the claim's node.
    fn primary(&self) -> Option<usize> {
        self.hosts.host_of(&self.store.claim(VOLUME)?.node)
    }

    fn runs(&self) -> bool {
        (self.primary()).is_some_and(|host| self.hosts[host].can_write(VOLUME, self.hosts.now))
    }

    /// What the leader has heard about the standbys.
    fn standbys(&self) -> Vec<Status> {
        let status = |it: &Office| (it.planner).standby_status(&self.store, it.now(self.hosts.now));
        self.office.as_ref().map(status).unwrap_or_default()
    }

    fn step(&mut self, input: Input) {
        let mut answers = Vec::new();
        for output in (self.leader).step(self.hosts.now, input, &self.store, &mut self.ids) {
            match output {
                Output::Propose { token, proposal } => self.queue.push((token, proposal)),
                Output::Reply { result, .. } => {
                    self.answer = Some(result.map(drop).map_err(|it| it.to_string()));
                }
                Output::Assign {
                    session,
                    assignments,
                    ..
                } => {
                    let mut agents = self.agents.iter_mut();
                    if let Some(agent) = agents.find(|it| it.session == Some(session)) {
                        agent.assign(assignments);
                    }
                }
                Output::CloseSession { session, .. } | Output::Left { session, .. } => {
                    for agent in &mut self.agents {
                        agent.session.take_if(|own| *own == session);
                    }
                }
                Output::ProbeHost { node, kind, .. } => {
                    answers.push(Input::ProbeFailed { node, kind });
                }
                Output::Reported { .. }
                | Output::Inform { .. }
                | Output::Route { .. }
                | Output::RoutersFollow(_)
                | Output::CheckRouter(_)
                | Output::WakeAt(_) => {}
            }
        }
        answers.into_iter().for_each(|answer| self.step(answer));
    }

    /// Commits changes that do not come from the leader's loops, and all that follows from them.
    fn write(&mut self, changes: Vec<Change>) {
        let proposal = Proposal {
            request: None,
            at: self.hosts.now,
            changes,
        };
        self.apply(Vec::new(), &[proposal]);
        self.commit();
    }

    fn apply(&mut self, tokens: Vec<ProposalToken>, proposals: &[Proposal]) {
        let index = self.store.index() + 1;
        let applied = self.store.apply(index, proposals);
        for event in &applied.events {
            let Event::Claim(Changed { old, new, .. }) = event else {
                continue;
            };
            match (old, new) {
                (Some(old), Some(new)) => self.hosts.check_claim(old, new),
                (None, Some(new)) => {
                    let kind = match new.state {
                        ClaimState::Marked => "claimed a report",
                        ClaimState::New | ClaimState::Adopted => "claimed",
                    };
                    self.hosts.note(kind, (&new.host, &new.mark, &new.follows));
                }
                (_, None) => {}
            }
        }
        self.step(Input::Committed {
            index,
            outcomes: tokens.into_iter().zip(applied.outcomes).collect(),
            events: applied.events,
        });
    }

    fn commit(&mut self) {
        for _ in 0..MAX_ENTRIES {
            let (tokens, proposals): (Vec<_>, Vec<_>) = self.queue.drain(..).unzip();
            if proposals.is_empty() {
                return;
            }
            self.apply(tokens, &proposals);
        }
        self.hosts
            .fail(format!("the leader does not rest: {:?}", self.queue));
    }

    /// Returns whether the request was carried out.
    fn request(&mut self, write: Write) -> bool {
        self.ask(write).is_ok()
    }

    /// Fails with the refusal of the request.
    fn ask(&mut self, write: Write) -> Result<(), String> {
        if self.office.is_none() {
            return Err("the swarm has no leader".into());
        }
        let number = self.hosts.tick();
        let request = WriteRequest {
            id: RequestId(number.into()),
            actor: Actor::root().into(),
            write,
            retry_after: None,
        };
        let token = RequestToken(number);
        self.step(Input::Request { token, request });
        self.commit();
        self.answer.take().unwrap_or(Err("no answer".into()))
    }

    fn answer_call(
        &mut self,
        Call {
            host,
            period,
            report,
        }: Call,
    ) {
        let (view, hosts) = (&self.store, &mut self.hosts);
        // A node knows no leader to call before its first session.
        let node = view.node(&report.node);
        let is_member = report.node == hosts[host].node
            && node.is_some_and(|it| it.status.state != model::NodeState::Unknown);
        let Some(office) = self.office.as_mut().filter(|_| is_member) else {
            return;
        };
        // A node tells a restored swarm of its tasks first.
        if view
            .recovery()
            .is_some_and(|it| it.unheard.contains(&report.node))
        {
            return;
        }
        if report.copies.is_some() {
            hosts.note_copies(host);
        }
        hosts.note_confirmation(view, &report.standbys.intact);
        let (node, now) = (report.node.clone(), office.now(hosts.now));
        let answer = exchange(view, &mut office.planner, now, report);
        hosts.check_answer(view, &node, &answer);
        hosts.send(LEADER, host, Message::Orders(period, answer.orders));
        for changes in answer.proposals {
            if let [Change::SetNodeCopies { .. }] = changes[..] {
                self.hosts.note("reported", host);
            }
            self.write(changes);
        }
    }

    fn decide_standbys(&mut self) {
        let Some(office) = &mut self.office else {
            return;
        };
        if office.proposed.is_empty() {
            let now = office.now(self.hosts.now);
            let decided = (office.planner).decide_standbys(&self.store, now, &mut self.ids);
            office.proposed = decided.proposals;
        }
        // Leases are granted while a proposal is on its way.
        if office.is_prompt || self.rng.chance(60) {
            for changes in std::mem::take(&mut office.proposed) {
                self.hosts.note("proposed", &changes);
                self.write(changes);
            }
        }
    }

    fn circumstances(&self) -> Vec<&'static str> {
        let (claim, hosts) = (self.store.claim(VOLUME), &self.hosts);
        let standbys = claim.and_then(|it| it.standbys.as_ref());
        let cut = &hosts.network.cut;
        let all = [
            ("lease", standbys.is_some_and(|it| it.needs_lease())),
            (
                "one-way partition",
                cut.iter().any(|(from, to)| !cut.contains(&(*to, *from))),
            ),
            ("dead disk", hosts.all.iter().any(|it| it.disk.is_dead)),
            ("shutdown", hosts.all.iter().any(|it| it.complete.is_some())),
            ("move", claim.is_some_and(|it| it.moving().is_some())),
            (
                "failover",
                claim.is_some_and(|it| it.failing_over().is_some()),
            ),
            ("backup", claim.is_some_and(|it| it.backup_run().is_some())),
            ("restored swarm", self.store.recovery().is_some()),
            ("doubt", self.store.is_in_doubt(VOLUME)),
        ];
        Vec::from_iter(
            all.into_iter()
                .filter_map(|(name, holds)| holds.then_some(name)),
        )
    }

    fn pass_time(&mut self) {
        if self.hosts.violation.is_some() {
            return;
        }
        self.hosts.now = self.hosts.now + STEP;
        self.hosts.circumstances = self.circumstances();
        self.hosts.numbers().for_each(|host| self.run_agent(host));
        self.hosts.work(&self.store);
        while let Some(call) = self.hosts.next_call() {
            self.answer_call(call);
        }
        if self.office.is_some() {
            self.step(Input::Tick);
            self.commit();
        }
        self.decide_standbys();
        self.hosts.check_writers(&self.store);
    }

    /// Returns whether the database has run for all these seconds.
    fn pass(&mut self, seconds: u32) -> bool {
        let mut has_run = true;
        for _ in 0..seconds * 1000 / STEP.subsec_millis() {
            self.pass_time();
            has_run &= self.runs();
        }
        has_run
    }
}
