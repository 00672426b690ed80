//! What hosts have answered about starting tasks; see [`model::start`].
//!
//! The answers are the only part of a store that is not replicated, and [`Store::apply`] never reads them. They are here so
//! that every decision, and every prediction on a copy, has the same ones.

use crate::Store;
use model::container::Mount;
use model::start::{Answer, Lack, Registry, Verdict};
use model::volume::storage::{Declared, Storage};
use model::{Node, NodeId, NodeState, Role, Service, ServiceId, ServiceSpec, TaskSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The answers about one version of a service.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The hosts that were to be asked, with the answers of those that gave one.
    pub hosts: BTreeMap<NodeId, Option<Answer>>,
    /// Those of them that would not get a task, and were asked only for the image.
    pub for_image: BTreeSet<NodeId>,
    /// The host that had the service's credentials for the registry.
    pub login: Option<NodeId>,
}

/// A survey, with what would otherwise take a pass over its hosts for each verdict.
#[derive(Clone, Debug)]
struct Digest {
    survey: Survey,
    /// The hosts that have the image, and those that have not said.
    holders: Vec<NodeId>,
    silent: Vec<NodeId>,
    /// By its target, the path of each mount that must have files, and a host on which it has some.
    filled: BTreeMap<String, (String, String)>,
    unfit: Vec<NodeId>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Starts {
    by_spec: BTreeMap<(ServiceId, u64), Arc<Digest>>,
    keep_own_backups: BTreeSet<NodeId>,
}

impl Store {
    /// Replaces the answers about these services and spec versions, and forgets those that no task can have any more.
    pub fn record_surveys(&mut self, surveys: Vec<((ServiceId, u64), Survey)>) {
        let mut starts = Arc::unwrap_or_clone(std::mem::take(&mut self.starts));
        starts.by_spec.retain(|key, _| self.spec_at(key).is_some());
        for (key, survey) in surveys {
            if let Some(spec) = self.spec_at(&key) {
                let digest = self.digest(&key.0, spec, survey);
                starts.by_spec.insert(key, Arc::new(digest));
            }
        }
        self.starts = Arc::new(starts);
    }

    /// Notes whether the backups of a node's volumes are on its own disk.
    pub fn record_own_backups(&mut self, node: &NodeId, are_own: bool) {
        let all = &mut Arc::make_mut(&mut self.starts).keep_own_backups;
        match are_own {
            true => all.insert(node.clone()),
            false => all.remove(node),
        };
    }

    /// Forgets all answers.
    pub fn forget_surveys(&mut self) {
        self.starts = Arc::default();
    }

    /// Whether the backups of a node's volumes would be lost with it.
    pub fn keeps_own_backups(&self, node: &NodeId) -> bool {
        self.starts.keep_own_backups.contains(node)
    }

    /// The last answers about a version of a service.
    pub fn survey(&self, service: &ServiceId, version: u64) -> Option<&Survey> {
        self.digest_of(service, version).map(|it| &it.survey)
    }

    /// The nodes whose verdict was no when they answered.
    pub fn unfit_nodes(&self, service: &ServiceId, version: u64) -> &[NodeId] {
        self.digest_of(service, version).map_or(&[], |it| &it.unfit)
    }

    /// Whether a new task with this version of the service's spec could start on `node`, with its data.
    pub fn can_start(&self, service: &Service, version: u64, node: &Node) -> Verdict {
        let spec = service.spec_for_tasks(version).unwrap_or(&service.spec);
        self.judge(spec, self.digest_of(&service.id, version), node)
    }

    /// The mounts through which a task with `template` writes to files that only `node` has, and that no claim covers.
    pub fn host_data<'a>(
        &self,
        service: &Service,
        template: &'a TaskSpec,
        node: Option<&NodeId>,
    ) -> Vec<&'a Mount> {
        let mounts = template.container.mounts.iter();
        let mut written = Vec::from_iter(mounts.filter(|mount| !mount.read_only));
        if written.is_empty() {
            return written;
        }
        let declared = Declared::of(&service.spec.labels);
        let survey = self.survey(&service.id, service.spec_version);
        let answer = node.and_then(|node| survey?.hosts.get(node)?.as_ref());
        let special = BTreeSet::from_iter(answer.iter().flat_map(|it| &it.special));
        written.retain(|mount| {
            declared.storage(mount, service.spec.mode.is_global()) == Storage::Host
                && !special.contains(&mount.target)
        });
        written
    }

    fn spec_at(&self, (id, version): &(ServiceId, u64)) -> Option<&ServiceSpec> {
        self.service(id)?
            .spec_for_tasks(*version)
            .map(AsRef::as_ref)
    }

    fn digest_of(&self, service: &ServiceId, version: u64) -> Option<&Digest> {
        let found = self.starts.by_spec.get(&(service.clone(), version));
        found.map(AsRef::as_ref)
    }

    fn digest(&self, service: &ServiceId, spec: &ServiceSpec, survey: Survey) -> Digest {
        let hosts = |is_wanted: fn(Option<&Answer>) -> bool| {
            let found = survey.hosts.iter().filter(|(_, it)| is_wanted(it.as_ref()));
            Vec::from_iter(found.map(|(node, _)| node.clone()))
        };
        let mut digest = Digest {
            holders: hosts(|it| it.is_some_and(|it| it.has_image)),
            silent: hosts(|it| it.is_none()),
            filled: self.filled(service, spec, &survey),
            unfit: Vec::new(),
            survey,
        };
        let nodes = digest.survey.hosts.keys().filter_map(|id| self.node(id));
        let unfit =
            nodes.filter(|it| matches!(self.judge(spec, Some(&digest), it), Verdict::No(..)));
        digest.unfit = unfit.map(|it| it.id.clone()).collect();
        digest
    }

    /// The hosts with tasks show what the service needs. After their loss, any other has to do.
    fn filled(
        &self,
        service: &ServiceId,
        spec: &ServiceSpec,
        survey: &Survey,
    ) -> BTreeMap<String, (String, String)> {
        let mut filled = BTreeMap::new();
        // Hosts of a global service differ on purpose.
        if spec.mode.is_global() {
            return filled;
        }
        let declared = Declared::of(&spec.labels);
        let mut needed = Vec::from_iter(&spec.task.container.mounts);
        needed.retain(|mount| {
            match declared.storage(mount, false) {
                Storage::Shared => mount.host_path().is_some(),
                Storage::Host => mount.host_path().is_some() && mount.read_only,
                // Only a writer gets a claim, which its readers then follow.
                Storage::Claimable => {
                    mount.read_only
                        && !mount.source.contains("{{")
                        && self.claim(&mount.source).is_none()
                }
                _ => false,
            }
        });
        if needed.is_empty() {
            return filled;
        }
        let mut answers = Vec::new();
        for (id, answer) in &survey.hosts {
            if let (Some(node), Some(answer)) = (self.node(id), answer)
                && answer.obstacle.is_empty()
                && answer.doubt.is_empty()
                && !survey.for_image.contains(id)
            {
                answers.push((node, answer));
            }
        }
        let has_task = |node: &Node| self.active_on(service, &node.id) > 0;
        if answers.iter().any(|(node, _)| has_task(node)) {
            answers.retain(|(node, _)| has_task(node));
        }
        for (node, answer) in answers {
            let empty = BTreeSet::from_iter(&answer.empty);
            for mount in needed.extract_if(.., |it| !empty.contains(&it.target)) {
                let place = (mount.place().into(), node.hostname().into());
                filled.insert(mount.target.clone(), place);
            }
        }
        filled
    }

    fn judge(&self, spec: &ServiceSpec, digest: Option<&Digest>, node: &Node) -> Verdict {
        let (service, host) = (&spec.name, node.hostname());
        let no = |lack, why: &str| {
            Verdict::No(
                lack,
                format!("service {service} cannot start on {host}: {why}"),
            )
        };
        let unknown = |why: &str| {
            format!("it is unknown whether service {service} can start on {host}: {why}")
        };
        let Some((digest, answer)) =
            digest.and_then(|it| Some((it, it.survey.hosts.get(&node.id)?)))
        else {
            return Verdict::NotAsked(unknown(
                "the service has just changed, or it or the swarm is too large to ask",
            ));
        };
        let Some(answer) = answer else {
            return Verdict::Unknown(unknown("that host does not answer"));
        };
        if !answer.obstacle.is_empty() {
            return no(Lack::Other, &answer.obstacle);
        }
        if let Some(port) = answer.busy_ports.first() {
            return no(Lack::Other, &format!("another program has port {port}"));
        }
        let image = self.judge_image(spec, digest, answer);
        let mut empty = answer
            .empty
            .iter()
            .filter_map(|target| digest.filled.get(target));
        match (image, empty.next()) {
            (Verdict::No(lack, why), _) => no(lack, &why),
            (_, Some((path, other))) => no(
                Lack::Files,
                &format!("{path} is empty there, but has files on {other}"),
            ),
            _ if !answer.doubt.is_empty() => Verdict::Unknown(unknown(&answer.doubt)),
            (Verdict::Unknown(why), _) => Verdict::Unknown(unknown(&why)),
            (Verdict::NotAsked(why), _) => Verdict::NotAsked(unknown(&why)),
            (Verdict::Yes, _) => Verdict::Yes,
        }
    }

    /// Follows the ways in which a task gets its image. A node that is down, also in a simulation, sends none.
    fn judge_image(&self, spec: &ServiceSpec, digest: &Digest, answer: &Answer) -> Verdict {
        if answer.has_image {
            return Verdict::Yes;
        }
        let image = &spec.task.container.image;
        let has_any = |nodes: &[NodeId], needs_manager: bool| {
            let mut nodes = nodes.iter().filter_map(|id| self.node(id));
            nodes.any(|it| {
                it.status.state != NodeState::Down && (!needs_manager || it.role == Role::Manager)
            })
        };
        if spec.task.image_pin.is_some() {
            let why = format!("no other host is known to have image {image}");
            return match (
                has_any(&digest.holders, false),
                has_any(&digest.silent, false),
            ) {
                (true, _) => Verdict::Yes,
                (false, true) => Verdict::Unknown(why),
                (false, false) => Verdict::No(Lack::Image, why),
            };
        }
        let decisive = match &digest.survey.login {
            // This host had no credentials, but its task would.
            Some(login) if answer.registry == Registry::Refuses => {
                digest.survey.hosts.get(login).and_then(Option::as_ref)
            }
            _ => Some(answer),
        };
        let is_copied =
            || image.contains('@') && spec.shares_image() && has_any(&digest.holders, true);
        match decisive.map(|it| (it.registry, &it.registry_error)) {
            Some((Registry::Has, _)) => Verdict::Yes,
            Some((Registry::Fails | Registry::Slow, _)) if is_copied() => Verdict::Yes,
            Some((Registry::Refuses | Registry::Fails, why)) => Verdict::No(
                Lack::Image,
                format!("it lacks image {image}, and cannot pull it: {why}"),
            ),
            Some((Registry::NotAsked, _)) => {
                Verdict::NotAsked(format!("the registry of image {image} was not asked"))
            }
            Some((Registry::Slow, _)) | None => Verdict::Unknown(format!(
                "the registry of image {image} has not replied in time"
            )),
        }
    }
}
