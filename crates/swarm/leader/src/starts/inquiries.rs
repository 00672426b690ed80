//! Chooses whom to ask about which service.

use super::is_live;
use model::start::{Answer, Question, Registry};
use model::{NodeId, NodeState, Service, ServiceId, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::{Store, Survey, hashed_size};

/// The bytes of all copies of all questions in one pass: about 65,000 usual ones, or 8,000 if no user waits for it.
const MAX_PASS_BYTES: u64 = 32 << 20;
pub(super) const MAX_ROUTINE_BYTES: u64 = 4 << 20;
/// The bytes of the questions to one host, which share a connection with its heartbeats.
const MAX_HOST_BYTES: u64 = 1 << 20;
/// The bytes of one question, so that no service uses up a pass.
const MAX_QUESTION_BYTES: u64 = 64 << 10;
/// What a question counts for at least, for the host's work and its answer.
const MIN_QUESTION_BYTES: u64 = 512;
/// The slots whose paths a host examines for one question.
const MAX_SLOTS: u64 = 64;
/// The size of a swarm above which only standbys are asked while no user waits.
pub(super) const MAX_ROUTINE_NODES: usize = 200;
/// The hosts with tasks that are always asked, because they show which directories have files.
pub(super) const MAX_EXAMPLES: usize = 8;
/// How old a registry's reply may be for a prediction or a planned step, and otherwise. Registries limit their clients' rate.
pub(super) const FRESH: Duration = Duration::from_secs(15);
const ROUTINE: Duration = Duration::from_secs(3600);

/// Which services to ask about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All, so that the scheduler and failovers have answers when a host is lost.
    Routine,
    /// Those of them that lack a host's answer, or have one of a host that is lost.
    Unanswered,
    /// Those too that a host has refused, or was not sure of.
    Unsettled,
    /// All, for a user who waits.
    All,
    /// Those that have a task or a volume on this node.
    Host(NodeId),
    /// Those that move with this volume.
    Volume(String),
}

/// A question, and the hosts that get it.
#[derive(Clone, Debug)]
pub struct Inquiry {
    version: u64,
    question: Question,
    survey: Survey,
}

impl Inquiry {
    /// Each host with its question. Only the one that the leader runs on gets credentials.
    pub fn questions(&self) -> impl Iterator<Item = (&NodeId, Question)> {
        self.survey.hosts.keys().map(|node| {
            let mut question = self.question.clone();
            (question.registry_auth).take_if(|_| self.survey.login.as_ref() != Some(node));
            (node, question)
        })
    }

    /// The survey to record. `answer` is called once for each host, in the order of [`Inquiry::questions`].
    pub fn conclude(
        mut self,
        view: &Store,
        mut answer: impl FnMut(&NodeId) -> Option<Answer>,
    ) -> ((ServiceId, u64), Survey) {
        for (node, given) in &mut self.survey.hosts {
            *given = answer(node);
            // The scheduler knows when the port of a task is free.
            if let Some(given) = given.as_mut().filter(|it| !it.busy_ports.is_empty()) {
                let tasks = view
                    .tasks_on_node(node)
                    .filter(|task| task.holds_resources());
                let ours =
                    BTreeSet::from_iter(tasks.flat_map(|it| it.own_ports().map(|it| it.published)));
                given.busy_ports.retain(|port| !ours.contains(port));
            }
        }
        ((self.question.service, self.version), self.survey)
    }
}

/// The questions of one pass, within its limits.
pub(super) struct Pass<'a> {
    view: &'a Store,
    own: &'a NodeId,
    managers: Vec<&'a NodeId>,
    bytes_left: u64,
    host_bytes_left: u64,
    pub(super) inquiries: Vec<Inquiry>,
}

impl<'a> Pass<'a> {
    pub(super) fn new(view: &'a Store, own: &'a NodeId, bytes: u64) -> Pass<'a> {
        let managers = view.nodes().filter(|it| it.manager.is_some());
        Pass {
            view,
            own,
            managers: managers.map(|it| &it.id).collect(),
            bytes_left: bytes,
            host_bytes_left: MAX_HOST_BYTES,
            inquiries: Vec::new(),
        }
    }

    /// Pays for going through the nodes, whether or not they are asked then.
    fn suitable_hosts(&mut self, spec: &ServiceSpec) -> Vec<&'a NodeId> {
        let cost = self.view.nodes().len() as u64 * MIN_QUESTION_BYTES;
        if cost > self.bytes_left || spec.held_back().is_some() {
            return Vec::new();
        }
        self.bytes_left -= cost;
        let mut hosts = Vec::new();
        hosts.extend(scheduler::suitable_nodes(self.view, spec).map(|node| &node.id));
        hosts
    }

    pub(super) fn add(
        &mut self,
        service: &Service,
        (spec, version): (&ServiceSpec, u64),
        mut hosts: BTreeSet<&'a NodeId>,
        registry_age: Option<Duration>,
    ) {
        let (view, room) = (self.view, MAX_QUESTION_BYTES.min(self.host_bytes_left));
        if hashed_size(&spec.task.container.mounts).max(MIN_QUESTION_BYTES) > room {
            return;
        }
        hosts.extend(
            view.active_nodes(&service.id)
                .map(|(id, _)| id)
                .take(MAX_EXAMPLES),
        );
        let registry_auth =
            access::registry_auth(service, &spec.task).filter(|it| !it.0.is_empty());
        let login = registry_auth.as_ref().map(|_| self.own.clone());
        let holders = match spec.task.exact_image() {
            Some(_) => &self.managers[..],
            None => &[],
        };
        let holders = holders.iter().copied();
        let for_image = holders.chain(&login).filter(|id| !hosts.contains(id));
        let for_image = BTreeSet::from_iter(for_image.cloned());
        let question = Question {
            registry_auth,
            registry_age,
            ..Question::of(&service.id, spec)
        };
        let bytes = hashed_size(&(&question.spec, &question.labels, &question.ports))
            .max(MIN_QUESTION_BYTES);
        let unpaid = (bytes - MIN_QUESTION_BYTES) * (hosts.len() + for_image.len()) as u64;
        if question.slots > MAX_SLOTS || bytes > room || unpaid > self.bytes_left {
            return;
        }
        self.bytes_left -= unpaid;
        self.host_bytes_left -= bytes;
        let mut all = BTreeMap::from_iter(hosts.into_iter().map(|id| (id.clone(), None)));
        all.extend(for_image.iter().map(|id| (id.clone(), None)));
        let survey = Survey {
            hosts: all,
            for_image,
            login,
        };
        self.inquiries.push(Inquiry {
            version,
            question,
            survey,
        });
    }
}

/// What to ask. `own` is the leader's node. Services with standbys come first, and then those with mounts.
pub fn inquiries(view: &Store, own: &NodeId, scope: &Scope) -> Vec<Inquiry> {
    let is_routine = matches!(scope, Scope::Routine | Scope::Unanswered | Scope::Unsettled);
    let asks_all = !is_routine || view.nodes().len() <= MAX_ROUTINE_NODES;
    let mut tied = BTreeSet::new();
    if let Scope::Volume(name) = scope
        && let Some(claim) = view.claim(name)
    {
        let mounters = scheduler::mounters(view, &scheduler::tied_volumes(view, &[claim]));
        tied.extend(mounters.iter().map(|it| &it.service.id));
    }
    let claims_of = |service: &Service| {
        let volumes = view.volumes_of_slot(&service.id, 1);
        Vec::from_iter(volumes.iter().filter_map(|it| view.claim(&it.name)))
    };
    let mut services = Vec::from_iter(
        view.services()
            .filter(|it| is_live(it) && view.nodes().len() > 1),
    );
    services.retain(|service| match scope {
        Scope::Host(node) => {
            view.active_on(&service.id, node) > 0
                || claims_of(service).iter().any(|it| it.node == *node)
        }
        Scope::Volume(_) => tied.contains(&service.id),
        _ => asks_all || service.spec.labels.volumes().has_standby,
    });
    services.sort_by_key(|it| {
        (
            !it.spec.labels.volumes().has_standby,
            it.spec.task.container.mounts.is_empty(),
        )
    });
    let mut pass = Pass::new(
        view,
        own,
        if is_routine {
            MAX_ROUTINE_BYTES
        } else {
            MAX_PASS_BYTES
        },
    );
    for service in services {
        let specs = service.in_force().into_iter().chain(service.stable());
        for (version, spec) in BTreeMap::from_iter(specs.map(|(spec, version)| (version, spec))) {
            let standbys = claims_of(service)
                .into_iter()
                .flat_map(|it| &it.standbys)
                .flat_map(|it| &it.members);
            let mut hosts = BTreeSet::from_iter(standbys.map(|it| &it.node));
            if asks_all {
                hosts.extend(pass.suitable_hosts(spec));
            }
            if hosts.is_empty() || is_settled(view, scope, (&service.id, version), &hosts) {
                continue;
            }
            // A digest was in its registry when the service got it, and also comes from other nodes.
            let age = match is_routine {
                true => (!spec.task.container.image.contains('@')).then_some(ROUTINE),
                false => Some(FRESH),
            };
            pass.add(service, (spec, version), hosts, age);
        }
    }
    pass.inquiries
}

/// Whether the answers so far make the question needless for `scope`.
fn is_settled(
    view: &Store,
    scope: &Scope,
    (service, version): (&ServiceId, u64),
    hosts: &BTreeSet<&NodeId>,
) -> bool {
    let Some(survey) = view.survey(service, version) else {
        return false;
    };
    let could_answer = |id: &NodeId| {
        view.node(id)
            .is_some_and(|it| it.status.state != NodeState::Down)
    };
    let is_sure = |answer: &Answer| answer.doubt.is_empty() && answer.registry != Registry::Slow;
    let has_answered = |id: &&NodeId| {
        let answer = survey.hosts.get(*id).and_then(Option::as_ref);
        !could_answer(id) || answer.is_some_and(|it| *scope == Scope::Unanswered || is_sure(it))
    };
    // The others' verdicts may have counted on that host for the image, and they may have it by now.
    let is_lost = |id: &NodeId| {
        view.node(id)
            .is_none_or(|it| it.status.state == NodeState::Down)
    };
    if survey
        .hosts
        .iter()
        .any(|(id, answer)| answer.is_some() && is_lost(id))
    {
        return false;
    }
    match scope {
        Scope::Unanswered => hosts.iter().all(has_answered),
        Scope::Unsettled => {
            hosts.iter().all(has_answered) && view.unfit_nodes(service, version).is_empty()
        }
        _ => false,
    }
}

/// Asks hosts that answer at once, as simulated ones do, and records their answers.
pub fn survey(
    view: &mut Store,
    own: &NodeId,
    answer: &dyn Fn(&NodeId, &Question) -> Option<Answer>,
) {
    let conclude = |inquiry: Inquiry| {
        let answers = Vec::from_iter(inquiry.questions().map(|(node, it)| answer(node, &it)));
        let mut answers = answers.into_iter();
        inquiry.conclude(view, |_| answers.next()?)
    };
    let surveys = inquiries(view, own, &Scope::All)
        .into_iter()
        .map(conclude)
        .collect();
    view.record_surveys(surveys);
}
