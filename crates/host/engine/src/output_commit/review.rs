//! Decides for each gate whether its writers may get early answers.
//!
//! They may only while all volumes of its members have servers that have joined it, and no other container can see those volumes
//! or the members. A server that ends with an unconfirmed mark ends the gate. Its members know of writes that may be lost, so they
//! are killed.

use super::{Gates, exits, file_name};
use crate::container::Container;
use crate::engine::Engine;
use crate::record::Phase;
use crate::volumes::Joined;
use isolation::lock;
use model::volume::standby::Serve;
use notation::exits::Exit;
use sandbox::gate::{MAX_VOLUMES, Marks};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use volume_fs::volume_key;

#[derive(Default)]
pub(super) struct State {
    /// The volumes for which the leader allows early answers.
    pub(super) permitted: BTreeSet<String>,
    pub(super) is_stopping: bool,
    /// The containers that count as running, although they are only starting.
    admitted: BTreeSet<String>,
}

/// For each volume behind a gate, why its writers wait, if they do.
type Reasons = BTreeMap<String, Option<String>>;

impl Gates {
    fn provide(&self, name: &str) -> io::Result<Arc<Marks>> {
        if let Some(known) = lock(&self.open).get(name) {
            return Ok(Arc::clone(known));
        }
        disk::create_private_dir(&self.directory)?;
        let marks = Arc::new(Marks::create(&self.directory.join(name))?);
        lock(&self.open).insert(name.into(), Arc::clone(&marks));
        Ok(marks)
    }
}

/// All of these block.
impl Engine {
    /// Reviews the gates with the leader's latest orders.
    pub(crate) fn review_gates(&self, orders: &[Serve]) {
        let (gates, mut state) = (&self.0.gates, lock(&self.0.gates.review));
        let permitted = orders.iter().filter(|it| it.has_gate);
        state.permitted = permitted.map(|it| it.volume.clone()).collect();
        let reasons = match state.permitted.is_empty() && lock(&gates.open).is_empty() {
            true => Ok(Reasons::new()),
            false => self.review(&mut state),
        };
        let reason =
            |Serve {
                 volume, has_gate, ..
             }: &Serve| match reasons.as_ref().map(|it| it.get(volume)) {
                _ if !has_gate => {
                    "the leader has not allowed it: 'starling volume copies' on a manager says why"
                        .into()
                }
                Ok(Some(reason)) => reason.clone().unwrap_or_default(),
                Ok(None) => {
                    (self.outsider(volume, None)).unwrap_or_else(|| "no container uses it".into())
                }
                Err(error) => format!("its gate cannot be opened: {error}"),
            };
        let concerned = orders.iter().filter(|it| it.policy.each_write);
        let all = concerned
            .map(|it| (it.volume.clone(), reason(it)))
            .collect();
        *lock(&gates.wait_reasons) = all;
    }

    /// Counts a starting container as running. Returns false if it must wait until the members of an ended gate are gone.
    pub(super) fn admit(&self, container: &Container) -> io::Result<bool> {
        let (gates, name) = (&self.0.gates, file_name(&container.record().config));
        let mut state = lock(&gates.review);
        let has_ended = || {
            name.as_ref()
                .is_some_and(|it| lock(&gates.open).get(it).is_some_and(|it| it.has_ended()))
        };
        if has_ended() {
            self.review(&mut state)?;
        }
        if !has_ended() {
            state.admitted.insert(container.id.clone());
            self.review(&mut state)?;
        }
        if has_ended() {
            state.admitted.remove(&container.id);
        }
        Ok(!has_ended())
    }

    fn review(&self, state: &mut State) -> io::Result<Reasons> {
        let (gates, mut all) = (&self.0.gates, self.0.all());
        // A container is running before it stops starting.
        (state.admitted).retain(|id| self.0.get(id).is_some_and(|it| *it.is_starting.borrow()));
        all.retain(|it| it.phase() == Phase::Running || state.admitted.contains(&it.id));
        let mut members =
            BTreeMap::from_iter(lock(&gates.open).keys().map(|it| (it.clone(), Vec::new())));
        let mut sharers = BTreeMap::new();
        for container in &all {
            let config = &container.record().config;
            if let Some(name) = file_name(config) {
                members.entry(name).or_default().push(container);
            }
            sharers.extend(
                exits::joined(config)
                    .into_iter()
                    .filter_map(|it| Some((self.0.find(it).ok()?.id.clone(), config.name.clone()))),
            );
        }
        let (mut reasons, mut result) = (Reasons::new(), Ok(()));
        for (name, members) in members {
            let marks = match gates.provide(&name) {
                Ok(marks) => marks,
                Err(error) => {
                    result = Err(error);
                    continue;
                }
            };
            let path = gates.directory.join(&name);
            let volumes = BTreeSet::from_iter(members.iter().flat_map(|it| it.volume_names()));
            let sharer = members.iter().find_map(|it| sharers.get(&it.id));
            let mut reason =
                sharer.map(|it| format!("container {it} shares a namespace with the stack"));
            for volume in &volumes {
                reason = reason.or_else(|| self.outsider(volume, Some(&name)));
            }
            // Writers wait before a volume is added or removed, and until all servers have joined.
            if reason.is_some()
                || !volumes
                    .iter()
                    .all(|it| marks.volume(volume_key(it)).is_some())
            {
                marks.allow(false);
            }
            self.remove_volumes(&marks, &volumes);
            for volume in &volumes {
                reason = reason.or(self.join_server(volume, &marks, &path).err());
                let is_permitted = state.permitted.contains(volume);
                reason = reason.or((!is_permitted)
                    .then(|| format!("its stack has {}", Exit::Volume(volume.clone()))));
            }
            if marks.has_ended() {
                reason = Some("a volume's server has ended".into());
                self.kill_members(&members);
            }
            marks.allow(reason.is_none() && !state.is_stopping);
            if members.is_empty() && (marks.has_ended() || marks.ticket().is_empty()) {
                marks.end();
                match std::fs::remove_file(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => result = Err(error),
                    _ => drop(lock(&gates.open).remove(&name)),
                }
            }
            reasons.extend(volumes.into_iter().map(|it| (it, reason.clone())));
        }
        result.map(|()| reasons)
    }

    /// Names a container that has mounted the volume without being behind this gate.
    fn outsider(&self, volume: &str, gate: Option<&String>) -> Option<String> {
        let users = self.0.volumes.mounted_for(volume);
        let mut records = users
            .iter()
            .filter_map(|id| self.0.get(id))
            .map(|it| it.record());
        let record = records.find(|it| gate.is_none() || file_name(&it.config).as_ref() != gate)?;
        let config = &record.config;
        // A bound path is not looked at, because its share may hang.
        let why = match exits::open_exit(config, |_| true) {
            _ if !config.managed || config.gate.is_some() => "is not of its stack".into(),
            Some(exit) => format!("has {exit}"),
            None if self.0.gates.lacks_kernel.load(Relaxed) => {
                "cannot be gated, because the kernel has neither nft_queue nor xt_NFQUEUE".into()
            }
            None => "was started without a gate".to_owned(),
        };
        (gate.is_some() || config.gate.is_none())
            .then(|| format!("container {} {why}", config.name))
    }

    /// Removes the volumes that no member has, and ends the gate if a server has left an unconfirmed mark.
    fn remove_volumes(&self, marks: &Marks, wanted: &BTreeSet<String>) {
        let store = &self.0.volumes;
        for volume in marks.volumes() {
            let has_key = |name: &String| volume_key(name) == volume.key();
            let name = wanted.iter().find(|it| has_key(it)).cloned();
            if name.is_none() && volume.remove() {
                continue;
            }
            // A server that does not answer may still confirm its mark.
            let is_gone = |name: String| matches!(store.gate_of_server(&name, marks.id()), Ok(joined) if joined != Joined::Gate(marks.id()));
            let is_unconfirmed = || !volume.has_confirmed(volume.mark());
            if is_unconfirmed()
                && name
                    .or_else(|| store.served_names().find(has_key))
                    .is_none_or(is_gone)
                && is_unconfirmed()
            {
                marks.end();
            }
        }
    }

    /// Fails with the reason why the volume's server is not behind the gate.
    fn join_server(&self, volume: &str, marks: &Marks, path: &Path) -> Result<(), String> {
        let (store, key) = (&self.0.volumes, volume_key(volume));
        let failed =
            |error: io::Error| format!("the server of volume {volume} does not answer: {error}");
        let server = store.server_of(volume);
        let server =
            server.ok_or_else(|| format!("its stack has {}", Exit::Volume(volume.into())))?;
        match store.gate_of_server(volume, marks.id()).map_err(failed)? {
            Joined::Gate(joined) if joined == marks.id() && marks.volume(key).is_some() => Ok(()),
            Joined::Gate(joined)
                if joined != marks.id()
                    && self.0.gates.all().iter().any(|it| it.id() == joined) =>
            {
                Err(format!(
                    "volume {volume} is behind the gate of another stack"
                ))
            }
            Joined::Ended => Err(format!("the server of volume {volume} has ended")),
            Joined::Gate(_) => {
                let full = || format!("its stack has more than {MAX_VOLUMES} volumes");
                marks.add_volume(key).ok_or_else(full)?.set_ready(false);
                server.join(path, key).map_err(failed)
            }
            Joined::TooOld => Err(format!(
                "the server of volume {volume} is of an earlier version, until all its containers have stopped at once"
            )),
        }
    }

    fn kill_members(&self, members: &[&Arc<Container>]) {
        for container in members.iter().map(|it| Arc::clone(it)) {
            tracing::error!(
                container = container.id,
                "a volume's server has ended before its standby had all writes, so a container of its stack is killed"
            );
            let engine = self.clone();
            isolation::plain::spawn(async move { engine.kill_as_failed(&container).await.is_ok() });
        }
    }
}
