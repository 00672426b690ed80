//! `service logs`: the output of all tasks of a service, or of one task.

use crate::resolver::Resolver;
use crate::tasks::slot;
use api_types::service::Service;
use api_types::task::Task;
use bytes::Bytes;
use clap::Args;
use client::{Download, Error, Frame, FrameDecoder, Result, Stream};
use console::session::{Session, object};
use console::table::short_id;
use console::while_read;
use http::Method;
use notation::url::unescape_query;
use std::collections::{BTreeMap, VecDeque};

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
    pub(super) tty: bool,
    /// The number of digits in the largest slot.
    pub(super) width: usize,
    /// The ID and the name of a task's service, if a failed deploy has removed that.
    removed: Option<(String, String)>,
}

impl Target {
    fn of_task(task: &Task, service: Option<&str>) -> Result<Target> {
        Ok(Target {
            path: object("/tasks", &task.id, "/logs")?,
            tty: task.spec.container_spec.as_ref().is_some_and(|it| it.tty),
            width: task.slot.to_string().len(),
            removed: service.map(|name| (task.service_id.clone(), name.to_owned())),
        })
    }

    pub(super) fn of_service(name: &str, service: &Service) -> Result<Target> {
        let replicated = service.spec.mode.replicated.as_ref();
        let replicas = replicated.and_then(|mode| mode.replicas).unwrap_or(1);
        let container = service.spec.task_template.container_spec.as_ref();
        Ok(Target {
            path: object("/services", name, "/logs")?,
            tty: container.is_some_and(|container| container.tty),
            width: replicas.to_string().len(),
            removed: None,
        })
    }
}

pub(super) async fn logs(session: &mut Session, args: &LogsArgs) -> Result<()> {
    let target = find(session, &args.target).await?;
    if target.tty && !args.flags.raw {
        return Err(Error::usage("tty service logs only supported with --raw"));
    }
    print(session, &target, &args.flags).await
}

/// Prints the kept log of the task that failed a deploy, whose return has removed `service`.
pub fn logs_of_removed<'a>(
    session: &'a mut Session,
    service: &'a str,
    task: &'a str,
    flags: &'a LogFlags,
) -> client::BoxedFuture<'a, ()> {
    Box::pin(async move {
        let found: Result<Task> = session.client.get(&object("/tasks", task, "")?, &[]).await;
        let found = found.map_err(|err| match err.is_not_found() {
            true => Error::Failed(format!(
                "no node has the log of task {task} now: the task has only just been removed, its node is down, or the log has expired"
            )),
            false => err,
        })?;
        print(session, &Target::of_task(&found, Some(service))?, flags).await
    })
}

async fn print(session: &mut Session, target: &Target, flags: &LogFlags) -> Result<()> {
    let mut log = open(session, target, flags).await?;
    let reader_gone = session.console.reader_gone();
    tokio::pin!(reader_gone);
    loop {
        let chunk = while_read(&mut reader_gone, log.stream.next()).await;
        if !log.print(session, chunk, flags).await? {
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
    let mut resolver = Resolver::new(args.no_resolve);
    if let Some((id, name)) = &target.removed {
        resolver.remember(id, name);
    }
    Ok(Log {
        stream,
        tty: target.tty,
        decoder: FrameDecoder::default(),
        unread: VecDeque::new(),
        names: TaskNames {
            resolver,
            width: target.width,
            heads: BTreeMap::new(),
            replicas: BTreeMap::new(),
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
            // The daemon also finds a task by the name of a service that a failed deploy has removed.
            let is_of_service = !task.id.starts_with(name) && !name.contains('.');
            Target::of_task(&task, is_of_service.then_some(name))
        }
        Err(err) => Err(err),
    }
}

/// An open log of a service or a task.
pub(super) struct Log {
    pub(super) stream: Download,
    tty: bool,
    decoder: FrameDecoder,
    /// The frames that [`Log::next_line`] has yet to return.
    unread: VecDeque<Frame>,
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
            None => return self.end().map(|()| false),
        };
        let frames = self.decoder.push(&bytes)?;
        for run in frames.chunk_by(|a, b| a.stream == b.stream) {
            let mut text = Vec::new();
            let appended = self.append(session, run, args, &mut text).await;
            match run[0].stream {
                Stream::Err => session.console.write_err(&text)?,
                _ => session.console.write(&text)?,
            }
            appended?;
        }
        Ok(true)
    }

    async fn append(
        &mut self,
        session: &Session,
        frames: &[Frame],
        args: &LogFlags,
        text: &mut Vec<u8>,
    ) -> Result<()> {
        for frame in frames {
            check(frame)?;
            match args.raw {
                true => text.extend_from_slice(&frame.bytes),
                false => text.extend(line(session, &mut self.names, &frame.bytes, args).await?),
            }
        }
        Ok(())
    }

    fn end(&self) -> Result<()> {
        match self.decoder.has_partial_frame() {
            true => Err(Error::Transport(
                "the log stream ended in the middle of a line".to_owned(),
            )),
            false => Ok(()),
        }
    }

    /// The next line as `args` ask for it. The log must have been opened with timestamps and details.
    pub(super) async fn next_line(
        &mut self,
        session: &Session,
        args: &LogFlags,
    ) -> Result<Option<TimedLine>> {
        let frame = loop {
            if let Some(frame) = self.unread.pop_front() {
                break frame;
            }
            match self.stream.next().await? {
                Some(bytes) => self.unread.extend(self.decoder.push(&bytes)?),
                None => return self.end().map(|()| None),
            }
        };
        check(&frame)?;
        let mut parts = frame.bytes.splitn(2, |it| *it == b' ');
        let (time, rest) = (
            parts.next().unwrap_or_default(),
            parts.next().unwrap_or_default(),
        );
        let sent = if args.timestamps {
            &frame.bytes[..]
        } else {
            rest
        };
        // This also looks the task up.
        let prefixed = line(session, &mut self.names, sent, args).await?;
        let (task, bare) = task_and_text(rest).unwrap_or_default();
        let text = match (args.raw, args.details, args.timestamps) {
            (false, _, _) => prefixed,
            (true, true, _) => sent.to_vec(),
            (true, false, true) => [time, b" ", bare].concat(),
            (true, false, false) => bare.to_vec(),
        };
        Ok(Some(TimedLine {
            time: time.to_vec(),
            replica: self.names.replicas.get(&task).cloned().unwrap_or_default(),
            is_error: frame.stream == Stream::Err,
            text,
        }))
    }
}

/// A line that is ready to be printed.
pub(super) struct TimedLine {
    /// In UTC and of a fixed width, so that it sorts as text.
    pub(super) time: Vec<u8>,
    /// The same for the tasks that have replaced one another.
    pub(super) replica: String,
    pub(super) is_error: bool,
    pub(super) text: Vec<u8>,
}

/// Fails if the frame has the daemon's error instead of a line.
fn check(frame: &Frame) -> Result<()> {
    match frame.stream {
        Stream::System => Err(Error::Failed(format!(
            "error from daemon in stream: {}",
            String::from_utf8_lossy(&frame.bytes).trim_end()
        ))),
        _ => Ok(()),
    }
}

/// Splits a line with details into the ID of its task and its text.
pub(super) fn task_and_text(bytes: &[u8]) -> Option<(String, &[u8])> {
    let line = parse(bytes, false)?;
    let task = details(line.details)?.remove("com.docker.swarm.task.id")?;
    Some((task, line.text))
}

/// A log line, split into its timestamp, details and text.
#[derive(Debug, PartialEq)]
struct Line<'a> {
    timestamp: Option<&'a [u8]>,
    details: &'a [u8],
    text: &'a [u8],
}

/// `[timestamp ]details text`
fn parse(bytes: &[u8], timestamps: bool) -> Option<Line<'_>> {
    let mut parts = bytes.splitn(2 + usize::from(timestamps), |byte| *byte == b' ');
    Some(Line {
        timestamp: timestamps.then(|| parts.next()).flatten(),
        details: parts.next()?,
        text: parts.next()?,
    })
}

/// `key=value,key=value`
fn details(bytes: &[u8]) -> Option<BTreeMap<String, String>> {
    let text = String::from_utf8_lossy(bytes);
    let pairs = text.split(',').filter(|pair| !pair.is_empty());
    let unescape = |(key, value)| (unescape_query(key), unescape_query(value));
    pairs.map(|it| it.split_once('=').map(unescape)).collect()
}

fn invalid_context(bytes: &[u8]) -> Error {
    let text = String::from_utf8_lossy(bytes);
    Error::Transport(format!("invalid context in log message: {text}"))
}

async fn line(
    session: &Session,
    names: &mut TaskNames,
    bytes: &[u8],
    args: &LogFlags,
) -> Result<Vec<u8>> {
    let line = parse(bytes, args.timestamps).ok_or_else(|| invalid_context(bytes))?;
    if !names.heads.contains_key(line.details) {
        let details = details(line.details).ok_or_else(|| invalid_context(bytes))?;
        let head = head(session, names, details, args).await?;
        names.heads.insert(line.details.to_vec(), head);
    }
    let time = line.timestamp.map_or([&[][..]; 2], |it| [it, b" "]);
    Ok([
        time[0],
        time[1],
        names.heads[line.details].as_bytes(),
        line.text,
    ]
    .concat())
}

/// What stands between the time and the text of each line with these details.
async fn head(
    session: &Session,
    names: &mut TaskNames,
    mut details: BTreeMap<String, String>,
    args: &LogFlags,
) -> Result<String> {
    let mut take = |name: &str| {
        details
            .remove(&format!("com.docker.swarm.{name}.id"))
            .ok_or_else(|| Error::Transport(format!("missing {name} id in details")))
    };
    let (node, service, task) = (take("node")?, take("service")?, take("task")?);
    let prefix = names.prefix(session, &node, &service, &task, args).await?;
    let pairs = Vec::from_iter(details.iter().map(|(key, value)| format!("{key}={value}")));
    Ok(match args.details {
        true => format!("{prefix}    | {} ", pairs.join(",")),
        false => format!("{prefix}    | "),
    })
}

struct TaskNames {
    resolver: Resolver,
    width: usize,
    /// The results of [`head`], by the details that the daemon has sent.
    heads: BTreeMap<Vec<u8>, String>,
    /// The slot of each task, or its node in a global service.
    replicas: BTreeMap<String, String>,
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
        let replica = if slot == "0" { node } else { slot };
        self.replicas.insert(task.to_owned(), replica);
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
        assert_eq!(details(line.details).unwrap()["b,c"], "x y");
        assert_eq!(line.text, b"hello world\n");
        assert_eq!(parse(b"a=1 \n", false).unwrap().text, b"\n");
        assert!(parse(b"nothing", false).is_none() && details(b"nothing").is_none());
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
