//! Volume claims. A claim ties a local volume to the node that has its data, so that no task starts with an empty
//! volume on another node.
//!
//! A claimed volume has one node. The claim is part of the proposal of the first assignment, the store refuses an
//! assignment to another node, and only a client's request gives up the claim. A node may create the volume only until
//! it has reported that a task was prepared with it.
//!
//! A claim changes its node only by a move, a [failover](crate::volume::standby), an operator's request, or when a
//! restored swarm stops waiting for its nodes. In that last case, no task has started on an older copy yet, so the volume
//! does not have two histories.
//!
//! The limits of new specs do not apply to the log, so applying it expands volume names with `Budget::for_claims`.
//! The result differs from that of 0.3.0 in one case: a name that needs more than 1,000,000 steps, 64 MiB of values, 16
//! MiB of results or 100 levels refers to no claim.

use crate::container::Mount;
use crate::network::PublishMode;
use crate::volume::moves::{Leftover, Move};
use crate::{Labels, Mark, Meta, Mode, Node, NodeId, Service, ServiceId, ServiceSpec, Task};
use notation::mounts::VolumeMount;
use notation::template::{Budget, Value, service};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::collections::BTreeSet;

pub use notation::mounts::CLAIM_LABEL;

/// A claim in the replicated state. It outlives its service and its node; only an operator gives it up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The volume's name, which identifies the claim. Written once.
    pub volume: String,
    /// Written by the store.
    pub meta: Meta,
    /// The node that has the volume. Written at creation and by the switch of a move, like `host` and `mark`.
    pub node: NodeId,
    /// The node's host name at that time, kept in case the node is removed.
    pub host: String,
    /// The name of the service that the claim was created for. Written once.
    pub service: String,
    /// The mark that the volume on that node must have.
    pub mark: Mark,
    /// The marks of the copies that the volume succeeds; see [`crate::volume::copies`]. The store completes the list
    /// whenever the claim gets a new mark.
    pub follows: Vec<String>,
    /// The marks in `follows` whose copies were given up before the volume was created again. Written by the store.
    pub unrelated: Vec<String>,
    /// The first mark of the volume's data, which identifies its backups after that mark has dropped out of
    /// `follows`. Absent until the claim gets its second mark.
    pub origin: Option<String>,
    /// Written by the orchestrator.
    pub state: ClaimState,
    /// Its current or last move. Written by the steps of moves, like `retired` and `discarded`.
    pub moved: Option<Box<Move>>,
    /// The copies that former nodes keep, until an operator removes them.
    pub retired: Vec<Leftover>,
    /// The copies that the receivers of failed moves may delete, newest first. A claim that replaces this one keeps them.
    pub discarded: Vec<Leftover>,
    /// Its backups; absent until it has a policy or a request. Written by the steps of backups, and not sent to nodes.
    pub backups: Option<Box<crate::volume::backup::ClaimBackups>>,
    /// Its standbys; absent until it has a policy. Written by the changes of standbys, and not sent to nodes.
    pub standbys: Option<Box<crate::volume::standby::Standbys>>,
}

/// The known state of a claimed volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimState {
    /// No task has been prepared with it yet: it may have to be created.
    New,
    /// A task used the volume before it was claimed: it must exist, but is not marked yet.
    Adopted,
    /// It must exist and carry the claim's mark.
    Marked,
}

impl Claim {
    /// A claim of `volume` on `node`, for `task`.
    pub fn new(volume: String, task: &Task, node: &Node, state: ClaimState) -> Claim {
        Claim::with_mark(
            volume,
            task.id.as_str().into(),
            &task.service_name,
            node,
            state,
        )
    }

    /// A claim of `volume` on `node` with this mark, for the service with this name.
    pub fn with_mark(
        volume: String,
        mark: Mark,
        service: &str,
        node: &Node,
        state: ClaimState,
    ) -> Claim {
        Claim {
            volume,
            meta: Meta::default(),
            node: node.id.clone(),
            host: node.hostname().into(),
            service: service.into(),
            mark,
            follows: Vec::new(),
            unrelated: Vec::new(),
            origin: None,
            state,
            moved: None,
            retired: Vec::new(),
            discarded: Vec::new(),
            backups: None,
            standbys: None,
        }
    }
}

/// A named local volume that a task mounts, and that may be claimed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalVolume {
    /// Its name, with templates expanded.
    pub name: String,
    /// Whether each slot has its own volume.
    pub per_slot: bool,
    /// The task may write to it.
    pub writable: bool,
}

impl LocalVolume {
    /// Whether a task of `service` claims this volume. Other tasks only follow an existing claim.
    pub fn is_claimed_by(&self, service: &ServiceSpec) -> bool {
        let shares = service.asks_for_protection() && service.needs_several_hosts().is_none();
        // A template can yield an invalid name. The node would reject the task, and the claim would stay behind.
        self.writable
            && !service.is_one_off_job()
            && (!self.is_shared_in(service) || shares)
            && crate::validate::is_volume_name(&self.name)
    }

    /// Whether several slots of `service` mount this volume. Without a claim, each host then has its own volume of that name.
    pub fn is_shared_in(&self, service: &ServiceSpec) -> bool {
        let single = match service.mode {
            Mode::Replicated { .. } => service.replicas() == 1,
            _ => service.completions().is_some_and(|(_, total)| total == 1),
        };
        !single && !self.per_slot
    }
}

impl Task {
    /// The volumes that can tie this task to a node. A global task has none, because each node has its own volume.
    pub fn local_volumes(&self) -> Vec<LocalVolume> {
        let owner = (&self.service, &*self.service_name, &*self.service_labels);
        local_volumes(&self.spec.container.mounts, owner, self.slot)
    }
}

impl ServiceSpec {
    /// Whether a label asks for backups or standbys of its volumes.
    pub fn asks_for_protection(&self) -> bool {
        self.labels.volumes().has_backup || self.labels.volumes().has_standby
    }

    /// The most tasks that it runs at once, when it is not stopped; 0 for a global service.
    pub fn concurrent_tasks(&self) -> u64 {
        let replicas = self.replicas().max(self.stopped.unwrap_or(0));
        (self.completions()).map_or(replicas, |(concurrent, total)| concurrent.min(total))
    }

    /// The setting that puts its tasks on several hosts, if any, as a message names it.
    pub fn needs_several_hosts(&self) -> Option<&'static str> {
        let (tasks, placement) = (self.concurrent_tasks(), self.task.placement.as_ref());
        let mut ports = self.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        if tasks <= 1 {
            None
        } else if placement.is_some_and(|it| (1..tasks).contains(&it.max_replicas)) {
            Some("the limit of replicas per node")
        } else if placement.is_some_and(|it| !it.preferences.is_empty()) {
            Some("the placement preference")
        } else if ports.any(|port| port.mode == PublishMode::Host && port.published != 0) {
            Some("the port in host mode")
        } else {
            None
        }
    }

    /// As [`Task::local_volumes`], for the first slot of the service `id`.
    pub fn local_volumes(&self, id: &ServiceId) -> Vec<LocalVolume> {
        self.volumes_of_slot(id, 1)
    }

    /// As [`Task::local_volumes`], for a slot of the service `id`.
    pub fn volumes_of_slot(&self, id: &ServiceId, slot: u64) -> Vec<LocalVolume> {
        let slot = if self.mode.is_global() { 0 } else { slot };
        let owner = (id, self.name.as_str(), &*self.labels);
        local_volumes(&self.task.container.mounts, owner, slot)
    }
}

/// Id, name and labels of a service.
type Owner<'a> = (&'a ServiceId, &'a str, &'a Labels);

fn local_volumes(mounts: &[Mount], owner: Owner<'_>, slot: u64) -> Vec<LocalVolume> {
    let mut volumes: Vec<LocalVolume> = Vec::new();
    // A volume that exceeds this budget is left out. That is safe, because the node's budget is smaller, so it rejects
    // the task.
    let (budget, of_next) = (Budget::for_claims(), Budget::for_claims());
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    // A template's context copies the labels. So it is built only if a mount has a template, and once for all mounts.
    let [own, next] = [slot, slot + 1].map(|slot| LazyCell::new(move || context(owner, slot)));
    let takes_claims = |mount: &Mount| mount.volume().is_some_and(VolumeMount::takes_claims);
    for mount in mounts.iter().filter(|it| slot > 0 && takes_claims(it)) {
        let Some(name) = expand(&mount.source, &own, &budget) else {
            continue;
        };
        let at = *positions.entry(name.clone()).or_insert(volumes.len());
        match volumes.get_mut(at) {
            Some(known) => known.writable |= !mount.read_only,
            None => volumes.push(LocalVolume {
                per_slot: expand(&mount.source, &next, &of_next).as_ref() != Some(&name),
                name,
                writable: !mount.read_only,
            }),
        }
    }
    volumes
}

/// Replaces the templates in the names of claimable volumes with their results in the first slot.
pub(crate) fn expand_sources(mounts: &mut [Mount], owner: Owner<'_>) {
    let (budget, first) = (Budget::for_claims(), LazyCell::new(|| context(owner, 1)));
    for mount in mounts.iter_mut().filter(|it| it.is_claimable()) {
        if let Some(name) = expand(&mount.source, &first, &budget) {
            mount.source = name;
        }
    }
}

impl Mount {
    /// Whether it is a named volume that a claim can tie to a node, so its name has neither the node nor the task in it.
    pub fn is_claimable(&self) -> bool {
        self.volume().is_some_and(VolumeMount::is_claimable)
    }
}

/// Expands a volume name. Returns `None` for an anonymous volume and for a name that depends on the node or the task
/// ID, because no later task on another node refers to the same volume.
fn expand(
    source: &str,
    context: &LazyCell<Value, impl FnOnce() -> Value>,
    budget: &Budget,
) -> Option<String> {
    if !source.contains("{{") {
        return Some(source.to_owned()).filter(|name| !name.is_empty());
    }
    let name = service::expand_within(source, context, budget).ok()?;
    Some(name).filter(|name| !name.is_empty())
}

fn context((id, name, labels): Owner<'_>, slot: u64) -> Value {
    let labels = labels.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    let of_service = [
        ("ID", Value::from(id.as_str())),
        ("Name", Value::from(name)),
        ("Labels", Value::from_iter(labels)),
    ];
    Value::from_iter([
        ("Service", Value::from_iter(of_service)),
        ("Task", Value::from_iter([("Slot", slot.to_string())])),
    ])
}

impl Service {
    /// The volumes that the service claims, or may claim once it has a replica again.
    pub fn volumes_to_claim(&self) -> Vec<LocalVolume> {
        let mut volumes = self.spec.local_volumes(&self.id);
        let may_be_single =
            self.is_idle() && self.spec.stopped.is_none_or(|replicas| replicas <= 1);
        volumes.retain(|v| v.is_claimed_by(&self.spec) || (v.writable && may_be_single));
        volumes
    }

    /// Whether the service is stopped or scaled to zero.
    pub fn is_idle(&self) -> bool {
        let is_replicated = matches!(self.spec.mode, Mode::Replicated { .. });
        self.spec.stopped.is_some() || (is_replicated && self.spec.replicas() == 0)
    }
}

/// The volumes that some services may mount. Templates are not expanded, so in doubt a volume counts as mounted.
#[derive(Debug, Default)]
pub struct Mounted<'a> {
    names: BTreeSet<&'a str>,
    /// What precedes the first action of each template.
    prefixes: BTreeSet<&'a str>,
    /// The names of the services with a template that begins with an action, and so could yield any name.
    services: BTreeSet<&'a str>,
}

impl<'a> Mounted<'a> {
    /// The volumes that these services may mount. Stopped services count too.
    pub fn by(services: impl Iterator<Item = &'a Service>) -> Mounted<'a> {
        let mut all = Mounted::default();
        for spec in services.flat_map(Service::specs_in_use) {
            for mount in &spec.task.container.mounts {
                match mount.source.split_once("{{") {
                    None => all.names.insert(&mount.source),
                    Some((prefix, _)) if prefix.trim().is_empty() => {
                        all.services.insert(&spec.name)
                    }
                    Some((prefix, _)) => all.prefixes.insert(prefix.trim()),
                };
            }
        }
        all
    }

    /// Whether one of the services may mount the claim's volume.
    pub fn has(&self, claim: &Claim) -> bool {
        let volume = claim.volume.as_str();
        let mut starts = (1..=volume.len()).filter_map(|end| volume.get(..end));
        self.names.contains(volume)
            || self.services.contains(claim.service.as_str())
            || starts.any(|it| self.prefixes.contains(it))
    }
}

/// The sorted names of the services that would have claims. Without claims, they can start with an empty volume.
pub fn at_risk<'a>(services: impl Iterator<Item = &'a Service>) -> Vec<&'a str> {
    let has_data = |service: &&Service| !service.volumes_to_claim().is_empty();
    let names = services.filter(has_data).map(|s| s.spec.name.as_str());
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    names
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::Driver;
    use crate::container::MountKind;
    use crate::container::VolumeOptions;
    use std::sync::Arc;

    pub(crate) fn node(id: &str) -> Node {
        Node {
            id: id.into(),
            meta: Meta::default(),
            spec: Default::default(),
            role: crate::Role::Worker,
            description: None,
            status: Default::default(),
            certificate: None,
            manager: None,
            copies: Default::default(),
        }
    }

    /// A claim of `data` on `w1`, with the mark `mark`.
    pub(crate) fn claim() -> Claim {
        Claim::with_mark(
            "data".into(),
            "mark".into(),
            "db",
            &node("w1"),
            ClaimState::Marked,
        )
    }

    /// The volume of a service's first slot, and whether the service claims it.
    fn judged(source: &str, mode: Mode, edit: impl FnOnce(&mut Mount)) -> Option<(String, bool)> {
        let mut mount = Mount {
            kind: MountKind::Volume(None),
            source: source.into(),
            target: "/data".into(),
            read_only: false,
            consistency: String::new(),
        };
        edit(&mut mount);
        let mut spec = ServiceSpec {
            name: "db".into(),
            mode,
            ..ServiceSpec::default()
        };
        Arc::make_mut(&mut spec.task).container.mounts.push(mount);
        let volume = spec.local_volumes(&"id".into()).pop()?;
        let claimed = volume.is_claimed_by(&spec);
        Some((volume.name, claimed))
    }

    #[test]
    fn one_replica_or_the_slot_in_the_name_makes_a_claim() {
        let replicas = |n| Mode::Replicated { replicas: Some(n) };
        let job = |n| Mode::ReplicatedJob {
            max_concurrent: None,
            total_completions: Some(n),
        };
        for (source, mode, expected) in [
            ("data", replicas(1), Some(("data", true))),
            ("data", replicas(2), Some(("data", false))),
            ("data", job(1), Some(("data", true))),
            ("data", job(2), Some(("data", false))),
            ("data", Mode::Global, None),
            ("", replicas(1), None),
            (
                "{{.Service.Name}}-{{.Task.Slot}}",
                replicas(3),
                Some(("db-1", true)),
            ),
            ("{{.Service.Name}}", replicas(3), Some(("db", false))),
            ("{{.Task.Slot}}/../v", replicas(1), Some(("1/../v", false))),
            ("v-{{.Task.ID}}", replicas(1), None),
            ("v-{{.Node.Hostname}}", replicas(1), None),
        ] {
            let expected = expected.map(|(name, claimed)| (name.to_owned(), claimed));
            assert_eq!(judged(source, mode, |_| {}), expected, "{source}");
        }
    }

    #[test]
    fn readers_only_follow_claims_and_caches_and_shares_are_not_claimed() {
        let read_only = judged("data", Mode::default(), |mount| mount.read_only = true);
        assert_eq!(read_only, Some(("data".into(), false)));
        let cache = VolumeOptions {
            labels: [(CLAIM_LABEL.into(), "false".into())].into(),
            ..VolumeOptions::default()
        };
        let share = VolumeOptions {
            driver: Some(Driver {
                name: "local".into(),
                options: [("device".into(), ":/export".into())].into(),
            }),
            ..VolumeOptions::default()
        };
        for options in [cache, share] {
            let edit = |mount: &mut Mount| mount.kind = MountKind::Volume(Some(options));
            assert_eq!(judged("data", Mode::default(), edit), None);
        }
    }

    #[test]
    fn only_a_limit_below_the_replicas_needs_several_hosts() {
        for (replicas, max_replicas, needs) in
            [(1, 1, false), (2, 0, false), (2, 1, true), (2, 2, false)]
        {
            let mut spec = ServiceSpec {
                mode: Mode::Replicated {
                    replicas: Some(replicas),
                },
                ..ServiceSpec::default()
            };
            let placement = &mut Arc::make_mut(&mut spec.task).placement;
            placement.get_or_insert_default().max_replicas = max_replicas;
            assert_eq!(
                spec.needs_several_hosts().is_some(),
                needs,
                "{replicas}, {max_replicas}"
            );
        }
    }
}
