//! The leader's directory of which node holds which image. [`leader::images`] makes the decisions.

mod client;
mod service;

pub(crate) use service::ImageDirectoryService;

use crate::machine::Machine;
use crate::mailboxes::{self, Mailboxes};
use leader::images::{Directory, Holdings, Orders};
use model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use store::{Event, Store};
use tokio::sync::{Notify, watch};
use wire::pb::image_directory::CopyOrder;

/// The least pause after each computation of the orders, which reads all services. Changes during it are merged.
const ORDERS_PAUSE: Duration = Duration::from_millis(20);

/// The directory, and the orders that follow from it.
pub(crate) struct ImageDirectory {
    machine: Arc<Machine>,
    state: Mutex<State>,
    changed: Notify,
    orders: watch::Sender<Arc<Orders>>,
    mailboxes: Mailboxes<OwnOrders>,
}

/// The orders of one node. The list is shared, and keeps its address until it changes, which makes comparisons cheap.
#[derive(PartialEq)]
struct OwnOrders {
    report: Arc<BTreeSet<String>>,
    copies: Vec<CopyOrder>,
}

#[derive(Default)]
struct State {
    directory: Directory,
    /// The number of each node's latest call. An earlier call may end long after it.
    calls: BTreeMap<NodeId, u64>,
    last_call: u64,
}

impl ImageDirectory {
    pub(crate) fn new(machine: Arc<Machine>) -> ImageDirectory {
        ImageDirectory {
            machine,
            state: Mutex::default(),
            changed: Notify::new(),
            orders: watch::Sender::default(),
            mailboxes: Mailboxes::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        isolation::lock(&self.state)
    }

    /// Runs `ask` on the directory, the replicated state and the latest orders.
    pub(crate) fn with<T>(&self, ask: impl FnOnce(&mut Directory, &Store, &Orders) -> T) -> T {
        let orders = Arc::clone(&self.orders.borrow());
        ask(&mut self.lock().directory, &self.machine.view(), &orders)
    }

    /// Changes after each change of the directory.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<Orders>> {
        self.orders.subscribe()
    }

    fn open(&self, node: &NodeId) -> u64 {
        let mut state = self.lock();
        state.last_call += 1;
        let call = state.last_call;
        state.calls.insert(node.clone(), call);
        call
    }

    /// Records a report, or with `None` the end of a call.
    fn note(&self, node: &NodeId, call: u64, holdings: Option<Holdings>) {
        let mut state = self.lock();
        if state.calls.get(node) != Some(&call) {
            return;
        }
        match holdings {
            Some(holdings) => state.directory.report(node, holdings),
            None => {
                state.directory.forget(node);
                state.calls.remove(node);
            }
        }
        self.changed.notify_one();
    }

    /// Keeps the orders up to date. On a follower, no node calls and nothing is computed.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut events = self.machine.events();
        let (mut all, mut pinned) = <(Arc<BTreeSet<String>>, Arc<BTreeSet<String>>)>::default();
        loop {
            let matters = tokio::select! {
                () = self.changed.notified() => true,
                // After a lag, anything may have changed.
                batch = events.recv() => batch.map_or(true, |it| it.events.iter().any(concerns_images)),
            };
            if !matters || self.lock().calls.is_empty() {
                continue;
            }
            events = events.resubscribe();
            let began = Instant::now();
            let orders = self.with(|directory, view, _| {
                directory.note_runs(view);
                directory.orders(view)
            });
            for (shared, new) in [(&mut all, &orders.report), (&mut pinned, &orders.pinned)] {
                if **shared != *new {
                    *shared = Arc::new(new.clone());
                }
            }
            // A node that has its orders may ask for sources at once.
            let orders = Arc::new(orders);
            self.orders.send_replace(Arc::clone(&orders));
            self.mailboxes.deliver(|node, last| {
                let report = if orders.reports_all(node) {
                    &all
                } else {
                    &pinned
                };
                let own = OwnOrders {
                    report: Arc::clone(report),
                    copies: service::copies_of(&orders, node),
                };
                (last != Some(&own)).then_some(own)
            });
            mailboxes::rest(began, ORDERS_PAUSE).await;
        }
    }
}

fn concerns_images(event: &Event) -> bool {
    match event {
        Event::Node(_) | Event::Stack(_) => true,
        Event::Service(service) => {
            let versions = service.old.iter().chain(&service.new);
            let mut specs = versions.flat_map(|it| it.specs_with_history());
            specs.any(|spec| spec.task.exact_image().is_some())
        }
        Event::Task(task) => task.new.as_ref().is_some_and(|task| {
            task.status.state >= model::TaskState::Running && task.spec.exact_image().is_some()
        }),
        _ => false,
    }
}
