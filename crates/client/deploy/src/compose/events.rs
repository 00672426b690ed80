//! Events of containers, and `compose events`.

use super::context::ProjectContext;
use super::{ComposeArgs, Services};
use api_types::events::Event;
use api_types::{Filters, Timestamp};
use clap::Args;
use client::{Client, Download, Error, Lines, Result};
use commands::container::given;
use compose::containers::labels;
use console::session::Session;
use console::while_read;
use http::Method;
use std::collections::VecDeque;

/// The width of a timestamp such as `2026-11-21 10:00:00.000000`.
const TIME_WIDTH: usize = 26;

#[derive(Debug, Clone, Args)]
pub(super) struct EventsArgs {
    #[command(flatten)]
    services: Services,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Show entries since a timestamp (e.g. 2026-11-21T10:00:00Z) or relative time (e.g. 42m)
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    since: Option<String>,
    /// Show entries before a timestamp or relative time
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    until: Option<String>,
}

/// An event stream. Waiting is cancel-safe: no event is lost.
pub(super) struct Events {
    stream: Download,
    lines: Lines,
    queue: VecDeque<Vec<u8>>,
}

impl Events {
    pub(super) async fn open(
        client: &Client,
        mut filters: Filters,
        since: Option<&str>,
        until: Option<&str>,
    ) -> Result<Events> {
        let filters = filters.add("type", "container").to_json();
        let query = given([
            ("filters", Some(&filters)),
            ("since", since),
            ("until", until),
        ]);
        let stream = client.stream(Method::GET, "/events", &query).await?;
        Ok(Events {
            stream,
            lines: Lines::default(),
            queue: VecDeque::new(),
        })
    }

    pub(super) async fn next(&mut self) -> Result<Option<Event>> {
        loop {
            if let Some(line) = self.queue.pop_front() {
                let event = api_types::from_json(&line).map(Some);
                return event.map_err(|why| Error::Answer {
                    path: "/events".to_owned(),
                    why: why.to_string(),
                });
            }
            match self.stream.next().await? {
                Some(bytes) => self.queue.extend(self.lines.push(&bytes)),
                None => return Ok(None),
            }
        }
    }

    /// Returns the next event of a stream that is not expected to end.
    pub(super) async fn more(&mut self) -> Result<Event> {
        self.next()
            .await?
            .ok_or_else(|| Error::Transport("the event stream ended".to_owned()))
    }
}

pub(super) async fn show(
    session: &mut Session,
    all: &ComposeArgs,
    args: &EventsArgs,
) -> Result<()> {
    let names = &args.services.names;
    let (ctx, _) = ProjectContext::of_containers(session, all, names).await?;
    let mut events = Events::open(
        &ctx.client,
        ctx.filters(),
        args.since.as_deref(),
        args.until.as_deref(),
    )
    .await?;
    let mut reader_gone = std::pin::pin!(session.console.reader_gone());
    while let Some(event) = while_read(&mut reader_gone, events.next()).await? {
        let (id, action, mut attributes) = (event.actor.id, event.action, event.actor.attributes);
        let service = labels::get(&attributes, labels::SERVICE).to_owned();
        if labels::get(&attributes, labels::ONE_OFF) != "False"
            || !names.is_empty() && !names.contains(&service)
        {
            continue;
        }
        attributes.retain(|name, _| {
            !name.starts_with("com.docker.compose.") && !name.starts_with("starling.compose.")
        });
        let time = Timestamp::from_unix_nanos(event.time_nano).to_fixed_string();
        session.console.verbatim(if args.json {
            let object = serde_json::json!({
                "action": action, "attributes": attributes, "id": id, "service": service, "time": time, "type": "container",
            });
            object.to_string()
        } else {
            let pairs: Vec<String> = attributes.iter().map(|(name, value)| format!("{name}={value}")).collect();
            let line = format!("{:.TIME_WIDTH$} container {action} {id} ({})", time.replace('T', " "), pairs.join(", "));
            notation::text::printable(&line)
        })?;
    }
    Ok(())
}
