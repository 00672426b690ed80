//! `logs`, and following containers as they start and exit.

use super::context::ProjectContext;
use super::events::Events;
use super::printer::{LineFlags, Printer};
use super::{ComposeArgs, Services};
use crate::project::invalid;
use api_types::events::Event;
use api_types::system::Info;
use api_types::{StringMap, Timestamp};
use clap::Args;
use client::{Error, Result};
use commands::container::{given, inspect_container, on, path};
use compose::containers::{Existing, labels};
use console::session::Session;
use console::while_read;
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use http::Method;
use std::collections::BTreeMap;
use std::time::Duration;

/// Events do not distinguish a stop from the first half of a restart. In a restart, the start follows within this time.
const RESTART_GAP: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Args)]
pub(super) struct LogsArgs {
    #[command(flatten)]
    services: Services,
    #[command(flatten)]
    range: Range,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
    #[command(flatten)]
    lines: LineFlags,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct Range {
    /// Follow log output, including containers that start later, until all have exited
    #[arg(short, long)]
    pub(super) follow: bool,
    /// Show entries since a timestamp (e.g. 2026-11-21T10:00:00Z) or relative time (e.g. 42m)
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    pub(super) since: Option<String>,
    /// Show entries before a timestamp or relative time
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    pub(super) until: Option<String>,
    /// Number of lines to show from the end of each log
    #[arg(short = 'n', long, value_name = "N")]
    pub(super) tail: Option<String>,
    /// Index of the container, if the service has multiple replicas
    #[arg(long, value_name = "N")]
    pub(super) index: Option<u64>,
}

pub(super) async fn logs(session: &mut Session, all: &ComposeArgs, args: &LogsArgs) -> Result<()> {
    let (mut ctx, _) = ProjectContext::of_containers(session, all, &args.services.names).await?;
    ctx.project
        .select(&args.services.names, false)
        .map_err(invalid)?;
    let reader_gone = session.console.reader_gone();
    let printer = Printer::new(&ctx, &mut session.console, &args.lines, args.timestamps);
    let shown = ctx.project.services.keys().cloned().collect();
    let mut follower = Follower::open(&ctx, &printer, args.range.clone(), shown).await?;
    let work = async {
        if args.range.follow && args.range.until.is_none() {
            follower
                .during(ctx.await_end(|it| ctx.has(it)), |_| false)
                .await?;
            follower.catch_up(|_| false).await?;
        }
        follower.finish().await
    };
    while_read(reader_gone, work).await
}

/// The exit of a container.
pub(super) struct Exit {
    pub(super) id: String,
    pub(super) service: String,
    pub(super) code: i32,
}

/// Prints logs while one of its methods is awaited.
pub(super) struct Follower<'a, 'b> {
    ctx: &'a ProjectContext,
    printer: &'a Printer<'b>,
    range: Range,
    /// The services whose logs are shown.
    shown: Vec<String>,
    events: Events,
    /// The time from which events have not been processed yet.
    unseen: String,
    /// The logs by container ID.
    logs: BTreeMap<String, Log>,
    readers: FuturesUnordered<LocalBoxFuture<'a, (String, Result<Option<i64>>)>>,
}

#[derive(Default)]
struct Log {
    name: String,
    /// The time at which the next reader starts.
    since: Option<String>,
    is_read: bool,
    /// Whether the container has restarted since its reader started.
    again: bool,
    /// The exit codes to print after the last log line.
    codes: Vec<i32>,
}

impl<'a, 'b> Follower<'a, 'b> {
    pub(super) async fn open(
        ctx: &'a ProjectContext,
        printer: &'a Printer<'b>,
        range: Range,
        shown: Vec<String>,
    ) -> Result<Self> {
        let unseen = daemon_time(ctx).await?;
        let events = Events::open(&ctx.client, ctx.filters(), Some(&unseen), None).await?;
        let mut follower = Follower {
            ctx,
            printer,
            range,
            shown,
            events,
            unseen,
            logs: BTreeMap::new(),
            readers: FuturesUnordered::new(),
        };
        for container in ctx.containers().await? {
            let (id, range) = (&container.summary.id, follower.range.clone());
            if follower.shows(&container.summary.labels) {
                let log = Log {
                    name: printer.enlist(container.name()),
                    since: Some(follower.unseen.clone()),
                    ..Log::default()
                };
                follower.logs.insert(id.clone(), log);
                follower.read(
                    id,
                    Range {
                        follow: range.follow && container.is_up(),
                        ..range
                    },
                );
            }
        }
        Ok(follower)
    }

    fn shows(&self, all: &StringMap) -> bool {
        labels::get(all, labels::ONE_OFF) == "False"
            && self
                .shown
                .iter()
                .any(|it| it == labels::get(all, labels::SERVICE))
            && self
                .range
                .index
                .is_none_or(|it| it.to_string() == labels::get(all, labels::NUMBER))
    }

    fn read(&mut self, id: &str, range: Range) {
        let log = self.logs.entry(id.to_owned()).or_default();
        log.is_read = true;
        let (ctx, printer, id, name) = (self.ctx, self.printer, id.to_owned(), log.name.clone());
        self.readers.push(Box::pin(async move {
            let last = read(ctx, printer, &id, &name, &range).await;
            (id, last)
        }));
    }

    /// Follows logs until `work` completes or `aborts` returns true for an exit.
    pub(super) async fn during(
        &mut self,
        work: impl Future<Output = Result<()>>,
        mut aborts: impl FnMut(&Exit) -> bool,
    ) -> Result<()> {
        let mut work = Box::pin(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                Some((id, last)) = self.readers.next() => self.was_read(&id, last)?,
                event = self.events.more() => {
                    if self.take(event?)?.is_some_and(|exit| aborts(&exit)) {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Processes all events up to now, since the event stream may lag behind the daemon's responses.
    pub(super) async fn catch_up(&mut self, mut ended: impl FnMut(&Exit) -> bool) -> Result<()> {
        let (ctx, now) = (self.ctx, daemon_time(self.ctx).await?);
        let mut past =
            Events::open(&ctx.client, ctx.filters(), Some(&self.unseen), Some(&now)).await?;
        while let Some(event) = past.next().await? {
            if let Some(exit) = self.take(event)? {
                ended(&exit);
            }
        }
        self.events = Events::open(&ctx.client, ctx.filters(), Some(&self.unseen), None).await?;
        Ok(())
    }

    /// Reads all logs to their ends.
    pub(super) async fn finish(&mut self) -> Result<()> {
        while let Some((id, last)) = self.readers.next().await {
            self.was_read(&id, last)?;
        }
        Ok(())
    }

    fn take(&mut self, event: Event) -> Result<Option<Exit>> {
        self.unseen = after(event.time_nano);
        let (id, attributes) = (event.actor.id, event.actor.attributes);
        let get = |name| labels::get(&attributes, name);
        let code =
            (event.action == "die").then(|| get("exitCode").parse().unwrap_or(console::FAILURE));
        if self.shows(&attributes) && (code.is_some() || event.action == "start") {
            let log = self.logs.entry(id.clone()).or_default();
            log.name = self.printer.enlist(get("name"));
            log.again |= code.is_none();
            log.codes.extend(code);
            self.go_on(&id)?;
        }
        let service = get(labels::SERVICE).to_owned();
        let counts =
            get(labels::ONE_OFF) == "False" && self.ctx.project.services.contains_key(&service);
        Ok(code
            .filter(|_| counts)
            .map(|code| Exit { id, service, code }))
    }

    fn was_read(&mut self, id: &str, last: Result<Option<i64>>) -> Result<()> {
        let log = self.logs.entry(id.to_owned()).or_default();
        log.is_read = false;
        match last {
            Ok(Some(time)) => log.since = Some(after(time)),
            // The container was removed meanwhile.
            Ok(None)
            | Err(Error::Api {
                status: 404 | 409, ..
            }) => {}
            Err(Error::Api {
                status: 501,
                message,
                ..
            }) => self
                .ctx
                .progress
                .warn(format!("no logs of {}: {message}", log.name)),
            Err(err) => return Err(err),
        }
        self.go_on(id)
    }

    fn go_on(&mut self, id: &str) -> Result<()> {
        let Some(log) = self.logs.get_mut(id).filter(|log| !log.is_read) else {
            return Ok(());
        };
        for code in log.codes.drain(..) {
            self.printer
                .line(&format!("{} exited with code {code}", log.name))?;
        }
        if std::mem::take(&mut log.again) {
            let since = log.since.clone();
            self.read(
                id,
                Range {
                    since,
                    follow: true,
                    ..Range::default()
                },
            );
        }
        Ok(())
    }
}

async fn read(
    ctx: &ProjectContext,
    printer: &Printer<'_>,
    id: &str,
    name: &str,
    range: &Range,
) -> Result<Option<i64>> {
    let tty = inspect_container(&ctx.client, id)
        .await?
        .config
        .is_some_and(|it| it.tty);
    let query = given([
        ("stdout", on(true)),
        ("stderr", on(true)),
        ("timestamps", on(true)),
        ("follow", on(range.follow)),
        ("since", range.since.as_deref()),
        ("until", range.until.as_deref()),
        ("tail", range.tail.as_deref()),
    ]);
    let log = ctx
        .client
        .stream(Method::GET, &path(id, "/logs")?, &query)
        .await?;
    printer.show(name, log, tty).await
}

/// Returns the next nanosecond in the format of query parameters.
fn after(nanos: i64) -> String {
    let time = Timestamp::from_unix_nanos(nanos.saturating_add(1));
    format!("{}.{:09}", time.unix_seconds(), time.subsec_nanos())
}

/// Returns the daemon's time, which may differ from the client's.
pub(super) async fn daemon_time(ctx: &ProjectContext) -> Result<String> {
    let info: Info = ctx.client.get("/info", &[]).await?;
    Ok(after(
        notation::time::parse_nanos(&info.system_time)
            .unwrap_or_else(|| Timestamp::now().unix_nanos()),
    ))
}

impl ProjectContext {
    /// Waits until none of these replicas is running or about to replace another.
    pub(super) async fn await_end(&self, counts: impl Fn(&Existing) -> bool) -> Result<()> {
        let lives = |it: &Existing| {
            it.is_up() || it.summary.state == "created" && !it.label(labels::REPLACE).is_empty()
        };
        let any_lives = async || {
            Ok::<_, Error>(
                self.containers()
                    .await?
                    .iter()
                    .any(|it| it.is_replica() && counts(it) && lives(it)),
            )
        };
        let mut filters = self.filters();
        for action in ["kill", "die", "stop", "destroy"] {
            filters.add("event", action);
        }
        let mut events = Events::open(&self.client, filters, None, None).await?;
        let mut by_hand = false;
        loop {
            while any_lives().await? {
                by_hand |= events.more().await?.action == "kill";
            }
            if !std::mem::take(&mut by_hand) {
                return Ok(());
            }
            tokio::time::sleep(RESTART_GAP).await;
        }
    }
}
