//! The interface through which the router's process starts, updates and drains the router.

use crate::accept::Listener;
use crate::access_log::AccessLog;
use crate::auth::Verifier;
use crate::catalog::Catalog;
use crate::guesses::Guesses;
use crate::limits::Limits;
use crate::tls::{self, Certificates};
use crate::worker::{self, Job, Worker};
use model::routing::{RouteCounters, RouterUpdate};
use routes::admission::Admission;
use std::io::{self, Write};
use std::net::TcpListener;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// What all threads use.
pub(crate) struct Shared {
    pub(crate) limits: Limits,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) tls: tokio_rustls::TlsAcceptor,
    pub(crate) verifier: Verifier,
    pub(crate) guesses: Mutex<Guesses>,
    pub(crate) rates: Mutex<routes::rate::Rates>,
    /// The instant from which the times in `rates` are measured.
    pub(crate) started: Instant,
    pub(crate) health: Mutex<crate::balancer::Health>,
    /// A permit for each gzip encoder.
    pub(crate) encoders: Arc<Semaphore>,
    pub(crate) access_log: AccessLog,
    pub(crate) admission: Mutex<Admission>,
    /// Notified when the last connection ends.
    pub(crate) drained: Condvar,
    /// Each upgraded connection holds a reference.
    pub(crate) tunnels: Arc<()>,
}

struct Control {
    catalog: Catalog,
    /// The listeners, until the first update.
    waiting: Vec<Listener>,
}

/// A router on threads of its own. Dropping it closes all connections.
pub struct Server {
    shared: Arc<Shared>,
    threads: Vec<UnboundedSender<Job>>,
    control: Mutex<Control>,
    /// Counts the changed items of all updates. See [`Server::progress`].
    steps: AtomicU64,
}

impl Server {
    /// Starts the threads. Connections wait in the kernel until the first [`Server::apply`].
    ///
    /// # Errors
    /// Fails if the system has no threads or descriptors left.
    pub fn with_limits(
        http: Vec<TcpListener>,
        https: Vec<TcpListener>,
        access_log: Box<dyn Write + Send>,
        limits: Limits,
    ) -> io::Result<Server> {
        let (certificates, count) = (Arc::new(Certificates::default()), limits.threads.max(1));
        let shared = Arc::new(Shared {
            limits,
            tls: tls::acceptor(certificates.clone()).map_err(io::Error::other)?,
            certificates,
            verifier: Verifier::new(count),
            guesses: Mutex::default(),
            rates: Mutex::default(),
            started: Instant::now(),
            health: Mutex::default(),
            encoders: Arc::new(Semaphore::new(limits.encoders.min(Semaphore::MAX_PERMITS))),
            access_log: AccessLog::start(access_log)?,
            admission: Mutex::new(Admission::new(limits.connections)),
            drained: Condvar::new(),
            tunnels: Arc::default(),
        });
        let threads = (0..count).map(|_| worker::start(shared.clone()));
        let threads = threads.collect::<io::Result<Vec<_>>>()?;
        let http = http.into_iter().map(|it| Listener::new(it, false));
        let listeners = http.chain(https.into_iter().map(|it| Listener::new(it, true)));
        let waiting = request(&threads[0], |_| listeners.collect::<io::Result<_>>())()?;
        let control = Mutex::new(Control {
            catalog: Catalog::default(),
            waiting,
        });
        Ok(Server {
            shared,
            threads,
            control,
            steps: AtomicU64::new(0),
        })
    }

    /// Applies `update`, and returns once every later request will use it. The result describes the certificates and
    /// secrets that are unusable now, in words for users. No connection from a client is closed.
    pub fn apply(&self, update: RouterUpdate) -> Vec<String> {
        let mut control = isolation::lock(&self.control);
        isolation::lock(&self.shared.health).is_out_of_service = update.is_out_of_service;
        let certificates = &self.shared.certificates;
        let changes = Arc::new(control.catalog.apply(update, certificates, &self.steps));
        self.on_each(move |worker| worker.apply(&changes));
        for listener in control.waiting.drain(..) {
            let threads = self
                .threads
                .iter()
                .map(UnboundedSender::downgrade)
                .collect();
            request(&self.threads[0], |worker| {
                let acceptor = tokio::task::spawn_local(listener.run(worker.clone(), threads));
                worker.acceptors.borrow_mut().push(acceptor);
            })();
        }
        control.catalog.problems()
    }

    /// Notes that the router's daemon has left or returned.
    pub fn set_has_daemon(&self, has_daemon: bool) {
        isolation::lock(&self.shared.health).daemon_left = (!has_daemon).then(Instant::now);
    }

    /// Whether a trusted proxy has asked for this router's health.
    pub fn is_checked(&self) -> bool {
        isolation::lock(&self.shared.health).is_checked
    }

    /// A number that grows while [`Server::apply`] works. Returns only once each thread has shown that it serves.
    pub fn progress(&self) -> u64 {
        self.on_each(|_| ());
        self.steps.load(Ordering::Relaxed)
    }

    /// The counters of each route in force, since it was added.
    pub fn counters(&self) -> Vec<RouteCounters> {
        // Between updates, all threads have the same routes in the same order.
        let _control = isolation::lock(&self.control);
        let add = |sums: &mut [u64], more: &[u64]| {
            sums.iter_mut().zip(more).for_each(|(sum, it)| *sum += it)
        };
        let of_threads = self.on_each(|worker| worker.counters()).into_iter();
        let sums = of_threads.reduce(|mut sums, more| {
            for (sum, more) in sums.iter_mut().zip(more) {
                add(&mut sum.responses, &more.responses);
                add(&mut sum.latency, &more.latency);
                sum.latency_micros = sum.latency_micros.saturating_add(more.latency_micros);
            }
            sums
        });
        sums.unwrap_or_default()
    }

    /// The number of requests in progress.
    pub fn requests(&self) -> usize {
        let count = |worker: &Rc<Worker>| -> usize {
            worker.requests.borrow().values().map(|it| it.get()).sum()
        };
        self.on_each(count).into_iter().sum()
    }

    /// The number of websockets and other upgraded connections.
    pub fn tunnels(&self) -> usize {
        Arc::strong_count(&self.shared.tunnels) - 1
    }

    /// Begins the drain: closes this process's listeners, and asks clients to use new connections. An idle HTTP/1
    /// connection stays open until its next response, because the client could be sending a request that cannot be repeated
    /// just as it is closed.
    pub fn stop_accepting(&self) {
        isolation::lock(&self.control).waiting.clear();
        self.on_each(|worker| worker.begin_drain());
    }

    /// Closes the idle connections of a router that drains, and refuses new requests. Running requests and streams go on.
    pub fn refuse_requests(&self) {
        self.on_each(|worker| worker.close());
    }

    /// Waits until no client is connected, for at most `limit`.
    pub fn wait_drained(&self, limit: Duration) {
        let admission = isolation::lock(&self.shared.admission);
        let waited = self
            .shared
            .drained
            .wait_timeout_while(admission, limit, |it| it.open() > 0);
        drop(waited.unwrap_or_else(isolation::poisoned));
        self.shared.access_log.flush();
    }

    fn on_each<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Rc<Worker>) -> T + Clone + Send + 'static,
    ) -> Vec<T> {
        let requests: Vec<_> = self
            .threads
            .iter()
            .map(|it| request(it, work.clone()))
            .collect();
        requests.into_iter().map(|wait| wait()).collect()
    }
}

/// Sends `work` to a thread, and returns a function that waits for the result.
fn request<T: Send + 'static>(
    thread: &UnboundedSender<Job>,
    work: impl FnOnce(&Rc<Worker>) -> T + Send + 'static,
) -> impl FnOnce() -> T {
    let (reply, result) = std::sync::mpsc::channel();
    let _ = thread.send(Box::new(move |worker| drop(reply.send(work(worker)))));
    move || {
        result
            .recv()
            .expect("the threads run as long as the server")
    }
}
