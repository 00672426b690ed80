//! The daemon's end: it finds, starts, replaces and stops the routers of this host.

mod counters;
mod launch;
mod link;
mod process;
mod rules;
mod starting;

use crate::listeners::Listeners;
use crate::protocol::{Hello, Program, SHORT_DRAIN, STREAM_DRAIN};
use counters::Totals;
use futures_util::future::{BoxFuture, FutureExt, join_all, select_all};
use model::doctor::Problem;
use model::routing::{RouteCounters, RouterUpdate};
use process::Process;
use rules::Rules;
use starting::Attempts;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The check of [`Problem`]s with routes.
pub const CHECK: &str = Problem::ROUTES;
/// How long a replaced router may serve its open connections, such as websockets.
const UPGRADE_DRAIN: Duration = Duration::from_secs(3600);
/// The most routers that run at once. Each upgrade within [`UPGRADE_DRAIN`] adds one.
const MAX_PROCESSES: usize = 8;
/// How often routers are asked whether they are alive. They must be polled, because a hang causes no event.
const PING_PERIOD: Duration = Duration::from_secs(2);
/// The most characters of a text from a router. A host name with a path fits.
const MAX_TEXT_CHARS: usize = 1300;
/// The end of the names of control sockets.
const SOCKET_SUFFIX: &str = ".sock";

/// What the routers of this host are to know.
pub trait Source: Sync {
    /// Whether this node is to run a router; `None` until the leader has said so, and while [`Source::all`] is unknown.
    fn is_wanted(&self) -> Option<bool>;
    /// Whether this host is shutting down or has left the swarm, so that its routers must exit soon.
    fn is_leaving(&self) -> bool;
    /// Takes what has changed since the last call. The first update with items is complete.
    fn changes(&self) -> Option<RouterUpdate>;
    /// A complete update, if a router is wanted and everything is known.
    fn all(&self) -> Option<RouterUpdate>;
    /// How long a router runs without a daemon.
    fn absence_limit(&self) -> Duration;
}

/// The condition of this host's routers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Whether a router should listen.
    pub is_wanted: bool,
    /// Whether a router listens.
    pub listens: bool,
    /// Whether any router process is left, even one that drains.
    pub has_processes: bool,
    /// Whether a load balancer checks the health of a router.
    pub is_checked: bool,
    /// What the operator has to know.
    pub problems: Vec<Problem>,
}

/// The routers of this host. They keep running when this is dropped.
///
/// Call [`Routers::forward`] and then [`Routers::maintain`] whenever the source changes, and whenever
/// [`Routers::needs_attention`] completes.
pub struct Routers {
    /// The directory of the control sockets. It exists only on hosts that have had a router.
    dir: PathBuf,
    access_log: PathBuf,
    has_adopted: bool,
    is_wanted: bool,
    is_checked: bool,
    /// The router processes, oldest first.
    processes: Vec<Process>,
    listeners: Option<Listeners>,
    /// Whether the listeners may have a filter from [`Routers::ignore`], which an earlier daemon may also have attached.
    may_ignore: bool,
    rules: Rules,
    attempts: Attempts,
    ping_at: Instant,
    exited: Totals,
}

impl Routers {
    /// `dir` is for runtime state, and `access_log` is the directory of that log. Neither is created yet.
    pub fn new(dir: PathBuf, access_log: PathBuf) -> Routers {
        Routers {
            rules: Rules::new(&dir),
            dir,
            access_log,
            has_adopted: false,
            is_wanted: false,
            is_checked: false,
            processes: Vec::new(),
            listeners: None,
            may_ignore: true,
            attempts: Attempts::default(),
            ping_at: Instant::now(),
            exited: Totals::default(),
        }
    }

    /// Sends the source's changes to all routers, and returns once they are in force. The first call takes over the
    /// routers of earlier daemons.
    pub fn forward<'a>(&'a mut self, source: &'a dyn Source) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if !self.has_adopted {
                if let Err(error) = self.adopt(source.absence_limit()).await {
                    let problem = format!("the running router cannot be reached ({error})");
                    let remedy = format!("check {}", self.dir.display());
                    return self.attempts.fail(Problem::severe(CHECK, problem, remedy));
                }
                self.attempts.succeed();
                self.has_adopted = true;
            }
            self.bury();
            if let Some(changes) = source.changes() {
                let updates = self.processes.iter_mut().map(|it| it.update(&changes));
                join_all(Vec::from_iter(updates)).await;
            }
        })
    }

    /// Starts, replaces or stops routers as the source requires.
    pub fn maintain<'a>(&'a mut self, source: &'a dyn Source) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if !self.has_adopted {
                return;
            }
            let wanted = source.is_wanted();
            self.is_wanted = wanted.unwrap_or(self.is_wanted);
            let is_current = |it: &Process| it.listens() && it.is_current;
            let may_start = self.attempts.take_turn();
            match wanted {
                Some(true) if !may_start || self.processes.iter().any(is_current) => {}
                // A router that was just killed must exit first, because its exit decides the pause before the next start.
                Some(true) if self.processes.iter().any(Process::has_just_failed) => {}
                Some(true) => self.replace(source).await,
                Some(false) => self.stop(source).await,
                // No router can start before the leader has sent its items. The ports are closed meanwhile, because clients
                // that are refused try another host.
                None if !self.listens() => self.close_ports(),
                None => {}
            }
            if self.ping_at <= Instant::now() {
                let limit = source.absence_limit();
                let pings = self.processes.iter_mut().map(|it| it.hello(limit));
                let answers = join_all(Vec::from_iter(pings)).await;
                self.is_checked = answers.iter().flatten().any(|it| it.is_checked);
                if self.rules.needs_renewal && !self.processes.is_empty() {
                    self.rules.renew().await;
                }
                self.ping_at = Instant::now() + PING_PERIOD;
            }
            self.bury();
            if self.processes.is_empty() && wanted != Some(true) {
                self.rules.remove().await;
            }
        })
    }

    /// Makes the next [`Routers::maintain`] replace the router, which then asks its clients to use new connections.
    pub fn renew(&mut self) {
        for process in &mut self.processes {
            process.is_renewed = process.listens();
            process.is_current = false;
        }
    }

    /// Whether the router that [`Routers::renew`] has replaced has requests in progress.
    pub fn is_finishing(&mut self, absence_limit: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Some(process) = self.processes.iter_mut().find(|it| it.is_renewed) else {
                return false;
            };
            let hello = process.hello(absence_limit).await;
            hello.is_some_and(|it| it.requests > 0)
        })
    }

    /// Makes the router's ports ignore attempts to connect to `addresses`, and to no others. The clients try again after a
    /// second.
    pub fn ignore(&mut self, addresses: &[IpAddr]) {
        if let Some(listeners) = &self.listeners
            && (self.may_ignore || !addresses.is_empty())
        {
            let done = listeners.ignore(addresses);
            self.may_ignore = !addresses.is_empty() || done.is_err();
            if let Err(error) = done {
                tracing::warn!(%error, "cannot change the filter of the router's ports");
            }
        }
    }

    /// Completes when a router has exited, or something is due.
    pub fn needs_attention(&self) -> BoxFuture<'_, ()> {
        // Until the routers of earlier daemons are adopted, only the time of the next attempt matters.
        let processes = self.processes.iter().filter(|_| self.has_adopted);
        let mut events = Vec::from_iter(processes.map(|it| it.needs_attention().boxed()));
        let ping_at = (!events.is_empty()).then_some(self.ping_at);
        let due = ping_at.into_iter().chain(self.attempts.due()).min();
        events.push(match due {
            Some(due) => sleep_until(due).boxed(),
            None => std::future::pending().boxed(),
        });
        select_all(events).map(drop).boxed()
    }

    /// The sums of the routers' counters.
    pub fn counters(&mut self) -> BoxFuture<'_, Vec<RouteCounters>> {
        Box::pin(async move {
            let readings = self.processes.iter_mut().map(Process::read_counters);
            join_all(Vec::from_iter(readings)).await;
            let mut totals = Totals::default();
            for process in &self.processes {
                totals.add(&process.counters);
            }
            totals.with_exited(&mut self.exited)
        })
    }

    /// The condition of the routers after the last call of [`Routers::forward`] or [`Routers::maintain`].
    pub fn health(&self) -> Health {
        let serving = self.processes.iter().find(|it| it.listens());
        let log = self.dir.join(crate::LOG_NAME);
        let mut problems = self.attempts.problems(serving.map(|it| it.since), &log);
        problems.extend(serving.iter().flat_map(|it| &it.unusable).map(|text| {
            let remedy = "give the route a valid secret; see `starling route ls`";
            Problem::severe(CHECK, text, remedy)
        }));
        Health {
            is_wanted: self.is_wanted,
            is_checked: self.is_checked,
            listens: serving.is_some(),
            has_processes: !self.processes.is_empty(),
            problems,
        }
    }

    fn listens(&self) -> bool {
        self.processes.iter().any(Process::listens)
    }

    /// Connects to the routers of earlier daemons. Their tables stay as they are.
    async fn adopt(&mut self, absence_limit: Duration) -> io::Result<()> {
        let entries = match std::fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?.collect::<io::Result<Vec<_>>>()?,
        };
        let names = entries.iter().map(|entry| entry.file_name().into_string());
        let mut names = Vec::from_iter(names.flatten().filter(|it| it.ends_with(SOCKET_SUFFIX)));
        names.retain(|name| self.processes.iter().all(|it| it.name != *name));
        names.sort();
        let program = Program::own()?;
        for name in names {
            let Some(mut process) = Process::find(&self.dir, &name).await? else {
                self.remove_socket(&name);
                continue;
            };
            match process.hello(absence_limit).await {
                Some(hello) if hello.drains => process.drain(UPGRADE_DRAIN).await,
                // An earlier daemon died while it started this router, which has accepted no connection yet.
                Some(hello) if !hello.has_table => process.exit().await,
                Some(hello) => {
                    process.is_current = hello.program == program;
                    self.take_listeners(&mut process).await;
                }
                None => {}
            }
            self.processes.push(process);
        }
        // A daemon may have died in the middle of an upgrade.
        self.drain_replaced().await;
        self.is_wanted = self.listens();
        if !self.processes.is_empty() {
            self.rules.renew().await;
        }
        Ok(())
    }

    async fn take_listeners(&mut self, process: &mut Process) {
        let Some(link) = process.link() else { return };
        let answer = link.listeners().await;
        if let Some(listeners) = process.checked(answer) {
            tracing::info!(process.is_current, "took over the running router");
            self.listeners = Some(listeners);
        }
    }

    /// Drains all listening routers but the newest.
    async fn drain_replaced(&mut self) {
        let listening = self.processes.iter_mut().rev().filter(|it| it.listens());
        for replaced in Vec::from_iter(listening.skip(1)) {
            replaced.drain(UPGRADE_DRAIN).await;
        }
        for oldest in self.processes.iter_mut().rev().skip(MAX_PROCESSES) {
            oldest.exit().await;
        }
    }

    /// A later call shortens the drain of a router that has only idle connections left.
    async fn stop(&mut self, source: &dyn Source) {
        let (is_leaving, absence_limit) = (source.is_leaving(), source.absence_limit());
        // The drain comes first, because a router would take the closed ports for a failure.
        let drains = self.processes.iter_mut().map(|it| async move {
            let is_busy = |hello: Hello| hello.requests > 0 || hello.tunnels > 0;
            let is_needed = !is_leaving && it.hello(absence_limit).await.is_some_and(is_busy);
            it.drain(if is_needed { STREAM_DRAIN } else { SHORT_DRAIN })
                .await;
        });
        join_all(Vec::from_iter(drains)).await;
        self.close_ports();
        self.attempts = Attempts::default();
    }

    fn close_ports(&mut self) {
        if let Some(listeners) = self.listeners.take() {
            listeners.close();
            tracing::info!("the router's ports are closed");
        }
    }

    /// Forgets the routers that have exited, and kills those that have drained for too long.
    fn bury(&mut self) {
        for mut process in std::mem::take(&mut self.processes) {
            if !process.has_exited() {
                if process.deadline.is_some_and(|at| at <= Instant::now()) {
                    process.kill(io::ErrorKind::TimedOut.into());
                }
                self.processes.push(process);
                continue;
            }
            self.remove_socket(&process.name);
            self.exited.add(&process.counters);
            if process.deadline.is_none() {
                self.attempts.crash(process.since, process.cause());
            }
        }
    }

    fn remove_socket(&self, name: &str) {
        // An error is ignored, because the next daemon removes any socket that is left.
        let _ = std::fs::remove_file(self.dir.join(name));
    }
}

/// Makes a router's text fit for logs and terminals.
fn untrusted(text: &str) -> String {
    notation::text::printable(&String::from_iter(text.chars().take(MAX_TEXT_CHARS)))
}
