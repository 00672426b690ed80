//! One thread with its own runtime, table and connections to tasks. A request touches no other thread's memory.

use crate::auth::Users;
use crate::catalog::Changes;
use crate::server::Shared;
use crate::service::{Served, Tasks};
use crate::upstream;
use model::routing::{Egress, RouteCounters, RoutedService, RouterSettings};
use model::{SecretOrConfigId, ServiceId};
use routes::table::Table;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Work for a thread. The channel is unbounded, but the limit on connections bounds it in effect, because only new
/// connections are sent without waiting for a result.
pub(crate) type Job = Box<dyn FnOnce(&Rc<Worker>) + Send>;

#[derive(Default)]
struct Service {
    spec: Option<Arc<RoutedService>>,
    routes: Vec<Rc<Served>>,
    tasks: Rc<RefCell<Tasks>>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) settings: Arc<RouterSettings>,
    pub(crate) egress: Egress,
    pub(crate) table: Table<Rc<Served>>,
    pub(crate) users: BTreeMap<SecretOrConfigId, Arc<Users>>,
    services: BTreeMap<ServiceId, Service>,
    /// The services by their stacks and names.
    names: BTreeMap<(String, String), ServiceId>,
}

impl State {
    /// The route that the service of `old` has now for the same host and path.
    pub(crate) fn current(&self, old: &Served) -> Option<&Rc<Served>> {
        let routes = &self.services.get(&old.service.id)?.routes;
        routes.iter().find(|it| it.route().is_at(old.route()))
    }

    /// A route by which the service with this stack and name is reached at `port`.
    pub(crate) fn route_to(&self, name: &(String, String), port: u16) -> Option<&Rc<Served>> {
        let routes = &self.services.get(self.names.get(name)?)?.routes;
        routes.iter().find(|it| it.route().port == port)
    }
}

pub(crate) struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) state: RefCell<State>,
    /// The requests in progress of each client address that has a connection to this thread.
    pub(crate) requests: RefCell<BTreeMap<IpAddr, Rc<Cell<usize>>>>,
    /// The requests that wait for a task, of all services.
    pub(crate) queued: Cell<usize>,
    pub(crate) is_draining: Cell<bool>,
    /// Notified when `is_draining` is set.
    pub(crate) drain: Notify,
    /// Whether new requests are refused.
    pub(crate) is_closed: Cell<bool>,
    /// Notified when `is_closed` is set.
    pub(crate) closure: Notify,
    /// When this thread last logged a task's failure.
    pub(crate) warned: Cell<Option<Instant>>,
    /// The loops that accept connections. Only the first thread has any.
    pub(crate) acceptors: RefCell<Vec<JoinHandle<()>>>,
}

/// Starts a thread, which ends with its connections when all senders are gone.
pub(crate) fn start(shared: Arc<Shared>) -> io::Result<mpsc::UnboundedSender<Job>> {
    let (sender, mut jobs) = mpsc::unbounded_channel::<Job>();
    let (report, started) = std::sync::mpsc::channel();
    std::thread::Builder::new()
        .name("router".into())
        .spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_io()
                .enable_time()
                .build_local(Default::default());
            let runtime = match runtime {
                Ok(runtime) => runtime,
                Err(error) => return drop(report.send(error)),
            };
            drop(report);
            let worker = Rc::new(Worker {
                shared,
                state: RefCell::default(),
                requests: RefCell::default(),
                queued: Cell::new(0),
                is_draining: Cell::new(false),
                drain: Notify::new(),
                is_closed: Cell::new(false),
                closure: Notify::new(),
                warned: Cell::new(None),
                acceptors: RefCell::default(),
            });
            runtime.block_on(async {
                while let Some(job) = jobs.recv().await {
                    job(&worker);
                }
            });
        })?;
    started.recv().map_or(Ok(sender), Err)
}

/// Runs `work` on this thread. A panic ends only `work`.
pub(crate) fn spawn(work: impl Future + 'static) {
    let work = isolation::catch_async(work);
    tokio::task::spawn_local(async move { drop(work.await) });
}

/// Lets hyper start its tasks with [`spawn`].
#[derive(Clone, Copy)]
pub(crate) struct Local;

impl<F: Future + 'static> hyper::rt::Executor<F> for Local {
    fn execute(&self, work: F) {
        spawn(work);
    }
}

impl Worker {
    pub(crate) fn trusts(&self, peer: IpAddr) -> bool {
        routes::client::is_in(&self.state.borrow().settings.trusted_proxies, peer)
    }

    pub(crate) fn apply(self: &Rc<Self>, changes: &Changes) {
        let state = &mut *self.state.borrow_mut();
        if let Some(settings) = &changes.settings {
            state.settings = settings.clone();
        }
        if state.egress != changes.egress {
            state.egress = changes.egress.clone();
            for service in state.services.values() {
                service
                    .tasks
                    .borrow()
                    .ready
                    .iter()
                    .for_each(|it| it.close_idle());
            }
        }
        for (id, users) in &changes.users {
            match users {
                Some(users) => state.users.insert(id.clone(), users.clone()),
                None => state.users.remove(id),
            };
        }
        for (id, spec) in &changes.services {
            let service = state.services.entry(id.clone()).or_default();
            let previous = std::mem::take(&mut service.routes);
            for old in &previous {
                state
                    .table
                    .remove(&old.route().host, |it| Rc::ptr_eq(it, old));
            }
            let name = |it: &Arc<RoutedService>| (it.stack.clone(), it.name.clone());
            if let Some(old) = service
                .spec
                .as_ref()
                .map(name)
                .filter(|it| state.names.get(it) == Some(id))
            {
                state.names.remove(&old);
            }
            state
                .names
                .extend(spec.as_ref().map(|it| (name(it), id.clone())));
            service.spec.clone_from(spec);
            let Some(spec) = spec else { continue };
            for (index, route) in spec.routes.iter().enumerate() {
                let served = Rc::new(Served::new(spec, index, &service.tasks, &previous));
                state.table.insert(&route.host, &route.path, served.clone());
                service.routes.push(served);
            }
        }
        for (id, tasks) in &changes.tasks {
            let service = state.services.entry(id.clone()).or_default();
            for task in service.tasks.borrow_mut().replace(tasks) {
                upstream::retire(self, task, service.spec.is_some());
            }
        }
        for id in changes
            .services
            .iter()
            .map(|(id, _)| id)
            .chain(changes.tasks.keys())
        {
            let Some(service) = state.services.get(id) else {
                continue;
            };
            let canaries = service.spec.as_ref().map_or(&[][..], |it| &it.canaries);
            service.tasks.borrow_mut().set_canaries(canaries);
            let is_unused = |it: &Tasks| it.ready.is_empty() && !it.queue.expects_task();
            if service.spec.is_none() && is_unused(&service.tasks.borrow()) {
                state.services.remove(id);
            }
        }
    }

    pub(crate) fn counters(&self) -> Vec<RouteCounters> {
        let state = self.state.borrow();
        let routes = state.services.values().flat_map(|it| &it.routes);
        routes.map(|it| it.counters.borrow().clone()).collect()
    }

    pub(crate) fn begin_drain(&self) {
        self.acceptors.take().iter().for_each(JoinHandle::abort);
        self.is_draining.set(true);
        self.drain.notify_waiters();
    }

    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        self.closure.notify_waiters();
    }
}
