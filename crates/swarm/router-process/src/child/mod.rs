//! The router's end: `starling router DIR NAME` serves requests, and obeys the daemon on the socket `NAME` in `DIR`.

mod detach;
pub(crate) mod progress;

use crate::access_log::Writer;
use crate::frame::{self, Frame, invalid};
use crate::protocol::{
    self, Hello, MAX_REQUEST_BYTES, Program, SHORT_DRAIN, STREAM_DRAIN, Setup, decode, encode,
};
use model::route::{HTTPS_PORT, ROUTER_UID};
use model::routing::Egress;
use router::{Limits, Server};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::net::TcpListener;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

/// How long a new router waits for its listeners. The daemon sends them at once, unless it has died.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `starling router` with the arguments that follow those words, and returns its exit code. The process must not
/// have started a thread or opened a file.
pub fn main(args: &[OsString]) -> i32 {
    let [dir, name] = args else {
        eprintln!("the daemon starts the router: see `starling route --help`");
        return 2;
    };
    let Err(error) = run(Path::new(dir), &name.to_string_lossy()) else {
        return 0;
    };
    // The daemon reads the standard output until the control socket exists.
    let _ = writeln!(io::stdout(), "{error}");
    tracing::error!(%error, "the router has failed");
    1
}

fn run(dir: &Path, name: &str) -> io::Result<()> {
    let program = Program::own()?;
    let control = detach::detach(dir, name)?;
    // The runtime starts no thread before its first blocking work, which comes after the privileges are dropped.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    let ended = runtime.block_on(async {
        let control = UnixListener::from_std(control)?;
        let (mut router, mut daemon) = timeout(SETUP_TIMEOUT, set_up(&control, dir)).await??;
        router.hello.program = program;
        while router.obey(daemon).await {
            router.server.set_has_daemon(false);
            let Ok(next) = timeout(router.absence_limit, control.accept()).await else {
                tracing::warn!("no daemon has returned, and the addresses of tasks may be reused");
                router.drain(SHORT_DRAIN).await?;
                // The drain ends the process.
                return std::future::pending().await;
            };
            daemon = next?.0;
            router.server.set_has_daemon(true);
        }
        Ok(())
    });
    runtime.shutdown_background();
    ended
}

/// Accepts the daemon's first connection, and starts the router with the listeners from its first request.
async fn set_up(control: &UnixListener, dir: &Path) -> io::Result<(Router, UnixStream)> {
    let (mut daemon, _) = control.accept().await?;
    let request = frame::receive(&mut daemon, MAX_REQUEST_BYTES).await?;
    let router = Router::start(request, dir);
    let done = router.as_ref().map(|_| Vec::new());
    answer(&mut daemon, done.map_err(ToString::to_string), &[]).await?;
    Ok((router?, daemon))
}

async fn answer(
    daemon: &mut UnixStream,
    result: Result<Vec<u8>, String>,
    descriptors: &[BorrowedFd<'_>],
) -> io::Result<()> {
    match result {
        Ok(content) => frame::send(daemon, protocol::DONE, &content, descriptors).await,
        Err(reason) => frame::send(daemon, protocol::FAILED, reason.as_bytes(), &[]).await,
    }
}

struct Router {
    server: Arc<Server>,
    /// Copies of the listening sockets, which the next daemon asks for. It is empty while the router drains.
    listeners: Vec<OwnedFd>,
    hello: Hello,
    absence_limit: Duration,
    /// The last egress that a daemon has sent. It is used for updates that have none.
    egress: Egress,
}

impl Router {
    fn start(request: Frame, dir: &Path) -> io::Result<Router> {
        if request.kind != protocol::SETUP {
            return Err(invalid("the daemon that started this router is gone"));
        }
        let setup: Setup = decode(&request.content)?;
        let mut descriptors = request.descriptors.into_iter();
        let listeners = Vec::from_iter(descriptors.by_ref().take(setup.listeners));
        let log: Box<dyn Write + Send> = match (descriptors.next(), descriptors.next()) {
            (Some(first), Some(second)) => Box::new(Writer::new([first, second].map(File::from))),
            _ => Box::new(io::sink()),
        };
        let (mut http, mut https) = (Vec::new(), Vec::new());
        for listener in &listeners {
            let listener = TcpListener::from(listener.try_clone()?);
            match listener.local_addr()?.port() {
                HTTPS_PORT => https.push(listener),
                _ => http.push(listener),
            }
        }
        // The limits are computed before the privileges are dropped, because the seccomp filter hides the size of the
        // host's memory.
        let limits = Limits::default();
        sandbox::drop_privileges(ROUTER_UID, &dir.join(crate::EMPTY_NAME))?;
        Ok(Router {
            server: Arc::new(Server::with_limits(http, https, log, limits)?),
            listeners,
            hello: Hello::default(),
            absence_limit: setup.absence_limit,
            egress: Egress::default(),
        })
    }

    /// Answers a daemon's requests until it is gone. Returns `false` if the daemon has told this router to exit.
    async fn obey(&mut self, mut daemon: UnixStream) -> bool {
        let (server, mut reports) = (Arc::clone(&self.server), false);
        let steps = async || {
            let server = Arc::clone(&server);
            let steps = isolation::plain::spawn_blocking(move || server.progress());
            steps.await.ok()
        };
        while let Ok(request) = frame::receive(&mut daemon, MAX_REQUEST_BYTES).await {
            let kind = request.kind;
            reports |= kind == protocol::REPORT_PROGRESS;
            let work = self.handle(request);
            let result = match reports && kind == protocol::UPDATE {
                true => progress::report(&mut daemon, steps, work).await,
                false => work.await,
            };
            let result = result.map_err(|it| it.to_string());
            let passed = self
                .listeners
                .iter()
                .filter(|_| kind == protocol::LISTENERS);
            let passed = Vec::from_iter(passed.map(AsFd::as_fd));
            let answered = answer(&mut daemon, result, &passed).await;
            if kind == protocol::EXIT {
                return false;
            }
            if answered.is_err() {
                break;
            }
        }
        true
    }

    async fn handle(&mut self, request: Frame) -> io::Result<Vec<u8>> {
        let server = Arc::clone(&self.server);
        match request.kind {
            protocol::HELLO => {
                self.absence_limit = decode(&request.content)?;
                // Each thread of the server takes part, so that the daemon gets no answer if one hangs.
                let requests = isolation::plain::spawn_blocking(move || server.requests());
                self.hello.requests = requests.await?;
                self.hello.tunnels = self.server.tunnels();
                self.hello.is_checked = self.server.is_checked();
                Ok(encode(&self.hello))
            }
            protocol::UPDATE => {
                let update = wire::routing::decode_update(&request.content);
                let mut update = update.map_err(|error| invalid(error.to_string()))?;
                // A restarted daemon knows no egress until it has set up the ingress network again, so the last known one
                // is kept.
                if update.egress != Egress::default() {
                    self.egress = update.egress;
                }
                update.egress = self.egress.clone();
                self.hello.has_table |= update.routing.complete;
                let unusable = isolation::plain::spawn_blocking(move || server.apply(update));
                let mut unusable = unusable.await?;
                unusable.truncate(crate::MAX_UNUSABLE);
                Ok(encode(&unusable))
            }
            protocol::COUNTERS => {
                let counters = isolation::plain::spawn_blocking(move || server.counters());
                let mut counters = counters.await?;
                counters.truncate(crate::MAX_COUNTED_ROUTES);
                Ok(wire::routing::encode_counters(&counters))
            }
            protocol::DRAIN => {
                self.drain(decode(&request.content)?).await?;
                Ok(Vec::new())
            }
            protocol::LISTENERS | protocol::EXIT | protocol::REPORT_PROGRESS => Ok(Vec::new()),
            other => Err(invalid(format!("request {other} is unknown"))),
        }
    }

    /// Ends the process once it is idle, or after `limit`. A later call can shorten the wait.
    async fn drain(&mut self, limit: Duration) -> io::Result<()> {
        tracing::info!(?limit, "the router drains");
        self.hello.drains = true;
        self.listeners.clear();
        let server = Arc::clone(&self.server);
        isolation::plain::spawn_blocking(move || server.stop_accepting()).await?;
        if limit == STREAM_DRAIN {
            let server = Arc::clone(&self.server);
            isolation::plain::spawn_blocking(move || {
                server.wait_drained(SHORT_DRAIN);
                server.refuse_requests();
            });
        }
        let server = Arc::clone(&self.server);
        isolation::plain::spawn_blocking::<()>(move || {
            server.wait_drained(limit);
            std::process::exit(0)
        });
        Ok(())
    }
}
