//! One thread's connections to one task. They belong to the task and not to its address, which another may get next.

use super::login::Kept;
use super::silence::{self, Watched};
use super::{dial, http1, http2};
use crate::worker::{self, Worker};
use model::TaskId;
use routes::balance::Load;
use std::cell::{Cell, OnceCell, RefCell};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long an unused connection is kept.
pub(super) const MAX_IDLE: Duration = Duration::from_secs(15);
/// The most idle connections that are kept. With fewer than the requests in flight, each burst would have to connect again.
const MAX_IDLE_LINKS: usize = 1024;
/// The pause between the checks of unused connections, and between the probes of a task that has left the table.
const CHECK_PAUSE: Duration = Duration::from_secs(2);

/// An HTTP/1 connection in the pool.
struct IdleLink {
    since: Instant,
    link: http1::Link,
}

pub(crate) struct Task {
    pub(crate) id: TaskId,
    pub(crate) address: IpAddr,
    cookie: OnceCell<String>,
    in_flight: Cell<usize>,
    avoided_until: Cell<Option<Instant>>,
    is_retired: Cell<bool>,
    is_dead: Cell<bool>,
    is_swept: Cell<bool>,
    is_watched: Cell<bool>,
    /// The idle HTTP/1 connections, with the most recently used last.
    http1: RefCell<Vec<IdleLink>>,
    http2: RefCell<Vec<Rc<http2::Link>>>,
    /// The idle connections that have carried a login, and so belong to one client each.
    logins: RefCell<Vec<Weak<Kept>>>,
    /// All connections with their ports, so that they can be ended without any cost to each request.
    sockets: RefCell<Vec<(u16, Weak<Watched>)>>,
}

impl Task {
    pub(crate) fn new((id, address): &(TaskId, IpAddr)) -> Task {
        Task {
            id: id.clone(),
            address: *address,
            cookie: OnceCell::new(),
            in_flight: Cell::new(0),
            avoided_until: Cell::new(None),
            is_retired: Cell::new(false),
            is_dead: Cell::new(false),
            is_swept: Cell::new(false),
            is_watched: Cell::new(false),
            http1: RefCell::default(),
            http2: RefCell::default(),
            logins: RefCell::default(),
            sockets: RefCell::default(),
        }
    }

    /// What names this task in a cookie.
    pub(crate) fn cookie(&self) -> &str {
        self.cookie
            .get_or_init(|| crate::service::opaque(self.id.as_str()))
    }

    pub(crate) fn load(&self, now: Instant) -> Load {
        match self.avoided_until.get() {
            Some(until) if now < until => Load::Avoided,
            _ => Load::InFlight(self.in_flight.get()),
        }
    }

    pub(super) fn avoid(&self, time: Duration) {
        self.avoided_until.set(Some(Instant::now() + time));
    }

    /// Whether the task has left the table, so that it may be stopped at any moment.
    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.get()
    }

    /// Whether the router has ended the task's connections, because the task left the table and did not answer.
    pub(super) fn is_dead(&self) -> bool {
        self.is_dead.get()
    }

    pub(crate) fn close_idle(&self) {
        self.http1.take();
        self.http2.take();
        for kept in self.logins.take().iter().filter_map(Weak::upgrade) {
            kept.link.take();
        }
    }

    /// Registers a connection that is kept for one client, so that it is closed once this task has left the table.
    pub(super) fn note_login(&self, kept: &Rc<Kept>) {
        if self.is_retired.get() {
            return drop(kept.link.take());
        }
        let mut logins = self.logins.borrow_mut();
        if logins.len() == logins.capacity() {
            logins.retain(|it| it.strong_count() > 0);
        }
        logins.push(Rc::downgrade(kept));
    }

    /// Starts a loop that ends each connection on which the host is silent for `limit`. The loop runs while any connection
    /// is open.
    pub(super) fn watch(self: &Rc<Self>, limit: Duration) {
        if self.is_watched.replace(true) {
            return;
        }
        let task = self.clone();
        worker::spawn(async move {
            while task.is_watched.get() {
                sleep(limit / silence::CHECKS).await;
                let mut sockets = task.sockets.borrow_mut();
                sockets.retain(|(_, it)| it.strong_count() > 0);
                for open in sockets.iter().filter_map(|(_, it)| it.upgrade()) {
                    open.end_if_silent(limit);
                }
                task.is_watched.set(!sockets.is_empty());
            }
        });
    }

    pub(super) fn adopt(&self, socket: &super::Socket) {
        let mut sockets = self.sockets.borrow_mut();
        if sockets.len() == sockets.capacity() {
            sockets.retain(|(_, it)| it.strong_count() > 0);
        }
        sockets.push((socket.port, socket.watched()));
    }

    pub(super) fn take_http1(
        &self,
        port: u16,
        now: Instant,
        max_idle: Duration,
    ) -> Option<http1::Link> {
        let mut idle = self.http1.borrow_mut();
        loop {
            let at = idle.iter().rposition(|it| it.link.socket.port == port)?;
            if now - idle[at].since >= max_idle {
                return None;
            }
            let link = idle.remove(at).link;
            if link.socket.is_quiet() {
                return Some(link);
            }
        }
    }

    pub(super) fn share_http2(
        &self,
        port: u16,
        now: Instant,
        max_idle: Duration,
    ) -> Option<Rc<http2::Link>> {
        let links = self.http2.borrow();
        links
            .iter()
            .find(|it| it.port == port && it.has_room() && it.idle_for(now) < max_idle)
            .cloned()
    }

    pub(super) fn keep_http1(self: &Rc<Self>, link: http1::Link) {
        if !self.is_retired.get() && self.http1.borrow().len() < MAX_IDLE_LINKS {
            let since = Instant::now();
            self.http1.borrow_mut().push(IdleLink { since, link });
            self.sweep();
        }
    }

    pub(super) fn keep_http2(self: &Rc<Self>, link: Rc<http2::Link>) {
        if !self.is_retired.get() {
            self.http2.borrow_mut().push(link);
            self.sweep();
        }
    }

    /// Starts a loop that drops old and closed connections from the pool. The loop runs while the pool has any.
    fn sweep(self: &Rc<Self>) {
        if self.is_swept.replace(true) {
            return;
        }
        let task = self.clone();
        worker::spawn(async move {
            while task.is_swept.get() {
                sleep(CHECK_PAUSE).await;
                let (mut http1, mut http2) = (task.http1.borrow_mut(), task.http2.borrow_mut());
                let now = Instant::now();
                http1.retain(|it| now - it.since < MAX_IDLE && it.link.socket.is_quiet());
                http2.retain(|it| it.idle_for(now) < MAX_IDLE && !it.is_closed());
                task.is_swept.set(!http1.is_empty() || !http2.is_empty());
            }
        });
    }
}

/// Handles a task that has left the table. A task that is stopping finishes its requests, but one on a dead host never
/// would. So the task is probed while it has requests, and its connections are ended if nothing answers.
///
/// A task without routes drops those probes, and a router that drains may not know of that. Then only [`silence`] ends them.
pub(crate) fn retire(worker: &Rc<Worker>, task: Rc<Task>, has_routes: bool) {
    task.is_retired.set(true);
    task.close_idle();
    if task.in_flight.get() == 0 || !has_routes {
        return;
    }
    let worker = worker.clone();
    worker::spawn(async move {
        while task.in_flight.get() > 0 {
            let open = task
                .sockets
                .borrow()
                .iter()
                .find(|(_, it)| it.strong_count() > 0)
                .map(|(port, _)| *port);
            if let Some(port) = open
                && dial::dial(&worker, SocketAddr::new(task.address, port))
                    .await
                    .is_err_and(|it| dial::is_silence(&it))
                && !worker.is_draining.get()
            {
                task.is_dead.set(true);
                for open in task
                    .sockets
                    .take()
                    .iter()
                    .filter_map(|(_, it)| it.upgrade())
                {
                    let _ = socket2::SockRef::from(&*open.stream.borrow()).shutdown(Shutdown::Both);
                }
            }
            sleep(CHECK_PAUSE).await;
        }
    });
}

/// Counts one request as in flight at a task.
pub(super) struct Lease(Rc<Task>);

impl Lease {
    pub(super) fn new(task: Rc<Task>) -> Lease {
        task.in_flight.set(task.in_flight.get() + 1);
        Lease(task)
    }
}

impl std::ops::Deref for Lease {
    type Target = Rc<Task>;

    fn deref(&self) -> &Rc<Task> {
        &self.0
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.in_flight.set(self.in_flight.get() - 1);
    }
}
