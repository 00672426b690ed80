//! The commands of an operator.

use super::World;
use crate::volumes::VOLUME;
use crate::volumes::disk::{DEAD_DISK, Directory, Lease};
use crate::volumes::network::Message;
use model::backup::Recovery;
use model::control::Write;
use model::volume::backup::{BACKUP_LABEL, SNAPSHOT_LABEL, VolumeBackupChange};
use model::volume::copies::{VolumeCopy, chain_after};
use model::volume::moves::retired_name;
use model::volume::restore::Import;
use model::volume::standby::STANDBY_LABEL;
use model::{
    Availability, Change, Claim, Intent, Mark, Meta, Mode, Node, NodeId, NodeState, Role,
    ServiceSpec,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// How long a restored swarm waits for its nodes.
const NODE_WAIT: Duration = Duration::from_secs(8);

/// What becomes of the files that others replace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replacement {
    /// They are deleted, if they are the claimed ones.
    Import { force: bool },
    /// They are retired, as by `volume use`.
    Reinstate,
}

impl World {
    pub(super) fn operate(&mut self) {
        if self.office.is_none() {
            return self.elect();
        }
        let host = self.rng.below(self.agents.len());
        let (node, volume) = (self.hosts[host].node.clone(), VOLUME.to_owned());
        match self.rng.below(100) {
            0..18 => self.deploy(1),
            18..20 => drop(self.request(Write::VolumeBackups(VolumeBackupChange::Request(volume)))),
            20..21 => drop(self.request(Write::VolumeBackups(VolumeBackupChange::Cancel(volume)))),
            21..22 => drop(self.request(Write::CancelMove(volume))),
            22..28 => self.deploy(0),
            28..30 => {
                if let Some(id) = self.store.service_by_name("db").map(|it| it.id.clone()) {
                    self.request(Write::RemoveService(id));
                }
            }
            30..42 => drop(self.move_to(host)),
            42..47 => {
                if self.request(Write::GiveUpClaim(volume)) {
                    self.hosts.overrule();
                    self.hosts.give_up_all("given up", host);
                }
            }
            47..54 => {
                let files = self.hosts.stored.clone();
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
                    self.hosts.note("removed a node", host);
                }
            }
            90..93 => {
                self.hosts
                    .note("saved", self.store.claim(VOLUME).map(|it| it.mark.clone()));
                self.backup = self.store.snapshot();
            }
            93..97 => self.restore(),
            _ => self.elect(),
        }
    }

    /// Deploys with random labels.
    pub(super) fn relabel(&mut self) {
        self.labels.clear();
        match self.rng.below(100) {
            0..10 => {}
            10..20 => self.label(BACKUP_LABEL, "every=1m,check=1m"),
            20..30 => {
                self.label(BACKUP_LABEL, "every=1m");
                self.label(SNAPSHOT_LABEL, "mode=stop");
            }
            30..50 => self.ask_for_standbys(None, "manual"),
            _ => self.ask_for_standbys(None, "auto"),
        }
        self.deploy(1);
    }

    /// Chooses the labels of the next deploy. The default of `copies` is any number that the other hosts can have.
    pub(super) fn ask_for_standbys(&mut self, copies: Option<usize>, failover: &str) {
        let copies = copies.unwrap_or_else(|| 1 + self.rng.below(self.agents.len() - 1));
        let policy = format!("copies={copies},every=3s,max-loss=30s,failover={failover}");
        self.labels.clear();
        self.label(BACKUP_LABEL, "every=1m");
        self.label(STANDBY_LABEL, &policy);
    }

    fn label(&mut self, key: &str, value: &str) {
        self.labels.insert(key.into(), value.into());
    }

    /// Creates or updates the service, which replaces its task and ends a freeze.
    pub(super) fn deploy(&mut self, replicas: u64) {
        let mut spec = ServiceSpec {
            name: "db".into(),
            labels: self.labels.clone().into(),
            ..ServiceSpec::default()
        };
        crate::volumes::workload::add_volumes(&mut spec);
        spec.mode = Mode::Replicated {
            replicas: Some(replicas),
        };
        let task = Arc::make_mut(&mut spec.task);
        (task.container.image, task.force_update) = ("db:1".into(), self.hosts.tick());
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

    pub(super) fn move_to(&mut self, host: usize) -> Result<(), String> {
        self.ask(Write::MoveVolume {
            volume: VOLUME.into(),
            receiver: Some(self.hosts[host].node.clone()),
            avoid: Vec::new(),
        })
    }

    fn claim(&mut self, host: usize, mark: Mark) -> Result<(), String> {
        let old = self.store.claim(VOLUME).cloned();
        self.ask(Write::ClaimVolume {
            volume: VOLUME.into(),
            node: self.hosts[host].node.clone(),
            mark: mark.clone(),
            replace: true,
        })?;
        self.hosts.overrule();
        if old.is_some_and(|it| it.mark != mark && it.failing_over().is_some()) {
            self.hosts.note("ended a failover", host);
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
        self.put_files(host, files, Replacement::Import { force })
    }

    /// Makes the files the volume on the host.
    pub(super) fn put_files(
        &mut self,
        host: usize,
        files: Directory,
        how: Replacement,
    ) -> Result<(), String> {
        let (own, claim) = (&self.hosts[host], self.store.claim(VOLUME).cloned());
        let node = self
            .store
            .node(&own.node)
            .filter(|_| self.agents[host].session.is_some());
        let node = node.ok_or("the node is not connected")?;
        if own.disk.is_dead {
            return Err(DEAD_DISK.into());
        }
        let replaces_claim = claim.as_ref().map_or(Ok(true), |claim| {
            let Replacement::Import { force } = how else {
                return claim.objection(Intent::Choose).map_or(Ok(true), Err);
            };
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
        for ((_, id), files) in std::mem::take(&mut self.hosts[host].disk.sealed) {
            self.hosts.note("retired a sealed copy", host);
            let name = retired_name(VOLUME, &id);
            self.hosts[host].disk.volumes.insert(name, files.marked(""));
        }
        if arrives || (how == Replacement::Reinstate && !self.hosts[host].disk.is_arriving(VOLUME))
        {
            self.hosts.vacate(host, VOLUME)?;
        }
        let own = &self.hosts[host];
        if !own.users.is_empty() {
            return Err("the volume is in use: stop its service first".into());
        }
        if own.disk.is_arriving(VOLUME)
            || own.disk.volumes.get(VOLUME).is_some_and(|it| it.is_leaving)
        {
            return Err("the volume is being moved".into());
        }
        let kept = claim.as_ref().filter(|_| !replaces_claim);
        let mark = kept.map_or_else(|| Mark::generate(&mut self.ids), |it| it.mark.clone());
        let claimed = claim.as_deref().map(VolumeCopy::of);
        let known = self.store.copies_of(VOLUME).into_iter().map(|(_, it)| it);
        let follows = chain_after(mark.as_str(), claimed.iter().chain(known));
        let lease = own
            .disk
            .volumes
            .get(VOLUME)
            .map_or(Lease::Unlimited, |it| it.lease);
        let now = self.hosts.tick();
        let imported = Directory {
            lease,
            follows,
            written: now,
            imported: now,
            is_given_up: true,
            ..files.marked(mark.as_str())
        };
        let replaced = self.hosts[host]
            .disk
            .volumes
            .insert(VOLUME.into(), imported);
        match arrives {
            true => self.hosts.check_loss("import", replaced),
            false => self.hosts.remove_on_purpose(replaced),
        }
        if replaces_claim {
            self.claim(host, mark)?;
        }
        self.hosts
            .give_up_all(if arrives { "taken over" } else { "imported" }, host);
        (self.hosts[host].disk.volumes.entry(VOLUME.into()))
            .and_modify(|it| it.is_given_up = false);
        Ok(())
    }

    /// `volume claim`.
    pub(super) fn choose(&mut self, host: usize) -> Result<(), String> {
        let node = &self.hosts[host].node;
        let copies = self.store.copies_of(VOLUME);
        let own = (copies.iter()).find(|(at, it)| at.id == *node && !it.is_retired());
        let (_, copy) = own.ok_or("no copy is known there")?;
        let kept = self.store.claim(VOLUME);
        let kept = kept.filter(|it| it.node == *node && it.mark.as_str() == copy.mark);
        let mark = kept.map_or_else(|| Mark::generate(&mut self.ids), |it| it.mark.clone());
        let is_behind =
            (copies.iter()).any(|(_, it)| it.follows.iter().any(|old| old == mark.as_str()));
        let is_asked = kept.is_some() && !self.store.is_in_doubt(VOLUME);
        let renewed = (is_behind || is_asked).then(|| Mark::generate(&mut self.ids));
        if renewed.is_none_or(|it| self.claim(host, it).is_err()) {
            self.claim(host, mark)?;
        }
        self.hosts.give_up_all("chosen", host);
        Ok(())
    }

    /// `volume rm --force` of one of the host's copies.
    fn remove(&mut self, host: usize) {
        let own = &self.hosts[host];
        let names = Vec::from_iter(own.disk.volumes.keys().cloned());
        if names.is_empty()
            || self.agents[host].session.is_none()
            || !own.users.is_empty()
            || own.disk.is_dead
        {
            return;
        }
        let (volume, node) = (self.rng.pick(&names).clone(), own.node.clone());
        let claim = self.store.claim(&volume).cloned();
        if claim.as_ref().is_some_and(|it| it.node == node) {
            let (volume, force) = (volume.clone(), true);
            if !self.request(Write::GiveUpUnused {
                volume,
                node,
                force,
            }) {
                return;
            }
            self.hosts.overrule();
            self.hosts.give_up_all("removed", host);
        }
        let files = self.hosts[host].disk.volumes.remove(&volume);
        let written = files.as_ref().map(|it| it.written);
        self.hosts.remove_on_purpose(files);
        self.hosts.note("deleted", (host, &volume));
        // Whoever removes a copy by name gives up the writes in it.
        if let Some(written) = written {
            self.hosts.give_up_until(written);
        }
    }

    pub(super) fn set_availability(&mut self, host: usize, to: Availability) -> Result<(), String> {
        let node = self.store.node(&self.hosts[host].node);
        let node = node.ok_or("no such node")?;
        let (id, version, mut spec) = (node.id.clone(), node.meta.version, node.spec.clone());
        spec.availability = to;
        self.hosts.note("availability", (host, to));
        self.ask(Write::UpdateNode { id, version, spec })
    }

    /// A failover without a node, for which the API chooses the youngest copy that it has heard of.
    pub(super) fn fail_over(&mut self, host: Option<usize>, force: bool) -> Result<(), String> {
        let heard = self.standbys();
        let copies = heard.iter().flat_map(|it| &it.copies);
        let copies =
            copies.filter(|it| host.is_none() || host == self.hosts.host_of(&it.member.node));
        let copies = copies.filter(|it| it.is_reachable && it.age.is_some());
        let youngest = copies.min_by_key(|it| it.age).ok_or("it has no standby")?;
        let is_impaired = youngest.is_overdue || heard.iter().any(|it| !it.obstacle.is_empty());
        self.ask(Write::FailOver {
            volume: VOLUME.into(),
            to: youngest.member.node.clone(),
            is_impaired,
            force,
        })?;
        let begun = self.store.claim(VOLUME).and_then(|it| it.failing_over());
        (self.hosts.history.requested).extend(begun.map(|it| it.id.clone()));
        Ok(())
    }

    /// The host joins as a new node. It keeps its volumes, and loses its tasks.
    pub(super) fn join(&mut self, host: usize) {
        self.hosts.note("joined", host);
        self.hosts.leave(host);
        let (own, agent) = (&mut self.hosts[host], &mut self.agents[host]);
        own.node = NodeId::generate(&mut self.ids);
        (agent.session, agent.has) = Default::default();
        let node = Node {
            id: own.node.clone(),
            meta: Meta::default(),
            spec: Default::default(),
            role: Role::Worker,
            description: Some(agent.description.clone()),
            status: Default::default(),
            certificate: None,
            manager: None,
            copies: Default::default(),
        };
        self.write(vec![Change::CreateNode(Box::new(node))]);
    }

    /// The managers are lost, and the last backup is restored as `swarm restore` does it.
    pub(super) fn restore(&mut self) {
        self.hosts.note("restored", ());
        self.lose_quorum();
        self.hosts.overrule();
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
            wait_until: self.hosts.now + NODE_WAIT,
            frozen: earlier.frozen,
        });
        self.store = Store::restore(state);
        self.hosts.all.iter_mut().for_each(|it| it.is_heard = false);
        // The connections to the former managers have ended.
        let packets = &mut self.hosts.network.packets;
        packets.retain(|it| !matches!(it.message, Message::Report(..) | Message::Orders(..)));
        // A copy was used after its successor was made, which was unknown or not chosen. The chain then decides, not the truth.
        let copies = || {
            self.hosts
                .all
                .iter()
                .flat_map(|it| it.disk.volumes.values())
        };
        let is_behind = |old: &Directory| {
            copies().any(|new| new.follows.contains(&old.mark) && new.written < old.written)
        };
        if copies().any(|old| !old.is_given_up && is_behind(old)) {
            self.hosts.give_up_all("forked", 0);
        }
        self.elect();
    }
}
