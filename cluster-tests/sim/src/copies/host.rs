//! A host: its disk, and a daemon that treats the volume as the real one does.

use super::standbys::StandbyCopy;
use super::{VOLUME, World};
use leader::recovery::{adopt, copies_of_tasks, stopped_tasks};
use leader::{Input, SessionId};
use model::assignment::{AssignmentChange, Assignments, Inventory};
use model::backup::RecoveryChange;
use model::copies::{Copies, VolumeCopy};
use model::moves::{News, Order, Pass, Progress, Report, retired_name};
use model::{
    Change, Claim, ClaimState, DesiredState, MoveId, NodeDescription, NodeId, StandbyId, TaskId,
    TaskState, TaskStatus, restore, standby,
};
use std::collections::BTreeMap;

pub(super) const DEAD_DISK: &str = "Input/output error";

/// A directory in `volumes`.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    /// Empty if it never had a claim.
    pub(super) mark: String,
    pub(super) follows: Vec<String>,
    pub(super) is_leaving: bool,
    /// When its files were last written. The swarm knows neither this nor the next fields.
    pub(super) written: u64,
    /// The operator has said that tasks may start without it.
    pub(super) is_given_up: bool,
    /// The last write of each task that has written to it, by the time of that task's start.
    pub(super) writes: BTreeMap<u64, u64>,
    /// When an import last replaced its files.
    pub(super) imported: u64,
}

impl Directory {
    /// Its files, in a new directory with this mark.
    pub(super) fn marked(self, mark: &str) -> Directory {
        Directory {
            mark: mark.into(),
            follows: Vec::new(),
            is_leaving: false,
            ..self
        }
    }
}

pub(super) struct Host {
    pub(super) node: NodeId,
    pub(super) description: NodeDescription,
    pub(super) is_up: bool,
    /// Whether it has reported its copies since it joined, and since the last restore.
    pub(super) is_heard: bool,
    pub(super) session: Option<SessionId>,
    pub(super) has: Inventory,
    pub(super) disk: BTreeMap<String, Directory>,
    /// The copies of moves that are not installed, by mark.
    pub(super) sealed: BTreeMap<String, Directory>,
    /// When its last task started.
    started: u64,
    pub(super) standbys: BTreeMap<StandbyId, StandbyCopy>,
    pub(super) orders: standby::Orders,
    /// The move whose rounds have failed.
    pub(super) plain_move: Option<MoveId>,
    pub(super) fails_snapshots: bool,
    /// Its daemon runs, but can neither read nor write its volumes and standby copies.
    pub(super) has_dead_disk: bool,
    /// Whether a standalone container mounts its volume that never had a claim.
    pub(super) holds_stray: bool,
}

impl Host {
    pub(super) fn new(number: usize) -> Host {
        Host {
            node: "".into(),
            description: NodeDescription {
                hostname: format!("host{number}"),
                features: model::feature::Release::CURRENT.features(),
                ..NodeDescription::default()
            },
            is_up: true,
            is_heard: false,
            session: None,
            has: Inventory::default(),
            disk: BTreeMap::new(),
            sealed: BTreeMap::new(),
            started: 0,
            standbys: BTreeMap::new(),
            orders: standby::Orders::default(),
            plain_move: None,
            fails_snapshots: false,
            has_dead_disk: false,
            holds_stray: false,
        }
    }

    pub(super) fn assign(&mut self, assignments: Assignments) {
        let tasks = &mut self.has.tasks;
        let before = match assignments.complete {
            true => std::mem::take(tasks),
            false => tasks.clone(),
        };
        for change in assignments.changes {
            match change {
                AssignmentChange::Put(task) => {
                    let new = TaskStatus::new(TaskState::Assigned, Default::default(), "");
                    let status = before.get(&task.id).map_or(new, |(_, it)| it.clone());
                    tasks.insert(task.id.clone(), (task, status));
                }
                AssignmentChange::SetDesired(id, desired) => {
                    tasks.get_mut(&id).expect("a known task").0.desired = desired;
                }
                AssignmentChange::Remove(id) => drop(tasks.remove(&id)),
                _ => {}
            }
        }
    }

    pub(super) fn is_running(&self) -> bool {
        let mut tasks = self.has.tasks.values();
        tasks.any(|(_, status)| status.state == TaskState::Running)
    }

    pub(super) fn all_files(&self) -> impl Iterator<Item = &Directory> {
        let standbys = self.standbys.values().map(|it| &it.files);
        (self.disk.values().chain(self.sealed.values())).chain(standbys)
    }

    /// Whether a copy that is not installed needs the volume's name.
    pub(super) fn is_arriving(&self) -> bool {
        !self.sealed.is_empty() || self.standbys.values().any(|it| it.reserved_for.is_some())
    }

    /// Why its volume cannot be retired, if so.
    pub(super) fn obstacle(&self) -> Option<String> {
        let own = self.disk.get(VOLUME)?;
        if own.mark.is_empty() && self.holds_stray {
            let number = self.description.hostname.trim_start_matches("host");
            return Some(format!("remove the container own{number}"));
        }
        self.is_running()
            .then(|| "a container uses the copy".into())
    }

    fn install(&mut self, mark: &str, follows: &[String]) {
        if !self.disk.contains_key(VOLUME) {
            let is_it = |it: &StandbyCopy| it.reserved_for == Some(mark.into());
            let promoted = self.standbys.extract_if(.., |_, it| is_it(it)).next();
            let promoted = promoted.map(|(_, it)| it.files.marked(mark));
            let sealed = promoted.or_else(|| self.sealed.remove(mark));
            self.disk.extend(sealed.map(|it| (VOLUME.into(), it)));
        }
        let own = self.disk.get_mut(VOLUME).filter(|it| it.mark == mark);
        if let Some(own) = own.filter(|it| it.follows.len() < follows.len()) {
            own.follows = follows.to_vec();
        }
    }

    /// Whether the claim's volume is here. It is created or marked as the claim's state allows.
    pub(super) fn check(&mut self, claim: &Claim) -> bool {
        if self.has_dead_disk {
            return false;
        }
        let mark = claim.task.as_str();
        self.install(mark, &claim.follows);
        if claim.state == ClaimState::New && !self.is_arriving() {
            self.disk.entry(VOLUME.into()).or_default();
        }
        let Some(own) = self.disk.get_mut(VOLUME) else {
            return false;
        };
        own.is_leaving &= claim.state != ClaimState::Adopted || !claim.follows.contains(&own.mark);
        if own.mark != mark && claim.state != ClaimState::Marked && !own.is_leaving {
            (own.mark, own.follows) = (mark.into(), claim.follows.clone());
        }
        own.mark == mark
    }

    /// Returns whether the volume had this mark.
    fn retire(&mut self, mark: &str, name: String) -> bool {
        let has_it = self.disk.get(VOLUME).is_some_and(|it| it.mark == mark);
        let own = has_it.then(|| self.disk.remove(VOLUME)).flatten();
        self.disk.extend(own.map(|it| (name, it)));
        has_it
    }

    fn copies(&self) -> Copies {
        let copy = |(name, it): (&String, &Directory)| VolumeCopy {
            name: name.clone(),
            volume: VOLUME.into(),
            mark: it.mark.clone(),
            follows: it.follows.clone(),
            ..VolumeCopy::default()
        };
        let standbys = self.standbys.iter().filter_map(|(id, it)| it.as_copy(id));
        Copies {
            is_reported: true,
            named: None,
            list: (self.disk.iter().map(copy))
                .filter(|it| it.is_retired() || !it.mark.is_empty())
                .chain(standbys)
                .collect(),
        }
    }
}

impl World {
    /// One step of a host's daemon. Its parts are independent, so each may be late.
    pub(super) fn work(&mut self, host: usize) {
        let node = self.hosts[host].node.clone();
        if !self.hosts[host].is_up || self.store.node(&node).is_none() {
            return;
        }
        let Some(session) = self.hosts[host].session else {
            return self.connect(host);
        };
        let sequence = self.tick();
        let updates = self.run_tasks(host);
        self.step(Input::Report {
            node: node.clone(),
            session,
            sequence,
            updates,
        });
        self.commit();
        if self.rng.chance(60) {
            let mut orders = leader::moves::orders(&self.store, &BTreeMap::new());
            for order in orders.remove(&node).unwrap_or_default() {
                self.obey(host, order);
            }
        }
        if !self.labels.is_empty() && self.rng.chance(50) {
            self.keep_standbys(host);
            self.back_up(host);
        }
        if self.rng.chance(50) && !self.hosts[host].has_dead_disk {
            self.hosts[host].is_heard = true;
            let copies = self.hosts[host].copies();
            if let Some(change) = leader::copies::report(&self.store, &node, &copies) {
                self.note("reported", host);
                self.write(vec![change]);
            }
        }
    }

    fn connect(&mut self, host: usize) {
        let (node, has) = (self.hosts[host].node.clone(), self.hosts[host].has.clone());
        if (self.store.recovery()).is_some_and(|it| it.unheard.contains(&node)) {
            self.write(stopped_tasks(&self.store, &node, &has, self.now));
            for task in has.tasks.values() {
                self.write(adopt(&self.store, &node, task, self.now).unwrap_or_default());
            }
            let copies = copies_of_tasks(&self.store, &node, &has, false).into_iter();
            let heard = Change::Recovery(RecoveryChange::Heard(node.clone()));
            self.write(copies.chain([heard]).collect());
        }
        let session = SessionId(self.tick());
        self.hosts[host].session = Some(session);
        self.step(Input::SessionOpened {
            node,
            session,
            description: self.hosts[host].description.clone(),
            addr: format!("10.0.0.{host}"),
            absence_limit: None,
            presence_port: None,
            held: None,
        });
        self.commit();
    }

    /// Returns the statuses that the leader lacks.
    fn run_tasks(&mut self, host: usize) -> Vec<(TaskId, TaskStatus)> {
        let mut tasks = std::mem::take(&mut self.hosts[host].has.tasks);
        for (task, status) in tasks.values_mut() {
            let own = &mut self.hosts[host];
            let mut state = status.state;
            if task.desired >= DesiredState::Shutdown && !state.is_terminal() {
                state = TaskState::Shutdown;
            }
            if own.has_dead_disk && (TaskState::Ready..=TaskState::Running).contains(&state) {
                state = TaskState::Failed;
            }
            if state == TaskState::Assigned {
                state = match task.claims.iter().all(|claim| own.check(claim)) {
                    true => TaskState::Ready,
                    false => TaskState::Rejected,
                };
            }
            if state == TaskState::Ready && task.desired == DesiredState::Running {
                state = match own.disk.get(VOLUME).is_some_and(|it| !it.is_leaving) {
                    true => self.start(host),
                    false => TaskState::Failed,
                };
            }
            if state == TaskState::Running {
                let now = self.tick();
                let own = &mut self.hosts[host];
                own.disk.entry(VOLUME.into()).and_modify(|it| {
                    it.written = now;
                    it.writes.insert(own.started, now);
                });
            }
            if state != status.state {
                *status = TaskStatus::new(state, self.now, state.name());
                status.error = match (state, task.claims.first()) {
                    _ if self.hosts[host].has_dead_disk && state != TaskState::Shutdown => {
                        DEAD_DISK.into()
                    }
                    (TaskState::Rejected, Some(claim)) if claim.state == ClaimState::New => {
                        restore::arriving(VOLUME, "incoming")
                    }
                    (TaskState::Rejected, Some(claim)) => restore::unusable(claim, "is missing"),
                    (TaskState::Failed, Some(claim)) => restore::outdated(claim),
                    _ => String::new(),
                };
            }
        }
        let is_news = |id: &TaskId, status: &TaskStatus| {
            (self.store.task(id)).is_some_and(|it| it.status.state < status.state)
        };
        let news = tasks.iter().filter(|(id, (_, status))| is_news(id, status));
        let news = Vec::from_iter(news.map(|(id, (_, status))| (id.clone(), status.clone())));
        self.hosts[host].has.tasks = tasks;
        news
    }

    /// Checks the rule for a task that starts.
    fn start(&mut self, host: usize) -> TaskState {
        let own = self.hosts[host].disk[VOLUME].clone();
        self.note("started", (host, &own.mark, own.written));
        self.hosts[host].started = self.tick();
        let is_newer = |copy: &Directory| copy.written > own.written && !copy.is_given_up;
        let known = self.hosts.iter().position(|other| {
            let is_known = other.is_heard && self.store.node(&other.node).is_some();
            let standbys = other.standbys.values().map(|it| &it.files);
            is_known && other.disk.values().chain(standbys).any(is_newer)
        });
        if let Some(other) = known {
            self.fail(&format!(
                "host {host} starts a task, and host {other} has later writes"
            ));
        }
        (self.hosts[host].disk.entry(VOLUME.into())).and_modify(|it| it.is_given_up = false);
        TaskState::Running
    }

    fn obey(&mut self, host: usize, order: Order) {
        let own = &mut self.hosts[host];
        let (id, news) = match order {
            Order::Own { .. } | Order::Discard { .. } | Order::Retire { .. }
                if own.has_dead_disk =>
            {
                return;
            }
            Order::Own { mark, follows, .. } => {
                own.install(&mark, &follows);
                let kept = own.disk.get_mut(VOLUME).filter(|it| it.mark == mark);
                return kept.into_iter().for_each(|it| it.is_leaving = false);
            }
            Order::Discard { id, .. } => {
                let copy = own.sealed.remove(id.as_str());
                return self.lose("discarded", copy);
            }
            Order::Retire { mark, name, .. } => {
                if own.retire(&mark, name) {
                    self.note("moved", (host, mark));
                }
                return;
            }
            Order::Send {
                id, claim, pass, ..
            } => {
                if own.check(&claim) {
                    let is_last = pass == Pass::Last;
                    own.disk
                        .entry(VOLUME.into())
                        .and_modify(|it| it.is_leaving |= is_last);
                    return;
                }
                (id, Some(News::Failed("the volume is missing".into())))
            }
            Order::Receive {
                id, source, pass, ..
            } => {
                let news = self.receive(host, id.as_str(), &source.node, pass);
                (id, news)
            }
        };
        self.tell(host, id, news);
    }

    pub(super) fn tell(&mut self, host: usize, id: MoveId, news: Option<News>) {
        let Some(news) = news else { return };
        let (node, volume) = (&self.hosts[host].node, VOLUME.into());
        let change = leader::moves::report(&self.store, node, Report { id, volume, news });
        self.write(Vec::from_iter(change));
    }

    /// Retires the host's volume, because the claimed one comes here.
    pub(super) fn vacate(&mut self, host: usize) -> Result<(), String> {
        if self.hosts[host].has_dead_disk {
            return Err(DEAD_DISK.into());
        }
        if let Some(why) = self.hosts[host].obstacle() {
            return Err(why);
        }
        if let Some(mark) = self.hosts[host].disk.get(VOLUME).map(|it| it.mark.clone()) {
            let (kind, id) = match mark.is_empty() {
                true => ("retired a stray", self.tick().to_string()),
                false => ("retired for a move", mark.clone()),
            };
            self.hosts[host].retire(&mark, retired_name(VOLUME, &id));
            self.note(kind, (host, mark));
        }
        Ok(())
    }

    pub(super) fn receive(
        &mut self,
        host: usize,
        id: &str,
        source: &NodeId,
        pass: Pass,
    ) -> Option<News> {
        if let Err(why) = self.vacate(host) {
            return Some(News::Failed(why));
        }
        let source = &self.hosts[self.host_of(source)?];
        if source.has_dead_disk {
            return Some(News::Failed(DEAD_DISK.into()));
        }
        let sent = source.disk.get(VOLUME).filter(|_| source.is_up)?;
        if pass == Pass::Last {
            let copy = sent.is_leaving.then(|| sent.clone())?.marked(id);
            self.hosts[host].sealed.insert(id.into(), copy);
        }
        let progress = Progress::default();
        Some(News::Copied { pass, progress })
    }
}
