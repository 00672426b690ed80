//! The directory of images: which node holds which image, who may fetch it, and from where.
//!
//! Nothing here is in the log, because nodes report again to each new leader. An *image* is what
//! [`model::TaskSpec::exact_image`] returns: the ID of a pin, or a reference with a digest.
//!
//! A node may fetch an image only for a task or a copy order, and only managers are believed about the ID of a digest.

mod copies;

pub use copies::{COPIES, Orders};

use model::image::HeldImage;
use model::{Node, NodeId, NodeState, Role, ServiceId, TaskSpec};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The most sources of each kind in one answer. More would not make a fetch faster or more likely to succeed.
const MAX_SOURCES: usize = 8;
/// The nodes to which one node sends an image at a time. The `peers` crate enforces it.
const RECEIVERS: usize = 2;

/// What a node reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holdings {
    /// The port on which it serves images; 0 for none.
    pub port: u16,
    /// The IDs of the images that it has.
    pub held: BTreeMap<String, String>,
    /// The images that it recently failed to copy.
    pub failed: BTreeSet<String>,
}

/// A node from which an image can be fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The node.
    pub node: NodeId,
    /// Its name.
    pub hostname: String,
    /// Its address.
    pub addr: String,
    /// The port on which it serves images.
    pub port: u16,
    /// Whether it is still fetching the image itself.
    pub partial: bool,
}

/// Why a node gets no sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSources {
    /// It has no task of the image and no order to copy it.
    NotNeeded,
    /// No manager of its platform has reported the ID of this reference.
    UnknownId,
}

/// The leader's knowledge of images.
#[derive(Debug, Default)]
pub struct Directory {
    nodes: BTreeMap<NodeId, Reporter>,
    /// See [`Directory::note_runs`].
    has_run: BTreeMap<ServiceId, BTreeSet<String>>,
    /// Counts reports and requests, to remember their order.
    turn: u64,
}

#[derive(Debug, Default)]
struct Reporter {
    holdings: Holdings,
    /// The turn at which it first reported each ID.
    has: BTreeMap<String, u64>,
    /// The turn at which it first asked for each ID that it lacks.
    asked: BTreeMap<String, u64>,
}

impl Directory {
    /// Replaces what a node has reported.
    pub fn report(&mut self, node: &NodeId, holdings: Holdings) {
        self.turn += 1;
        let reporter = self.nodes.entry(node.clone()).or_default();
        let since = |id: &String| reporter.has.get(id).copied().unwrap_or(self.turn);
        let ids = holdings.held.values();
        let has: BTreeMap<_, _> = ids.map(|id| (id.clone(), since(id))).collect();
        let is_open = |id: &String| !has.contains_key(id) && !holdings.failed.contains(id);
        reporter.asked.retain(|id, _| is_open(id));
        (reporter.has, reporter.holdings) = (has, holdings);
    }

    /// Forgets a node whose connection has ended.
    pub fn forget(&mut self, node: &NodeId) {
        self.nodes.remove(node);
    }

    /// The port of each node that has reported; 0 if it could not listen.
    pub fn ports(&self) -> BTreeMap<NodeId, u16> {
        let port = |(id, it): (&NodeId, &Reporter)| (id.clone(), it.holdings.port);
        self.nodes.iter().map(port).collect()
    }

    /// Whether a node has reported the image with this ID.
    pub fn has(&self, node: &NodeId, id: &str) -> bool {
        (self.nodes.get(node)).is_some_and(|it| it.has.contains_key(id))
    }

    /// The nodes that have reported and are not down.
    fn reporters<'a>(&'a self, view: &'a Store) -> impl Iterator<Item = (&'a Node, &'a Reporter)> {
        self.nodes.iter().filter_map(|(id, reporter)| {
            let node: &Node = view.node(id)?;
            (node.status.state != NodeState::Down).then_some((node, reporter))
        })
    }

    /// The ID of a reference for a node. Only managers are believed, or a worker could make others run its own image.
    fn id_of<'a>(&'a self, view: &'a Store, reference: &str, asker: &NodeId) -> Option<&'a str> {
        let platform = |node: &'a Node| node.description.as_ref().map(|it| &it.platform);
        let wanted = platform(view.node(asker)?);
        self.reporters(view)
            .filter(|(node, _)| node.role == Role::Manager && platform(node) == wanted)
            .find_map(|(_, reporter)| reporter.holdings.held.get(reference))
            .map(String::as_str)
    }

    /// The images that a node's tasks, incoming volumes, standbys and orders entitle it to, each with its ID if that is known.
    fn needs<'a>(
        &'a self,
        view: &'a Store,
        orders: &'a Orders,
        node: &'a NodeId,
    ) -> impl Iterator<Item = (&'a str, Option<&'a str>)> {
        let tasks = view.tasks_on_node(node);
        let tasks = tasks.filter(|task| task.holds_resources());
        // This examines all slots, so it is skipped if a task answers the caller's question.
        let for_volumes = std::iter::once_with(move || {
            let mut incoming = scheduler::incoming_volumes(view, node);
            let standbys = view.claims().filter(|it| it.standby_on(node).is_some());
            incoming.extend(standbys.map(|it| it.volume.clone()));
            match incoming.is_empty() {
                true => Vec::new(),
                false => scheduler::mounters(view, &incoming),
            }
        });
        let specs = tasks.map(|task| (&task.service, &task.spec));
        let specs = specs.chain(
            for_volumes
                .flatten()
                .map(|it| (&it.service.id, &it.spec.task)),
        );
        let of_tasks = specs.filter_map(move |(service, spec)| {
            let image = spec.exact_image()?;
            if spec.image_pin.is_some() {
                return Some((image, Some(image)));
            }
            // Otherwise a service could get another one's private image without credentials, just by naming it.
            let service = view.service(service)?;
            (service.spec.shares_image() && self.has_run(view, &service.id, image))
                .then(|| (image, self.id_of(view, image, node)))
        });
        let ordered = orders.of(node).map(|(image, _)| image);
        of_tasks.chain(ordered.map(|image| (image, Some(image))))
    }

    /// Whether a node may fetch the image with this ID.
    pub fn may_fetch(&self, view: &Store, orders: &Orders, node: &NodeId, id: &str) -> bool {
        self.needs(view, orders, node).any(|it| it.1 == Some(id))
    }

    /// The ID of an image and its sources: holders, then nodes that began to fetch before the asker. The latest come
    /// first, which takes the load off the origin. The last fetcher is the asker's parent in a binary tree.
    ///
    /// # Errors
    /// See [`NoSources`].
    pub fn find(
        &mut self,
        view: &Store,
        orders: &Orders,
        asker: &NodeId,
        image: &str,
    ) -> Result<(String, Vec<Source>), NoSources> {
        let needs = self.needs(view, orders, asker);
        let needs: BTreeMap<_, _> = needs.map(|it| (it.0, it.1.map(str::to_owned))).collect();
        let id = needs.get(image).ok_or(NoSources::NotNeeded)?.clone();
        let id = id.ok_or(NoSources::UnknownId)?;
        let needed: BTreeSet<String> = needs.into_values().flatten().collect();
        self.turn += 1;
        let mut turn = self.turn;
        if let Some(reporter) = self.nodes.get_mut(asker) {
            reporter.asked.retain(|id, _| needed.contains(id));
            turn = *reporter.asked.entry(id.clone()).or_insert(turn);
        }
        let (mut holders, mut fetchers) = (Vec::new(), Vec::new());
        for (node, reporter) in self.reporters(view) {
            if node.id == *asker || reporter.holdings.port == 0 {
                continue;
            }
            let source = |partial| Source {
                node: node.id.clone(),
                hostname: node.hostname().to_owned(),
                addr: node.status.addr.clone(),
                port: reporter.holdings.port,
                partial,
            };
            if let Some(since) = reporter.has.get(&id) {
                holders.push((*since, source(false)));
            } else if let Some(since) = reporter.asked.get(&id).filter(|since| **since < turn)
                && self.may_fetch(view, orders, &node.id, &id)
            {
                fetchers.push((*since, source(true)));
            }
        }
        // Until a holder has reported, nodes that waited for each other would only take the wrong places in the tree.
        if holders.is_empty() {
            return Ok((id, Vec::new()));
        }
        holders.sort_by_key(|it| Reverse(it.0));
        holders.truncate(MAX_SOURCES);
        fetchers.sort_by_key(|it| it.0);
        // The origin is spared if there are other holders.
        let served_by_holders = RECEIVERS * (holders.len() - 1).max(1);
        let parent = fetchers.len().saturating_sub(served_by_holders) / RECEIVERS;
        let fetchers = fetchers.into_iter().skip(parent).take(MAX_SOURCES).rev();
        let sources = holders.into_iter().chain(fetchers);
        Ok((id, sources.map(|it| it.1).collect()))
    }

    /// The images that services name, or only the pinned one with this ID.
    pub fn list(&self, view: &Store, only: Option<&str>) -> Vec<HeldImage> {
        let mut images = BTreeMap::<&str, HeldImage>::new();
        for service in view.services() {
            for spec in service.specs_with_history() {
                let image = spec.task.exact_image();
                let Some(image) = image.filter(|it| only.is_none_or(|only| only == *it)) else {
                    continue;
                };
                let entry = images.entry(image);
                let held = entry.or_insert_with(|| self.held(view, image, &spec.task));
                let mut in_use = service.specs_in_use();
                held.is_current |= in_use.any(|it| it.task.exact_image() == Some(image));
                if held.services.last() != Some(&spec.name) {
                    held.services.push(spec.name.clone());
                }
            }
        }
        for spec in view.stacks().flat_map(|it| it.specs()) {
            if let Some(id) = spec
                .task
                .pinned_id()
                .filter(|it| only.is_none_or(|only| only == *it))
            {
                let held = images
                    .entry(id)
                    .or_insert_with(|| self.held(view, id, &spec.task));
                if !held.services.contains(&spec.name) {
                    held.services.push(spec.name.clone());
                }
            }
        }
        images.into_values().collect()
    }

    fn held(&self, view: &Store, image: &str, task: &TaskSpec) -> HeldImage {
        let holders = self.reporters(view);
        let holders = holders.filter(|(_, it)| it.holdings.held.contains_key(image));
        let nodes: Vec<NodeId> = holders.map(|(node, _)| node.id.clone()).collect();
        let believed = || nodes.iter().find_map(|node| self.id_of(view, image, node));
        let id = task.pinned_id().or_else(believed);
        HeldImage {
            name: task.container.image.clone(),
            id: id.unwrap_or_default().to_owned(),
            is_pinned: task.image_pin.is_some(),
            nodes,
            ..HeldImage::default()
        }
    }
}
