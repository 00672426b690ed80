//! Moves of volumes: an operator who requests them, hosts that follow their orders late and report late, and the rules
//! about what is on their disks.

use super::events::{Event, Id};
use super::rng::Rng;
use super::world::World;
use model::assignment::AssignedTask;
use model::control::Write;
use model::moves::{News, Order, Pass, Phase, Progress, Report};
use model::{Claim, MoveId, NodeId, Proposal, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One in this many seeds has moves.
const SEEDS_PER_SEED_WITH_MOVES: u64 = 5;
/// The pause between two steps of the operator and of the hosts.
const TICK: Duration = Duration::from_millis(400);

pub(super) struct Moves {
    rng: Rng,
    /// The last orders that each host has received.
    orders: BTreeMap<Id, Vec<Order>>,
    /// Counts the writes to each host's volumes.
    writes: BTreeMap<(Id, String), u64>,
    /// The sealed copies by host, mark and volume, each with the writes that it contains.
    sealed: BTreeMap<(Id, String, String), u64>,
    /// The moves whose target hangs in the last pass.
    stuck: BTreeSet<MoveId>,
    /// The marks that switches have given to claims.
    switched: BTreeSet<TaskId>,
    /// The volumes and marks that switches have left behind.
    outdated: BTreeSet<(String, TaskId)>,
}

impl Moves {
    pub(super) fn new(seed: u64) -> Moves {
        Moves {
            rng: Rng::new(seed ^ 0x30e),
            orders: BTreeMap::new(),
            writes: BTreeMap::new(),
            sealed: BTreeMap::new(),
            stuck: BTreeSet::new(),
            switched: BTreeSet::new(),
            outdated: BTreeSet::new(),
        }
    }
}

fn volume_of(task: &AssignedTask) -> Option<String> {
    let mount = task
        .spec
        .container
        .mounts
        .first()
        .filter(|_| task.slot > 0)?;
    Some(
        mount
            .source
            .replace("{{.Task.Slot}}", &task.slot.to_string()),
    )
}

impl World {
    pub(super) fn plan_moves(&mut self, seed: u64) {
        if seed.is_multiple_of(SEEDS_PER_SEED_WITH_MOVES) {
            self.after(TICK, Event::MoveTick);
        }
    }

    pub(super) fn move_tick(&mut self) {
        self.after(TICK, Event::MoveTick);
        if !self.calm && self.moves.rng.chance(6) {
            self.request_move();
        }
        let leader = self.log.leader;
        let all =
            leader.map(|it| leader::moves::orders(&self.managers[it].store, &BTreeMap::new()));
        for host in 0..self.hosts.len() {
            let running = self.hosts[host]
                .containers
                .values()
                .filter(|it| it.is_running());
            for volume in running.filter_map(|it| volume_of(&it.task)) {
                *self.moves.writes.entry((host, volume)).or_default() += 1;
            }
            if self.hosts[host].daemon.is_none() {
                self.moves.orders.remove(&host);
                continue;
            }
            if leader.is_some_and(|it| self.net.reaches(host, it)) && self.moves.rng.chance(70) {
                let own = all.as_ref().and_then(|all| all.get(&self.hosts[host].node));
                self.moves
                    .orders
                    .insert(host, own.cloned().unwrap_or_default());
            }
            for order in self.moves.orders.get(&host).cloned().unwrap_or_default() {
                self.obey(host, order);
            }
        }
    }

    fn request_move(&mut self) {
        let view = &self.checker.reference;
        let claims: Vec<&Claim> = view.claims().map(AsRef::as_ref).collect();
        let nodes: Vec<NodeId> = view.nodes().map(|node| node.id.clone()).collect();
        if claims.is_empty() {
            return;
        }
        let rng = &mut self.moves.rng;
        let claim = *rng.pick(&claims);
        let write = match claim.moving() {
            Some(_) if rng.chance(50) => Write::CancelMove(claim.volume.clone()),
            _ => Write::MoveVolume {
                volume: claim.volume.clone(),
                target: rng.chance(50).then(|| rng.pick(&nodes).clone()),
                avoid: Vec::new(),
            },
        };
        self.send_new_request(write);
    }

    fn obey(&mut self, host: Id, order: Order) {
        let (id, volume, news) = match order {
            Order::Discard { id, volume } => {
                self.moves.sealed.remove(&(host, id.to_string(), volume));
                return;
            }
            Order::Retire { id, volume, .. } if self.moves.rng.chance(2) => {
                (id, volume, News::Gone)
            }
            Order::Receive {
                id,
                volume,
                source,
                pass,
                ..
            } => {
                let Some(news) = self.copy(host, &source.node, &id, &volume, pass) else {
                    return;
                };
                (id, volume, news)
            }
            _ => return,
        };
        let longest = if self.moves.rng.chance(15) {
            20_000
        } else {
            300
        };
        let delay = self.moves.rng.millis(1, longest);
        let (node, report) = (self.hosts[host].node.clone(), Report { id, volume, news });
        self.after(delay, Event::MoveReport(Box::new((node, report))));
    }

    /// One step of a pass. Unlike a real source, this one does not refuse a volume that a container uses.
    fn copy(
        &mut self,
        host: Id,
        source: &NodeId,
        id: &MoveId,
        volume: &str,
        pass: Pass,
    ) -> Option<News> {
        let source = self.hosts.iter().position(|it| it.node == *source)?;
        let serves = |order: &Order| matches!(order, Order::Send { id: of, pass: last, .. } if of == id && *last >= pass);
        let is_served = self.moves.orders.get(&source)?.iter().any(serves);
        let is_stuck = pass == Pass::Last && self.moves.stuck.contains(id);
        if !is_served || is_stuck || !self.net.reaches(host, source) {
            return None;
        }
        let progress = Progress {
            checked: self.moves.rng.next(),
            ..Progress::default()
        };
        match self.moves.rng.below(100) {
            0 => Some(News::Failed("the disk is full".into())),
            1 => {
                self.moves.stuck.insert(id.clone());
                None
            }
            2..60 => Some(News::Progress { pass, progress }),
            _ => {
                if pass == Pass::Last {
                    let writes = self.writes(source, volume);
                    let copy = (host, id.to_string(), volume.to_owned());
                    self.moves.sealed.entry(copy).or_insert(writes);
                }
                Some(News::Copied { pass, progress })
            }
        }
    }

    fn writes(&self, host: Id, volume: &str) -> u64 {
        let writes = self.moves.writes.get(&(host, volume.to_owned()));
        writes.copied().unwrap_or(0)
    }

    pub(super) fn move_report(&mut self, (node, report): (NodeId, Report)) {
        let Some(leader) = self.log.leader else {
            return;
        };
        if let Some(change) = leader::moves::report(&self.managers[leader].store, &node, report) {
            let at = self.clock_of(leader);
            let proposal = Proposal {
                request: None,
                at,
                changes: vec![change],
            };
            self.managers[leader].queue.push((None, proposal));
            self.submit(leader);
        }
    }

    /// Checks that a claim switches only to a copy with every write, while nothing runs with the old one.
    pub(super) fn check_move(&mut self, old: &Claim, new: &Claim) {
        let (Some(it), Some(is)) = (old.moving(), &new.moved) else {
            return;
        };
        self.summary.unmoved += u64::from(is.phase == Phase::Failed && old.is_paused());
        if old.node == new.node {
            return;
        }
        self.summary.moved += 1;
        let volume = &old.volume;
        let host = |node: &NodeId| self.hosts.iter().position(|host| host.node == *node);
        let (Some(source), Some(target)) = (host(&old.node), host(&new.node)) else {
            return;
        };
        let copy = self
            .moves
            .sealed
            .get(&(target, it.id.to_string(), volume.clone()))
            .copied();
        let mut containers = self.hosts[source].containers.values();
        let is_used =
            containers.any(|it| it.is_running() && volume_of(&it.task).as_ref() == Some(volume));
        let writes = self.writes(source, volume);
        if is_used || copy != Some(writes) {
            self.fail(|| {
                format!("volume {volume} moved with {copy:?} of {writes} writes; in use: {is_used}")
            });
        }
        self.moves.switched.insert(new.task.clone());
        self.moves
            .outdated
            .insert((volume.clone(), old.task.clone()));
    }

    /// Checks that a starting task has the current copy of its volume.
    pub(super) fn check_volume_at_start(&mut self, host: Id, id: &TaskId) {
        let task = self.hosts[host].containers[id].task.clone();
        if let Some(volume) = volume_of(&task) {
            *self.moves.writes.entry((host, volume)).or_default() += 1;
        }
        for claim in &task.claims {
            let (volume, mark) = (claim.volume.clone(), claim.task.clone());
            let has_copy =
                self.moves
                    .sealed
                    .contains_key(&(host, mark.to_string(), volume.clone()));
            let lacks = self.moves.switched.contains(&mark) && !has_copy;
            if lacks || self.moves.outdated.contains(&(volume, mark)) {
                self.fail(|| {
                    format!(
                        "host {host} starts {id} without the data of {}",
                        claim.volume
                    )
                });
            }
        }
    }

    pub(super) fn moves_have_ended(&self) -> Result<(), String> {
        let mut claims = self.checker.reference.claims();
        match claims.find(|claim| claim.moving().is_some()) {
            Some(claim) => Err(format!("a move has not ended: {claim:?}")),
            None => Ok(()),
        }
    }
}
