//! The filters that decide whether a node can accept a task. The first one that rejects it is reported as the reason.

use crate::labels::LabelKey;
use crate::ports::{self, HostPort};
use model::constraint::{self, Constraint};
use model::node::{Availability, NodeState};
use model::service::EndpointSpec;
use model::task::{GenericResource, Platform, Resources, TaskSpec};
use model::{Feature, Features, Node, ServiceSpec};
use std::sync::Arc;
use store::{GenericUse, Store};

/// The filters, in Docker's order of evaluation. `Version`, `Policy` and `Disk` are specific to Starling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filter {
    Ready,
    Resources,
    Constraint,
    Platform,
    Version,
    Policy,
    Disk,
    HostPorts,
    MaxReplicas,
}

impl Filter {
    pub(crate) const ALL: [Filter; 9] = [
        Filter::Ready,
        Filter::Resources,
        Filter::Constraint,
        Filter::Platform,
        Filter::Version,
        Filter::Policy,
        Filter::Disk,
        Filter::HostPorts,
        Filter::MaxReplicas,
    ];
}

/// What a group of tasks requires of a node.
#[derive(Debug)]
pub(crate) struct Demand<'a> {
    pub(crate) asked: Resources,
    pub(crate) generic: &'a [GenericResource],
    rules: Arc<PlacementRules>,
    platforms: &'a [Platform],
    /// Whether it needs devices or privileged mode, which a node must allow.
    needs_privileges: bool,
    /// The host-mode ports, which it needs exclusively on its node. Sorted.
    pub(crate) ports: Vec<HostPort>,
    /// 0 means no limit.
    pub(crate) max_replicas: u64,
}

/// Constraints and preferences, parsed once and shared by all services that have the same ones.
#[derive(Debug)]
pub(crate) struct PlacementRules {
    /// Identifies everything that determines which node classes are suitable, and how tasks are spread over them.
    number: u64,
    /// `None` if the constraints cannot be parsed, in which case no node satisfies them.
    constraints: Option<Constraints>,
    /// The labels to spread over, outermost first.
    pub(crate) spread_keys: Vec<LabelKey>,
    /// The labels that the constraints refer to.
    labels: Vec<LabelKey>,
    /// What the version of a node must have. Even the default rules out a node below the floor.
    features: Features,
}

impl PlacementRules {
    /// Two specs may share a `number` only if they agree in everything that it identifies.
    pub(crate) fn new(spec: &TaskSpec, features: Features, number: u64) -> PlacementRules {
        let placement = spec.placement.as_ref();
        let constraints = placement.map_or(&[][..], |p| &p.constraints);
        let constraints = constraint::parse_all(constraints).ok().map(|all| {
            let is_own = |c: &Constraint| {
                ["node.id", "node.hostname", "node.ip"]
                    .iter()
                    .any(|key| key.eq_ignore_ascii_case(c.key()))
            };
            let (own, shared) = all.into_iter().partition(is_own);
            Constraints { shared, own }
        });
        let shared = constraints.iter().flat_map(|c| &c.shared);
        PlacementRules {
            number,
            features,
            labels: shared
                .filter_map(|c| LabelKey::from_constraint(c.key()))
                .collect(),
            constraints,
            spread_keys: LabelKey::spread_keys(placement),
        }
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// All labels in the constraints and preferences.
    pub(crate) fn labels(&self) -> impl Iterator<Item = &LabelKey> + Clone {
        self.labels.iter().chain(&self.spread_keys)
    }
}

/// Constraints, split by whether a node's class determines the result.
#[derive(Debug, Default)]
struct Constraints {
    /// Constraints on roles, platforms and labels, which many nodes share.
    shared: Vec<Constraint>,
    /// Constraints on IDs, host names and addresses.
    own: Vec<Constraint>,
}

/// A node with its current usage.
pub(crate) struct NodeWithUsage<'a> {
    pub(crate) node: &'a Node,
    pub(crate) reserved: Resources,
    pub(crate) generic: Option<&'a GenericUse>,
    /// The number of the service's active tasks on the node.
    pub(crate) of_service: u64,
    /// Whether another task has one of the requested ports.
    pub(crate) ports_taken: bool,
}

impl<'a> Demand<'a> {
    /// Builds a demand without using any cache.
    #[cfg(test)]
    pub(crate) fn new(spec: &'a TaskSpec, endpoint: Option<&EndpointSpec>) -> Demand<'a> {
        let rules = PlacementRules::new(spec, Features::default(), 0);
        Demand::with(spec, endpoint, Arc::new(rules))
    }

    /// The demand of a service's next task, without using any cache.
    pub(crate) fn of(spec: &'a ServiceSpec) -> Demand<'a> {
        let rules = Arc::new(PlacementRules::new(&spec.task, Features::default(), 0));
        Demand::with(&spec.task, spec.endpoint.as_ref(), rules)
    }

    /// The number of its placement rules.
    pub(crate) fn number(&self) -> u64 {
        self.rules.number()
    }

    /// The checks that one node takes.
    pub(crate) fn checks(&self) -> usize {
        let constraints = self.rules.constraints.iter();
        let constraints: usize = constraints.map(|it| it.shared.len() + it.own.len()).sum();
        let lists = self.platforms.len() + self.generic.len() + self.ports.len();
        1 + constraints + self.rules.spread_keys.len() + lists
    }

    /// `rules` must have been built from `spec`.
    pub(crate) fn with(
        spec: &'a TaskSpec,
        endpoint: Option<&EndpointSpec>,
        rules: Arc<PlacementRules>,
    ) -> Demand<'a> {
        let placement = spec.placement.as_ref();
        let mut ports = Vec::from_iter(ports::wanted(endpoint));
        ports.sort_unstable();
        Demand {
            asked: spec.reservations(),
            generic: spec.generic_reservations(),
            rules,
            platforms: spec.platforms(),
            needs_privileges: needs_privileges(spec),
            ports,
            max_replicas: placement.map_or(0, |p| p.max_replicas),
        }
    }

    /// The first filter that rejects the node, if any.
    pub(crate) fn refused_by(&self, seen: &NodeWithUsage<'_>) -> Option<Filter> {
        self.refusals(seen).next()
    }

    /// All filters that reject the node, in order.
    pub(crate) fn refusals(&self, seen: &NodeWithUsage<'_>) -> impl Iterator<Item = Filter> {
        let all = Filter::ALL.into_iter();
        all.filter(move |filter| !self.passes(*filter, seen))
    }

    fn passes(&self, filter: Filter, seen: &NodeWithUsage<'_>) -> bool {
        let node = seen.node;
        match filter {
            Filter::Ready => takes_tasks(node),
            Filter::Resources => {
                store::fits(node, seen.reserved, self.asked) && self.gets_generic(seen)
            }
            Filter::Constraint => self.rules.constraints.as_ref().is_some_and(|c| {
                let all = c.shared.iter().chain(&c.own);
                all.into_iter().all(|c| c.matches(node))
            }),
            Filter::Platform => self.runs_on(node),
            Filter::Policy => self.is_allowed_on(node),
            Filter::Version => self.is_new_enough(node),
            Filter::Disk => !node.disk_nearly_full(),
            Filter::HostPorts => !seen.ports_taken,
            Filter::MaxReplicas => self.allows_another(seen.of_service),
        }
    }

    /// The requirements that a node rejected by `filter` does not meet.
    pub(crate) fn lacks(
        &self,
        filter: Filter,
        seen: &NodeWithUsage<'_>,
    ) -> Vec<UnmetRequirement<'_>> {
        match filter {
            Filter::Constraint => {
                let all = self.rules.constraints.iter();
                let all = all.flat_map(|c| c.shared.iter().chain(&c.own));
                let unmet = all.filter(|constraint| !constraint.matches(seen.node));
                unmet.map(UnmetRequirement::Constraint).collect()
            }
            Filter::Resources => {
                let Resources {
                    nano_cpus,
                    memory_bytes,
                } = self.asked;
                let fits = |asked: Resources| store::fits(seen.node, seen.reserved, asked);
                let cpus = Resources {
                    memory_bytes: 0,
                    ..self.asked
                };
                let memory = Resources {
                    nano_cpus: 0,
                    ..self.asked
                };
                let cpus = (!fits(cpus)).then_some(UnmetRequirement::Cpus(nano_cpus));
                let memory = (!fits(memory)).then_some(UnmetRequirement::Memory(memory_bytes));
                let gets = |asked: &GenericResource| {
                    let asked = std::slice::from_ref(asked);
                    match seen.generic {
                        Some(in_use) => in_use.claim(seen.node, asked).is_some(),
                        None => GenericUse::default().claim(seen.node, asked).is_some(),
                    }
                };
                let generic = self.generic.iter().filter(|asked| !gets(asked));
                let generic = generic.map(UnmetRequirement::Generic);
                cpus.into_iter().chain(memory).chain(generic).collect()
            }
            Filter::Platform => self
                .platforms
                .iter()
                .map(UnmetRequirement::Platform)
                .collect(),
            Filter::Ready
            | Filter::Version
            | Filter::Policy
            | Filter::Disk
            | Filter::HostPorts
            | Filter::MaxReplicas => Vec::new(),
        }
    }

    fn gets_generic(&self, seen: &NodeWithUsage<'_>) -> bool {
        self.generic.is_empty() || self.claim(seen.node, seen.generic).is_some()
    }

    /// The generic resources that a task would get on `node`, given those in use.
    pub(crate) fn claim(
        &self,
        node: &Node,
        in_use: Option<&GenericUse>,
    ) -> Option<Vec<GenericResource>> {
        match in_use {
            _ if self.generic.is_empty() => Some(Vec::new()),
            Some(in_use) => in_use.claim(node, self.generic),
            None => GenericUse::default().claim(node, self.generic),
        }
    }

    /// Whether `node` passes the checks that are the same for its whole class. `kinds` lists the generic resources
    /// that it has, whether free or not.
    pub(crate) fn suits_class_of(&self, node: &Node, kinds: &[String]) -> bool {
        let constraints = self.rules.constraints.as_ref();
        let has_kind = |g: &GenericResource| kinds.contains(&g.kind);
        constraints.is_some_and(|c| c.shared.iter().all(|c| c.matches(node)))
            && self.runs_on(node)
            && self.is_new_enough(node)
            && self.is_allowed_on(node)
            && self.generic.iter().all(|g| is_nothing(g) || has_kind(g))
    }

    /// Whether `node` passes the node-specific constraints.
    pub(crate) fn suits_itself(&self, node: &Node) -> bool {
        let constraints = self.rules.constraints.as_ref();
        constraints.is_some_and(|c| c.own.iter().all(|c| c.matches(node)))
    }

    /// Whether [`Demand::suits_itself`] has anything to check.
    pub(crate) fn asks_for_own(&self) -> bool {
        let constraints = self.rules.constraints.as_ref();
        constraints.is_none_or(|c| !c.own.is_empty())
    }

    /// Whether `node` passes all filters that do not depend on its tasks.
    pub(crate) fn suits(&self, node: &Node) -> bool {
        [
            Filter::Constraint,
            Filter::Platform,
            Filter::Version,
            Filter::Policy,
        ]
        .into_iter()
        .all(|filter| {
            let seen = NodeWithUsage {
                node,
                reserved: Resources::default(),
                generic: None,
                of_service: 0,
                ports_taken: false,
            };
            self.passes(filter, &seen)
        })
    }

    /// Whether a service with `of_service` active tasks on a node may have one more there.
    pub(crate) fn allows_another(&self, of_service: u64) -> bool {
        self.max_replicas == 0 || of_service < self.max_replicas
    }

    /// The ID, or else the host name, that a constraint restricts the task to.
    pub(crate) fn names_node(&self) -> Option<Named<'_>> {
        let own = self.rules.constraints.as_ref().map_or(&[][..], |c| &c.own);
        let wanted = |key: &str| {
            let with_key = own.iter().filter(|c| c.key().eq_ignore_ascii_case(key));
            with_key.filter_map(|c| c.wanted()).next()
        };
        let id = wanted("node.id").map(Named::Id);
        id.or_else(|| wanted("node.hostname").map(Named::Host))
    }

    /// The labels to spread over, outermost first.
    pub(crate) fn spread_keys(&self) -> &[LabelKey] {
        &self.rules.spread_keys
    }

    /// The labels that must have a specific value, in lower case.
    pub(crate) fn label_values(&self) -> impl Iterator<Item = (LabelKey, String)> {
        let shared = self
            .rules
            .constraints
            .as_ref()
            .map_or(&[][..], |c| &c.shared);
        shared.iter().filter_map(|c| {
            let key = LabelKey::from_constraint(c.key())?;
            Some((key, c.wanted()?.to_ascii_lowercase()))
        })
    }

    fn runs_on(&self, node: &Node) -> bool {
        let has = node.description.as_ref().map(|d| &d.platform);
        let suits = |wanted: &Platform| has.is_some_and(|has| wanted.runs_on(has));
        self.platforms.is_empty() || self.platforms.iter().any(suits)
    }

    fn is_new_enough(&self, node: &Node) -> bool {
        node.features().has_all(self.rules.features)
    }

    fn is_allowed_on(&self, node: &Node) -> bool {
        let allows = || {
            node.description
                .as_ref()
                .is_some_and(|d| d.allows_privileged)
        };
        !self.needs_privileges || allows()
    }
}

/// A requirement that a node does not meet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum UnmetRequirement<'a> {
    Constraint(&'a Constraint),
    /// Billionths of a CPU.
    Cpus(i64),
    /// Bytes.
    Memory(i64),
    Generic(&'a GenericResource),
    Platform(&'a Platform),
}

/// The node that a constraint names. The comparison ignores case.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Named<'a> {
    Id(&'a str),
    Host(&'a str),
}

/// Whether a node accepts new tasks at all.
pub(crate) fn takes_tasks(node: &Node) -> bool {
    node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
}

/// Whether a spec needs devices or privileged mode.
pub(crate) fn needs_privileges(spec: &TaskSpec) -> bool {
    spec.container.privileged || !spec.container.devices.is_empty()
}

/// The features that a task needs on its own node.
pub(crate) fn needed_features(view: &Store) -> Features {
    Features::default().with(Feature::ClosedClones, view.is_closed())
}

fn is_nothing(asked: &GenericResource) -> bool {
    matches!(asked.value, model::task::GenericValue::Discrete(n) if n <= 0)
}
