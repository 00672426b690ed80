//! What happens to the swarm: the commands of an operator, and faults.

use super::host::{DEAD_DISK, Directory};
use super::{HOSTS, VOLUME, World};
use leader::Input;
use model::backup::Recovery;
use model::control::Write;
use model::copies::{VolumeCopy, chain_after};
use model::moves::retired_name;
use model::restore::Import;
use model::{
    Change, Claim, Meta, Mode, Node, NodeId, NodeState, Role, ServiceSpec, TaskId, TaskState,
    TaskStatus,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// How long a restored swarm waits for its nodes.
const NODE_WAIT: Duration = Duration::from_secs(8);

impl World {
    pub(super) fn operate(&mut self) {
        let host = self.rng.below(HOSTS);
        let (node, volume) = (self.hosts[host].node.clone(), VOLUME.to_owned());
        match self.rng.below(100) {
            0..22 => self.deploy(1),
            22..28 => self.deploy(0),
            28..30 => {
                if let Some(id) = self.store.service_by_name("db").map(|it| it.id.clone()) {
                    self.request(Write::RemoveService(id));
                }
            }
            30..42 => {
                let (target, avoid) = (Some(node), Vec::new());
                self.request(Write::MoveVolume {
                    volume,
                    target,
                    avoid,
                });
            }
            42..47 => {
                if self.request(Write::ReleaseClaim(volume)) {
                    self.give_up_all("released", host);
                }
            }
            47..54 => {
                let files = self.stored.clone().unwrap_or_default();
                drop(self.import(host, files, true));
            }
            54..59 => drop(self.choose(host)),
            59..63 => self.remove(host),
            63..70 => self.lose_power(host),
            70..88 => {
                self.hosts[host].is_up = true;
                if self.store.node(&node).is_none() {
                    self.join(host);
                }
            }
            88..90 => {
                let (id, force) = (node, true);
                if !self.hosts[host].is_up && self.request(Write::RemoveNode { id, force }) {
                    self.note("removed a node", host);
                }
            }
            90..93 => {
                self.note("saved", self.store.claim(VOLUME).map(|it| it.task.clone()));
                self.backup = self.store.snapshot();
            }
            93..97 => self.restore(),
            _ => {
                self.step(Input::LostLeadership);
                self.take_office();
            }
        }
    }

    /// Creates or updates the service, which replaces its task and ends a freeze.
    pub(super) fn deploy(&mut self, replicas: u64) {
        let mut spec = ServiceSpec {
            name: "db".into(),
            labels: self.labels.clone(),
            ..ServiceSpec::default()
        };
        crate::volumes::add_volumes(&mut spec);
        spec.mode = Mode::Replicated {
            replicas: Some(replicas),
        };
        let task = Arc::make_mut(&mut spec.task);
        (task.container.image, task.force_update) = ("db:1".into(), self.tick());
        let spec = Arc::new(spec);
        let write = match self.store.service_by_name("db") {
            None => Write::CreateService(spec),
            Some(service) => Write::UpdateService {
                id: service.id.clone(),
                version: service.meta.version,
                spec,
            },
        };
        self.request(write);
    }

    pub(super) fn give_up_all(&mut self, kind: &'static str, host: usize) {
        self.note(kind, host);
        let disks = self.hosts.iter_mut().flat_map(|it| {
            let standbys = it.standbys.values_mut().map(|it| &mut it.files);
            it.disk.values_mut().chain(standbys)
        });
        disks.for_each(|copy| copy.is_given_up = true);
    }

    fn claim(&mut self, host: usize, mark: TaskId) -> Result<(), String> {
        let old = self.store.claim(VOLUME).cloned();
        self.ask(Write::ClaimVolume {
            volume: VOLUME.into(),
            node: self.hosts[host].node.clone(),
            mark: mark.clone(),
            replace: true,
        })?;
        if old.is_some_and(|it| it.task != mark && it.failing_over().is_some()) {
            self.note("ended a failover", host);
        }
        Ok(())
    }

    /// `volume import --node` or `volume backup restore --node`, with the conditions of the API and the engine.
    pub(super) fn import(
        &mut self,
        host: usize,
        files: Directory,
        force: bool,
    ) -> Result<(), String> {
        let (own, claim) = (&self.hosts[host], self.store.claim(VOLUME).cloned());
        let node = self.store.node(&own.node).filter(|_| own.session.is_some());
        let node = node.ok_or("the node is not connected")?;
        if own.has_dead_disk {
            return Err(DEAD_DISK.into());
        }
        let replaces_claim = claim.as_ref().map_or(Ok(true), |claim| {
            let holder = self.store.node(&claim.node);
            let import = Import {
                claim,
                node,
                force,
                is_lost: holder.is_none_or(|it| it.status.state == NodeState::Down),
                is_in_doubt: self.store.is_in_doubt(VOLUME),
                awaits_nodes: (self.store.recovery()).is_some_and(|it| !it.awaited.is_empty()),
            };
            import.replaces_claim()
        })?;
        let arrives = claim.as_ref().is_some_and(|it| it.node != own.node);
        for (id, files) in std::mem::take(&mut self.hosts[host].sealed) {
            self.note("retired a sealed copy", host);
            let name = retired_name(VOLUME, &id);
            self.hosts[host].disk.insert(name, files.marked(""));
        }
        if arrives {
            self.vacate(host)?;
        }
        let own = &self.hosts[host];
        if own.is_running() {
            return Err("the volume is in use: stop its service first".into());
        }
        if own.is_arriving() || own.disk.get(VOLUME).is_some_and(|it| it.is_leaving) {
            return Err("the volume is being moved".into());
        }
        let kept = claim.as_ref().filter(|_| !replaces_claim);
        let mark = kept.map_or_else(|| TaskId::generate(&mut self.ids), |it| it.task.clone());
        let claimed = claim.as_deref().map(VolumeCopy::of);
        let known = self.store.copies_of(VOLUME).into_iter().map(|(_, it)| it);
        let follows = chain_after(mark.as_str(), claimed.iter().chain(known));
        let now = self.tick();
        let imported = Directory {
            follows,
            written: now,
            imported: now,
            is_given_up: true,
            ..files.marked(mark.as_str())
        };
        let replaced = self.hosts[host].disk.insert(VOLUME.into(), imported);
        match arrives {
            true => self.lose("import", replaced),
            false => self.remove_on_purpose(replaced),
        }
        if replaces_claim {
            self.claim(host, mark)?;
        }
        self.give_up_all(if arrives { "taken over" } else { "imported" }, host);
        (self.hosts[host].disk.entry(VOLUME.into())).and_modify(|it| it.is_given_up = false);
        Ok(())
    }

    /// `volume claim`.
    pub(super) fn choose(&mut self, host: usize) -> Result<(), String> {
        let node = &self.hosts[host].node;
        let copies = self.store.copies_of(VOLUME);
        let own = (copies.iter()).find(|(at, it)| at.id == *node && !it.is_retired());
        let (_, copy) = own.ok_or("no copy is known there")?;
        let kept = self.store.claim(VOLUME);
        let kept = kept.filter(|it| it.node == *node && it.task.as_str() == copy.mark);
        let mark = kept.map_or_else(|| TaskId::generate(&mut self.ids), |it| it.task.clone());
        let is_behind =
            (copies.iter()).any(|(_, it)| it.follows.iter().any(|old| old == mark.as_str()));
        let is_asked = kept.is_some() && !self.store.is_in_doubt(VOLUME);
        let renewed = (is_behind || is_asked).then(|| TaskId::generate(&mut self.ids));
        if renewed.is_none_or(|it| self.claim(host, it).is_err()) {
            self.claim(host, mark)?;
        }
        self.give_up_all("chosen", host);
        Ok(())
    }

    /// `volume rm --force` of one of the host's copies.
    fn remove(&mut self, host: usize) {
        let own = &self.hosts[host];
        let names = Vec::from_iter(own.disk.keys().cloned());
        if names.is_empty() || own.session.is_none() || own.is_running() || own.has_dead_disk {
            return;
        }
        let (volume, node) = (self.rng.pick(&names).clone(), own.node.clone());
        let claim = self.store.claim(&volume).cloned();
        if claim.as_ref().is_some_and(|it| it.node == node) {
            let (volume, force) = (volume.clone(), true);
            if !self.request(Write::ReleaseUnused {
                volume,
                node,
                force,
            }) {
                return;
            }
            self.give_up_all("removed", host);
        }
        let files = self.hosts[host].disk.remove(&volume);
        let written = files.as_ref().map(|it| it.written);
        self.remove_on_purpose(files);
        self.note("deleted", (host, &volume));
        // Whoever removes a copy by name gives up the writes in it.
        for copy in self.hosts.iter_mut().flat_map(|it| it.disk.values_mut()) {
            copy.is_given_up |= Some(copy.written) <= written;
        }
    }

    pub(super) fn lose_power(&mut self, host: usize) {
        self.note("lost power", host);
        let own = &mut self.hosts[host];
        (own.is_up, own.session) = (false, None);
        let statuses = own.has.tasks.values_mut().map(|(_, status)| status);
        for status in statuses.filter(|it| it.state == TaskState::Running) {
            *status = TaskStatus::new(TaskState::Failed, self.now, "the host was restarted");
        }
    }

    /// The host joins as a new node. It keeps its volumes, and loses its tasks.
    pub(super) fn join(&mut self, host: usize) {
        self.note("joined", host);
        for id in Vec::from_iter(self.hosts[host].standbys.keys().cloned()) {
            self.retire_standby(host, &id);
        }
        let own = &mut self.hosts[host];
        own.node = NodeId::generate(&mut self.ids);
        (own.session, own.is_heard, own.has, own.orders) = Default::default();
        let node = Node {
            id: own.node.clone(),
            meta: Meta::default(),
            spec: Default::default(),
            role: Role::Worker,
            description: Some(own.description.clone()),
            status: Default::default(),
            certificate: None,
            manager: None,
            copies: Default::default(),
        };
        self.write(vec![Change::CreateNode(Box::new(node))]);
    }

    /// The managers are lost, and the last backup is restored as `swarm restore` does it.
    fn restore(&mut self) {
        self.note("restored", ());
        self.step(Input::LostLeadership);
        let mut state = self.backup.clone();
        state.index = self.store.index() + (1 << 32);
        state.tasks.retain(|task| task.placed_on().is_some());
        let claims = state.claims.iter_mut();
        claims.map(Arc::make_mut).for_each(Claim::restore);
        for node in state.nodes.iter_mut().map(Arc::make_mut) {
            node.copies.is_reported = false;
        }
        let nodes = BTreeSet::from_iter(state.nodes.iter().map(|it| it.id.clone()));
        let cluster = Arc::make_mut(state.cluster.as_mut().expect("a cluster"));
        let earlier = cluster.backups.recovery.take().unwrap_or_default();
        cluster.backups.recovery = Some(Recovery {
            epoch: state.index,
            unheard: nodes.clone(),
            awaited: nodes,
            wait_until: self.now + NODE_WAIT,
            frozen: earlier.frozen,
        });
        self.store = Store::restore(state);
        for host in &mut self.hosts {
            (host.session, host.is_heard) = (None, false);
        }
        // A copy was used after its successor was made, which was unknown or not chosen. The chain then decides, not the truth.
        let copies = || self.hosts.iter().flat_map(|it| it.disk.values());
        let is_behind = |old: &Directory| {
            copies().any(|new| new.follows.contains(&old.mark) && new.written < old.written)
        };
        if copies().any(|old| !old.is_given_up && is_behind(old)) {
            self.give_up_all("forked", 0);
        }
        self.take_office();
    }
}
