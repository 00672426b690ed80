//! `logs`, and following containers through their starts and ends.

use super::events::Events;
use super::printer::{LineFlags, Printer};
use super::site::Site;
use super::{ComposeArgs, Services};
use crate::console::while_read;
use crate::container::{given, look, on, path};
use crate::error::{Error, Result};
use crate::session::Session;
use api_types::events::Event;
use api_types::system::Info;
use api_types::{StringMap, Timestamp};
use clap::Args;
use compose::containers::{Existing, labels};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use http::Method;
use std::collections::BTreeMap;
use std::time::Duration;

/// No event tells a stop from the first half of a restart; the start follows within this time.
const RESTART_GAP: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Args)]
pub(super) struct LogsArgs {
    #[command(flatten)]
    services: Services,
    #[command(flatten)]
    range: Range,
    /// Show when each line was written
    #[arg(short, long)]
    timestamps: bool,
    #[command(flatten)]
    lines: LineFlags,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct Range {
    /// Go on as they write, also with containers that start later, until all have ended
    #[arg(short, long)]
    pub(super) follow: bool,
    /// Begin here: a time such as 2026-11-21T10:00:00Z, or a duration such as 42m
    #[arg(long, value_name = "TIME", value_parser = crate::times::since)]
    pub(super) since: Option<String>,
    /// End here
    #[arg(long, value_name = "TIME", value_parser = crate::times::since)]
    pub(super) until: Option<String>,
    /// Only so many lines from the end of each log
    #[arg(short = 'n', long, value_name = "N")]
    pub(super) tail: Option<String>,
    /// Only the container of this number
    #[arg(long, value_name = "N")]
    pub(super) index: Option<u64>,
}

pub(super) async fn logs(session: &mut Session, all: &ComposeArgs, args: &LogsArgs) -> Result<()> {
    let (mut site, _) = Site::of_containers(session, all, &args.services.names).await?;
    site.project.select(&args.services.names, false)?;
    let reader_gone = session.console.reader_gone();
    let printer = Printer::new(&site, &mut session.console, &args.lines, args.timestamps);
    let shown = site.project.services.keys().cloned().collect();
    let mut follower = Follower::open(&site, &printer, args.range.clone(), shown).await?;
    let work = async {
        if args.range.follow && args.range.until.is_none() {
            follower
                .during(site.await_end(|it| site.has(it)), |_| false)
                .await?;
            follower.catch_up(|_| false).await?;
        }
        follower.finish().await
    };
    while_read(reader_gone, work).await
}

/// A container has ended.
pub(super) struct Exit {
    pub(super) id: String,
    pub(super) service: String,
    pub(super) code: i32,
}

/// Shows logs while one of its functions is awaited.
pub(super) struct Follower<'a, 'b> {
    site: &'a Site,
    printer: &'a Printer<'b>,
    range: Range,
    /// The services whose logs are shown.
    shown: Vec<String>,
    events: Events,
    /// From when on events are still to be seen.
    unseen: String,
    /// By the id of the container.
    logs: BTreeMap<String, Log>,
    readers: FuturesUnordered<LocalBoxFuture<'a, (String, Result<Option<i64>>)>>,
}

#[derive(Default)]
struct Log {
    name: String,
    /// Where its next reader begins.
    since: Option<String>,
    is_read: bool,
    /// It has started again since its reader began.
    again: bool,
    /// To be told behind its last line.
    codes: Vec<i32>,
}

impl<'a, 'b> Follower<'a, 'b> {
    pub(super) async fn open(
        site: &'a Site,
        printer: &'a Printer<'b>,
        range: Range,
        shown: Vec<String>,
    ) -> Result<Self> {
        let unseen = daemon_time(site).await?;
        let events = Events::open(&site.client, site.filters(), Some(&unseen), None).await?;
        let mut follower = Follower {
            site,
            printer,
            range,
            shown,
            events,
            unseen,
            logs: BTreeMap::new(),
            readers: FuturesUnordered::new(),
        };
        for container in site.containers().await? {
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
        let (site, printer, id, name) = (self.site, self.printer, id.to_owned(), log.name.clone());
        self.readers.push(Box::pin(async move {
            let last = read(site, printer, &id, &name, &range).await;
            (id, last)
        }));
    }

    /// Until `work` is done, or `aborts` says so of an end.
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

    /// Takes all that has happened until now: the stream of events may be behind an answer of the daemon.
    pub(super) async fn catch_up(&mut self, mut ended: impl FnMut(&Exit) -> bool) -> Result<()> {
        let (site, now) = (self.site, daemon_time(self.site).await?);
        let mut past =
            Events::open(&site.client, site.filters(), Some(&self.unseen), Some(&now)).await?;
        while let Some(event) = past.next().await? {
            if let Some(exit) = self.take(event)? {
                ended(&exit);
            }
        }
        self.events = Events::open(&site.client, site.filters(), Some(&self.unseen), None).await?;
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
            (event.action == "die").then(|| get("exitCode").parse().unwrap_or(crate::FAILURE));
        if self.shows(&attributes) && (code.is_some() || event.action == "start") {
            let log = self.logs.entry(id.clone()).or_default();
            log.name = self.printer.enlist(get("name"));
            log.again |= code.is_none();
            log.codes.extend(code);
            self.go_on(&id)?;
        }
        let service = get(labels::SERVICE).to_owned();
        let counts =
            get(labels::ONE_OFF) == "False" && self.site.project.services.contains_key(&service);
        Ok(code
            .filter(|_| counts)
            .map(|code| Exit { id, service, code }))
    }

    fn was_read(&mut self, id: &str, last: Result<Option<i64>>) -> Result<()> {
        let log = self.logs.entry(id.to_owned()).or_default();
        log.is_read = false;
        match last {
            Ok(Some(time)) => log.since = Some(after(time)),
            // It was removed meanwhile.
            Ok(None)
            | Err(Error::Api {
                status: 404 | 409, ..
            }) => {}
            Err(Error::Api {
                status: 501,
                message,
            }) => self
                .site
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
    site: &Site,
    printer: &Printer<'_>,
    id: &str,
    name: &str,
    range: &Range,
) -> Result<Option<i64>> {
    let tty = look(&site.client, id)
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
    let log = site
        .client
        .stream(Method::GET, &path(id, "/logs")?, &query)
        .await?;
    printer.show(name, log, tty).await
}

/// The next point in time, as queries take it.
fn after(nanos: i64) -> String {
    let time = Timestamp::from_unix_nanos(nanos.saturating_add(1));
    format!("{}.{:09}", time.unix_seconds(), time.subsec_nanos())
}

/// Its clock may differ from ours.
pub(super) async fn daemon_time(site: &Site) -> Result<String> {
    let info: Info = site.client.get("/info", &[]).await?;
    Ok(after(
        notation::time::parse_nanos(&info.system_time)
            .unwrap_or_else(|| Timestamp::now().unix_nanos()),
    ))
}

impl Site {
    /// Until none of these replicas runs, or is about to in the place of another.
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
