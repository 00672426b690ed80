//! Which nodes make copies of images, and when a new image has enough of them.

use super::{Directory, Reporter};
use model::service::RegistryAuth;
use model::{Availability, Node, NodeId, NodeState, Role, ServiceId, TaskSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use store::Store;

/// The number of nodes that hold a pinned image, so that it survives a failure while another node is being serviced.
pub const COPIES: usize = 3;
/// The number of managers that hold an image from a registry, which is itself a copy.
const PULLED_COPIES: usize = 2;
/// After this many nodes have failed to copy an image, the cause is likely common to all, such as a closed port, and
/// a deploy stops waiting.
const FAILURES_TO_GIVE_UP: usize = 2;

/// The most images times nodes up to which every node is told of all images. Each new image sends that list to each node
/// again, which is some 6 MB at this limit.
const MAX_LISTED: usize = 50_000;

/// What the leader asks of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    /// The images about which nodes report.
    pub report: BTreeSet<String>,
    /// Those of them that are pinned.
    pub pinned: BTreeSet<String>,
    /// In a large swarm, the only nodes that report about images from registries: the managers.
    only: Option<BTreeSet<NodeId>>,
    /// The images that each node must get. Only managers get references, and so credentials.
    copies: BTreeMap<NodeId, BTreeMap<String, Option<RegistryAuth>>>,
}

impl Orders {
    /// Whether a node reports about all of [`Orders::report`], and not only about [`Orders::pinned`].
    pub fn reports_all(&self, node: &NodeId) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(node))
    }

    /// The images that a node must get, with the credentials for those that it pulls.
    pub fn of<'a>(
        &'a self,
        node: &NodeId,
    ) -> impl Iterator<Item = (&'a str, Option<&'a RegistryAuth>)> + use<'a> {
        let copies = self.copies.get(node).into_iter().flatten();
        copies.map(|(image, auth)| (image.as_str(), auth.as_ref()))
    }
}

/// The images that the service's remaining tasks have run.
fn run_by_tasks<'a>(view: &'a Store, service: &'a ServiceId) -> impl Iterator<Item = &'a str> {
    view.tasks_of_service(service)
        .filter(|task| task.running_at.is_some() || task.status.had_process())
        .filter_map(|task| task.spec.exact_image())
}

/// Of the `suitable` nodes, those that must get an image so that `wanted` of them have it.
fn choose<'a>(
    suitable: impl Iterator<Item = (&'a Node, &'a Reporter)>,
    image: &str,
    wanted: usize,
) -> Vec<&'a Node> {
    let (holders, mut others): (Vec<_>, Vec<_>) =
        suitable.partition(|(_, it)| it.holdings.held.contains_key(image));
    if holders.len() >= wanted {
        return Vec::new();
    }
    others.retain(|(node, it)| {
        node.status.state == NodeState::Ready && !it.holdings.failed.contains(image)
    });
    // Managers are replaced least often. The hash spreads images over the rest, and keeps the choice stable.
    others.sort_by_cached_key(|(node, _)| {
        let mut hasher = DefaultHasher::new();
        (image, node.id.as_str()).hash(&mut hasher);
        (
            is_drained(node),
            node.role != Role::Manager,
            hasher.finish(),
        )
    });
    let chosen = others.into_iter().take(wanted - holders.len());
    chosen.map(|(node, _)| node).collect()
}

/// The managers that must pull an image. Drained ones do too, because only managers can tell its ID.
fn pullers<'a>(
    managers: &[(&'a Node, &'a Reporter)],
    reference: &str,
    task: &TaskSpec,
) -> Vec<&'a Node> {
    let platforms = task.platforms();
    let suits = |node: &Node| {
        let has = node.description.as_ref().map(|it| &it.platform);
        let runs = has.is_some_and(|has| platforms.iter().any(|it| it.runs_on(has)));
        platforms.is_empty() || runs
    };
    let suitable = managers.iter().copied().filter(|it| suits(it.0));
    choose(suitable, reference, PULLED_COPIES)
}

fn is_drained(node: &Node) -> bool {
    node.spec.availability == Availability::Drain
}

impl Directory {
    /// Remembers the images that each service has run, for as long as it names them, because tasks get removed.
    pub fn note_runs(&mut self, view: &Store) {
        self.has_run.retain(|id, _| view.service(id).is_some());
        for service in view.services() {
            let named = service.specs_with_history();
            let named = BTreeSet::from_iter(named.filter_map(|spec| spec.task.exact_image()));
            let noted = self.has_run.entry(service.id.clone()).or_default();
            noted.retain(|image| named.contains(image.as_str()));
            // Only the images that are not noted yet need a look at the tasks.
            for image in named {
                if !noted.contains(image) && run_by_tasks(view, &service.id).any(|it| it == image) {
                    noted.insert(image.to_owned());
                }
            }
        }
    }

    /// Whether a task of the service has run this image.
    pub(super) fn has_run(&self, view: &Store, service: &ServiceId, image: &str) -> bool {
        let noted = self.has_run.get(service);
        noted.is_some_and(|it| it.contains(image))
            || run_by_tasks(view, service).any(|it| it == image)
    }

    /// The orders for the current state. The image of a service's previous spec is copied too, for a rollback.
    pub fn orders(&self, view: &Store) -> Orders {
        let mut orders = Orders::default();
        let mut copied = BTreeSet::new();
        let managers = self.reporters(view).filter(|it| it.0.role == Role::Manager);
        let managers: Vec<_> = managers.collect();
        for service in view.services() {
            let named = service.specs_with_history();
            let named = named.filter_map(|spec| spec.task.exact_image());
            orders.report.extend(named.map(str::to_owned));
            let pins = service.specs_with_history();
            let pins = pins.filter_map(|spec| spec.task.pinned_id());
            orders.pinned.extend(pins.map(str::to_owned));
            for spec in service.specs_in_use().chain(&service.previous_spec) {
                let Some(image) = spec.task.exact_image() else {
                    continue;
                };
                let is_pinned = spec.task.image_pin.is_some();
                let is_wanted = is_pinned
                    || (service.spec.shares_image()
                        && service.spec.task.exact_image() == Some(image)
                        && self.has_run(view, &service.id, image));
                if !is_wanted || !copied.insert(image) {
                    continue;
                }
                let (nodes, auth) = match is_pinned {
                    true => (self.copiers(view, image), None),
                    false => (
                        pullers(&managers, image, &spec.task),
                        spec.registry_auth.clone(),
                    ),
                };
                for node in nodes {
                    let of_node = orders.copies.entry(node.id.clone()).or_default();
                    of_node.insert(image.to_owned(), auth.clone());
                }
            }
        }
        // A stack can return to any of its revisions, and no registry has these images.
        let of_stacks = view.stacks().flat_map(|it| it.specs());
        for id in of_stacks
            .filter_map(|it| it.task.pinned_id())
            .filter(|id| copied.insert(*id))
        {
            orders.report.insert(id.to_owned());
            orders.pinned.insert(id.to_owned());
            for node in self.copiers(view, id) {
                let of_node = orders.copies.entry(node.id.clone()).or_default();
                of_node.insert(id.to_owned(), None);
            }
        }
        if orders.report.len() * view.nodes().len() > MAX_LISTED {
            orders.only = Some(managers.iter().map(|it| it.0.id.clone()).collect());
        }
        orders
    }

    /// The nodes that must fetch a pinned image. A drained node may be about to go, so its copy does not count.
    fn copiers<'a>(&'a self, view: &'a Store, id: &str) -> Vec<&'a Node> {
        let serving = || self.reporters(view).filter(|(_, it)| it.holdings.port != 0);
        if !serving().any(|(_, it)| it.has.contains_key(id)) {
            return Vec::new();
        }
        choose(serving().filter(|it| !is_drained(it.0)), id, COPIES)
    }

    /// Whether a task may start on `node`, which has the pinned image: the copies exist or cannot be made, or the image
    /// is not new. So a replacement never waits.
    pub fn is_copied(&self, view: &Store, node: &NodeId, id: &str) -> bool {
        let users = view.services().filter(|service| {
            let mut specs = service.specs_with_history();
            specs.any(|spec| spec.task.pinned_id() == Some(id))
        });
        let users: Vec<_> = users.collect();
        if users.is_empty() || users.iter().any(|it| self.has_run(view, &it.id, id)) {
            return true;
        }
        // Until this report has arrived, the directory may know no holder at all.
        if !self.has(node, id) {
            return false;
        }
        let failed = self.reporters(view);
        let failed = failed.filter(|(_, it)| it.holdings.failed.contains(id));
        failed.count() >= FAILURES_TO_GIVE_UP || self.copiers(view, id).is_empty()
    }
}
