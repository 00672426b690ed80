//! One thread's copy of a service and its routes.

use crate::catalog::Ready;
use crate::queue::Queue;
use crate::upstream::Task;
use http::header::STRICT_TRANSPORT_SECURITY;
use http::{HeaderMap, HeaderName, HeaderValue};
use model::TaskId;
use model::route::{Route, Upstream};
use model::routing::{LATENCY_BOUNDS_MS, RouteCounters, RoutedService};
use routes::balance::{Load, Rotation};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The value of `Strict-Transport-Security`: one year. Subdomains are not included, because they may belong to others.
const HSTS: HeaderValue = HeaderValue::from_static("max-age=31536000");

/// A name for `text` that is the same on every router and does not reveal it.
pub(crate) fn opaque(text: &str) -> String {
    format!("{:016x}", hash(text))
}

fn hash(text: &str) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let first = digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    u64::from_be_bytes(*first)
}

/// The ready tasks of a service.
#[derive(Default)]
pub(crate) struct Tasks {
    /// The tasks. The first `canaries` of them are the canaries.
    pub(crate) ready: Vec<Rc<Task>>,
    canaries: usize,
    pub(crate) queue: Rc<Queue>,
}

impl Tasks {
    /// Replaces the list of tasks. The tasks that stay keep their connections, and the tasks that leave are returned.
    pub(crate) fn replace(&mut self, new: &Ready) -> Vec<Rc<Task>> {
        self.queue.follow(new);
        let old = self
            .ready
            .drain(..)
            .map(|it| ((it.id.clone(), it.address), it));
        let mut old: BTreeMap<_, _> = old.collect();
        let keep = |key| old.remove(key).unwrap_or_else(|| Rc::new(Task::new(key)));
        self.ready = new.tasks.iter().map(keep).collect();
        old.into_values().collect()
    }

    pub(crate) fn set_canaries(&mut self, canaries: &[TaskId]) {
        let canaries = BTreeSet::from_iter(canaries);
        self.ready
            .sort_by_cached_key(|it| !canaries.contains(&it.id));
        self.canaries = self.ready.partition_point(|it| canaries.contains(&it.id));
    }
}

/// A route in force. Requests keep it after it has left the table.
pub(crate) struct Served {
    pub(crate) service: Arc<RoutedService>,
    index: usize,
    tasks: Rc<RefCell<Tasks>>,
    /// The port and protocol of each task whose own spec differs from the route in these, as during an update.
    upstreams: BTreeMap<TaskId, Upstream>,
    has_two_protocols: bool,
    rotation: Cell<Rotation>,
    /// The response headers to set, or to remove.
    headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// The name of the cookie that binds a client to a task, if the route has the option `sticky`.
    pub(crate) cookie: Option<String>,
    /// The key under which requests count towards the route's rate limit. It changes with the limit, which so begins a new count.
    pub(crate) rate_key: u64,
    pub(crate) counters: Rc<RefCell<RouteCounters>>,
}

impl Served {
    /// Prepares the service's route at `index`. If `previous` has a route with the same host and path, its counters are
    /// continued.
    pub(crate) fn new(
        service: &Arc<RoutedService>,
        index: usize,
        tasks: &Rc<RefCell<Tasks>>,
        previous: &[Rc<Served>],
    ) -> Served {
        let route = &service.routes[index];
        let previous = previous
            .iter()
            .find(|it| it.route().host == route.host && it.route().path == route.path);
        let counters = previous.map(|it| it.counters.clone()).unwrap_or_default();
        counters.borrow_mut().service.clone_from(&service.name);
        counters.borrow_mut().route = route.key();
        // The leader has validated the headers, so none should be dropped here.
        let headers = route.headers.iter().filter_map(|(name, value)| {
            let value = HeaderValue::try_from(value).ok()?;
            Some((name.parse().ok()?, Some(value).filter(|it| !it.is_empty())))
        });
        let upstreams = service.upstreams.iter().flat_map(|group| {
            let upstream = group.upstreams.get(index).copied().unwrap_or_default();
            let tasks = group
                .tasks
                .iter()
                .filter(move |_| upstream != route.upstream());
            tasks.map(move |task| (task.clone(), upstream))
        });
        let upstreams = BTreeMap::from_iter(upstreams);
        Served {
            has_two_protocols: upstreams
                .values()
                .any(|it| it.port != 0 && it.h2c != route.h2c),
            upstreams,
            service: service.clone(),
            index,
            tasks: tasks.clone(),
            rotation: Cell::default(),
            rate_key: route
                .rate
                .map_or(0, |it| hash(&format!("{} {it:?}", route.key()))),
            headers: headers.collect(),
            cookie: route
                .sticky
                .then(|| format!("starling-{}", &opaque(&route.key())[..8])),
            counters,
        }
    }

    pub(crate) fn route(&self) -> &Route {
        &self.service.routes[self.index]
    }

    /// Whether it admits the same clients as `other`.
    pub(crate) fn admits_like(&self, other: &Served) -> bool {
        let (own, other) = (self.route(), other.route());
        (own.https, &own.allow, &own.auth) == (other.https, &other.allow, &other.auth)
            && own.forward_auth == other.forward_auth
    }

    /// The queue of its service.
    pub(crate) fn queue(&self) -> Rc<Queue> {
        self.tasks.borrow().queue.clone()
    }

    /// Where the task takes this route's requests.
    pub(crate) fn upstream(&self, task: &Task) -> Upstream {
        let own = self.upstreams.get(&task.id).copied();
        own.unwrap_or_else(|| self.route().upstream())
    }

    /// If the service's tasks differ in their protocol, chooses a request's first task now, because the request is written
    /// for that task's protocol. Otherwise returns `None`.
    pub(crate) fn choose_protocol(&self, sticky: Option<&[u8]>) -> Option<Rc<Task>> {
        let choose = || self.choose(sticky, &[], None, Instant::now());
        self.has_two_protocols.then(choose)?
    }

    /// Chooses a task for a request, and prefers the task that the request's cookie names. If `h2c` is given, only tasks
    /// with that protocol are chosen.
    pub(crate) fn choose(
        &self,
        sticky: Option<&[u8]>,
        tried: &[Rc<Task>],
        h2c: Option<bool>,
        now: Instant,
    ) -> Option<Rc<Task>> {
        let Tasks {
            ready, canaries, ..
        } = &*self.tasks.borrow();
        let takes = |it: Upstream| it.port != 0 && h2c.is_none_or(|h2c| h2c == it.h2c);
        let load = |index: usize| match &ready[index] {
            task if !takes(self.upstream(task)) => Load::Tried,
            task if tried.iter().any(|it| Rc::ptr_eq(it, task)) => Load::Tried,
            task => task.load(now),
        };
        let named =
            sticky.and_then(|value| ready.iter().position(|it| it.cookie().as_bytes() == value));
        let index = named
            .filter(|index| load(*index) < Load::Avoided)
            .or_else(|| {
                let mut rotation = self.rotation.get();
                let index = rotation.choose(ready.len(), *canaries, self.route().canary, load);
                self.rotation.set(rotation);
                index
            });
        Some(ready[index?].clone())
    }

    pub(crate) fn set_headers(&self, headers: &mut HeaderMap, is_secure: bool) {
        if self.route().hsts && is_secure {
            headers.insert(STRICT_TRANSPORT_SECURITY, HSTS);
        }
        for (name, value) in &self.headers {
            match value {
                Some(value) => headers.insert(name, value.clone()),
                None => headers.remove(name),
            };
        }
    }

    pub(crate) fn count(&self, status: u16, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let bucket = LATENCY_BOUNDS_MS
            .iter()
            .take_while(|it| micros > *it * 1000)
            .count();
        let mut counters = self.counters.borrow_mut();
        counters.responses[usize::from(status / 100).clamp(1, 5) - 1] += 1;
        counters.latency[bucket] += 1;
        counters.latency_micros = counters.latency_micros.saturating_add(micros);
    }
}
