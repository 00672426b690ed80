//! `service logs`: the output of all tasks of a service, or of one task.

use crate::resolver::Resolver;
use crate::tasks::slot;
use api_types::service::Service;
use api_types::task::Task;
use bytes::Bytes;
use clap::Args;
use client::{Download, Error, FrameDecoder, Result, Stream};
use console::session::{Session, object};
use console::table::short_id;
use console::while_read;
use http::Method;
use std::collections::BTreeMap;

/// Flags of `service logs`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling service logs -f web\n  starling service logs --tail 20 --since 10m web"
)]
pub struct LogsArgs {
    /// A service or a task
    #[arg(value_name = "SERVICE|TASK")]
    pub target: String,
    #[command(flatten)]
    flags: LogFlags,
}

/// The flags that `service logs` and `stack logs` share.
#[derive(Debug, Clone, Default, Args)]
pub struct LogFlags {
    /// Follow log output
    #[arg(short, long)]
    pub follow: bool,
    /// Number of lines to show from the end of each task's logs
    #[arg(short = 'n', long, value_name = "N", default_value = "all", value_parser = tail, allow_hyphen_values = true)]
    pub tail: String,
    /// Show logs since a timestamp (e.g. 2026-11-21T10:00:00Z) or relative time (e.g. 42m)
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    pub since: Option<String>,
    /// Show logs before a timestamp or relative time
    #[arg(long, value_name = "TIME", value_parser = console::times::since)]
    pub until: Option<String>,
    /// Show timestamps
    #[arg(short, long)]
    pub timestamps: bool,
    /// Show extra details provided to logs
    #[arg(long)]
    pub details: bool,
    /// Do not map IDs to names
    #[arg(long)]
    pub no_resolve: bool,
    /// Do not include task IDs in output
    #[arg(long)]
    pub no_task_ids: bool,
    /// Do not truncate IDs
    #[arg(long)]
    pub no_trunc: bool,
    /// Print only the log lines, without the task prefix
    #[arg(long)]
    pub raw: bool,
}

/// Parses `all` or a number. A negative number also means all.
fn tail(text: &str) -> std::result::Result<String, String> {
    match text.parse::<i64>() {
        Ok(lines) if lines >= 0 => Ok(lines.to_string()),
        Ok(_) => Ok("all".to_owned()),
        Err(_) if text == "all" => Ok("all".to_owned()),
        Err(_) => Err("must be a number of lines, or all".to_owned()),
    }
}

pub(super) struct Target {
    path: String,
    tty: bool,
    /// The number of digits in the largest slot.
    pub(super) width: usize,
}

impl Target {
    pub(super) fn of_service(name: &str, service: &Service) -> Result<Target> {
        let replicated = service.spec.mode.replicated.as_ref();
        let replicas = replicated.and_then(|mode| mode.replicas).unwrap_or(1);
        let container = service.spec.task_template.container_spec.as_ref();
        Ok(Target {
            path: object("/services", name, "/logs")?,
            tty: container.is_some_and(|container| container.tty),
            width: replicas.to_string().len(),
        })
    }
}

pub(super) async fn logs(session: &mut Session, args: &LogsArgs) -> Result<()> {
    let target = find(session, &args.target).await?;
    if target.tty && !args.flags.raw {
        return Err(Error::usage("tty service logs only supported with --raw"));
    }
    let mut log = open(session, &target, &args.flags).await?;
    let reader_gone = session.console.reader_gone();
    tokio::pin!(reader_gone);
    loop {
        let chunk = while_read(&mut reader_gone, log.stream.next()).await;
        if !log.print(session, chunk, &args.flags).await? {
            return Ok(());
        }
    }
}

pub(super) async fn open(session: &Session, target: &Target, args: &LogFlags) -> Result<Log> {
    let flag = |on: bool| if on { "1" } else { "0" };
    let mut query = vec![
        ("stdout", "1"),
        ("stderr", "1"),
        ("tail", args.tail.as_str()),
    ];
    query.extend(
        [
            ("follow", args.follow),
            ("timestamps", args.timestamps),
            ("details", args.details || !(args.raw || target.tty)),
        ]
        .iter()
        .filter(|(_, on)| *on)
        .map(|(name, on)| (*name, flag(*on))),
    );
    query.extend(args.since.as_deref().map(|since| ("since", since)));
    query.extend(args.until.as_deref().map(|until| ("until", until)));
    let stream = session
        .client
        .stream(Method::GET, &target.path, &query)
        .await?;
    Ok(Log {
        stream,
        tty: target.tty,
        decoder: FrameDecoder::default(),
        names: TaskNames {
            resolver: Resolver::new(args.no_resolve),
            width: target.width,
            known: BTreeMap::new(),
        },
    })
}

async fn find(session: &Session, name: &str) -> Result<Target> {
    let service: Result<Service> = session
        .client
        .get(&object("/services", name, "")?, &[])
        .await;
    match service {
        Ok(service) => Target::of_service(name, &service),
        Err(err) if err.is_not_found() => {
            let task: Result<Task> = session.client.get(&object("/tasks", name, "")?, &[]).await;
            let task = task.map_err(|err| {
                if err.is_not_found() {
                    Error::Failed(format!("no such task or service: {name}"))
                } else {
                    err
                }
            })?;
            let tty = task
                .spec
                .container_spec
                .is_some_and(|container| container.tty);
            Ok(Target {
                path: object("/tasks", name, "/logs")?,
                tty,
                width: task.slot.to_string().len(),
            })
        }
        Err(err) => Err(err),
    }
}

/// An open log of a service or a task.
pub(super) struct Log {
    pub(super) stream: Download,
    tty: bool,
    decoder: FrameDecoder,
    names: TaskNames,
}

impl Log {
    /// Prints what was read from the stream, and returns whether more may follow.
    pub(super) async fn print(
        &mut self,
        session: &mut Session,
        chunk: Result<Option<Bytes>>,
        args: &LogFlags,
    ) -> Result<bool> {
        let bytes = match chunk? {
            Some(bytes) if self.tty => return session.console.write(&bytes).map(|()| true),
            Some(bytes) => bytes,
            None if self.decoder.has_partial_frame() => {
                return Err(Error::Transport(
                    "the log stream ended in the middle of a line".to_owned(),
                ));
            }
            None => return Ok(false),
        };
        for frame in self.decoder.push(&bytes)? {
            if frame.stream == Stream::System {
                return Err(Error::Failed(format!(
                    "error from daemon in stream: {}",
                    String::from_utf8_lossy(&frame.bytes).trim_end()
                )));
            }
            let text = if args.raw {
                frame.bytes
            } else {
                line(session, &mut self.names, &frame.bytes, args).await?
            };
            match frame.stream {
                Stream::Err => session.console.write_err(&text)?,
                _ => session.console.write(&text)?,
            }
        }
        Ok(true)
    }
}

/// Splits a line with details into the ID of its task and its text.
pub(super) fn task_and_text(bytes: &[u8]) -> Option<(String, &[u8])> {
    let mut line = parse(bytes, false)?;
    Some((line.details.remove("com.docker.swarm.task.id")?, line.text))
}

/// A log line, split into its timestamp, details and text.
#[derive(Debug, PartialEq)]
struct Line<'a> {
    timestamp: Option<&'a [u8]>,
    details: BTreeMap<String, String>,
    text: &'a [u8],
}

/// `[timestamp ]key=value,key=value text`
fn parse(bytes: &[u8], timestamps: bool) -> Option<Line<'_>> {
    let cut = |bytes: &'_ [u8]| bytes.iter().position(|byte| *byte == b' ');
    let (timestamp, rest) = if timestamps {
        let blank = cut(bytes)?;
        (Some(&bytes[..blank]), &bytes[blank + 1..])
    } else {
        (None, bytes)
    };
    let blank = cut(rest)?;
    let details = String::from_utf8_lossy(&rest[..blank]);
    let details = details
        .split(',')
        .filter(|pair| !pair.is_empty())
        .map(|pair| {
            pair.split_once('=')
                .map(|(key, value)| (unescape(key), unescape(value)))
        })
        .collect::<Option<_>>()?;
    Some(Line {
        timestamp,
        details,
        text: &rest[blank + 1..],
    })
}

/// Names and values of details are escaped as in a URL's query.
fn unescape(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let code = (bytes[at] == b'%')
            .then(|| {
                text.get(at + 1..at + 3)
                    .and_then(|hex| u8::from_str_radix(hex, 16).ok())
            })
            .flatten();
        match (code, bytes[at]) {
            (Some(code), _) => {
                out.push(code);
                at += 2;
            }
            (None, b'+') => out.push(b' '),
            (None, byte) => out.push(byte),
        }
        at += 1;
    }
    String::from_utf8_lossy(&out).into_owned()
}

async fn line(
    session: &Session,
    names: &mut TaskNames,
    bytes: &[u8],
    args: &LogFlags,
) -> Result<Vec<u8>> {
    let mut line = parse(bytes, args.timestamps).ok_or_else(|| {
        Error::Transport(format!(
            "invalid context in log message: {}",
            String::from_utf8_lossy(bytes)
        ))
    })?;
    let mut take = |name: &str| {
        line.details
            .remove(&format!("com.docker.swarm.{name}.id"))
            .ok_or_else(|| Error::Transport(format!("missing {name} id in details")))
    };
    let (node, service, task) = (take("node")?, take("service")?, take("task")?);
    let prefix = names.prefix(session, &node, &service, &task, args).await?;
    let mut out = Vec::new();
    if let Some(timestamp) = line.timestamp {
        out.extend_from_slice(timestamp);
        out.push(b' ');
    }
    out.extend_from_slice(prefix.as_bytes());
    out.extend_from_slice(b"    | ");
    if args.details {
        let details: Vec<String> = line
            .details
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        out.extend_from_slice(details.join(",").as_bytes());
        out.push(b' ');
    }
    out.extend_from_slice(line.text);
    Ok(out)
}

struct TaskNames {
    resolver: Resolver,
    width: usize,
    /// The prefixes by task ID.
    known: BTreeMap<String, String>,
}

impl TaskNames {
    /// Returns `web.1.0123456789ab@h1`, padded so that the separators line up.
    async fn prefix(
        &mut self,
        session: &Session,
        node: &str,
        service: &str,
        task: &str,
        args: &LogFlags,
    ) -> Result<String> {
        if let Some(known) = self.known.get(task) {
            return Ok(known.clone());
        }
        let service = self.resolver.service(session, service).await?;
        let node = self.resolver.node(session, node).await?;
        let found: Result<Task> = session.client.get(&object("/tasks", task, "")?, &[]).await;
        let slot = match found {
            // Docker's client prints 0 for the tasks of a global service.
            Ok(it) => slot(session, &mut self.resolver, &it)
                .await?
                .unwrap_or(0)
                .to_string(),
            // It was removed while its lines waited for a slow reader.
            Err(err) if err.is_not_found() => "?".to_owned(),
            Err(err) => return Err(err),
        };
        let id = match (args.no_task_ids, args.no_trunc) {
            (true, _) => String::new(),
            (false, true) => format!(".{task}"),
            (false, false) => format!(".{}", short_id(task)),
        };
        let prefix = format!(
            "{service}.{slot}{id}@{node}{}",
            " ".repeat(self.width.saturating_sub(slot.len()))
        );
        self.known.insert(task.to_owned(), prefix.clone());
        Ok(prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines() {
        let line = parse(
            b"2026-11-21T10:00:00.000000000Z a=1,b%2Cc=x+y hello world\n",
            true,
        )
        .unwrap();
        assert_eq!(line.timestamp, Some(&b"2026-11-21T10:00:00.000000000Z"[..]));
        assert_eq!(line.details.get("b,c").unwrap(), "x y");
        assert_eq!(line.text, b"hello world\n");
        assert_eq!(parse(b"a=1 \n", false).unwrap().text, b"\n");
        assert!(parse(b"nothing", false).is_none() && parse(b"nothing here", false).is_none());
    }

    #[test]
    fn tails() {
        assert_eq!(
            (tail("5"), tail("-1"), tail("all")),
            (Ok("5".into()), Ok("all".into()), Ok("all".into()))
        );
        assert!(tail("some").is_err());
    }
}
