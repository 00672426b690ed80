//! `service run`. The swarm removes the task once this process has closed its connections, however it ends.

use crate::container::attach::connect;
use crate::container::flags::EnvFlags;
use crate::container::relay::Relay;
use crate::container::{DetachFlag, first_and_rest, terminal};
use api_types::Filters;
use api_types::starling::{OneOffCreated, OneOffEnd, OneOffRequest};
use api_types::task::Task;
use clap::Args;
use client::{Error, Hijacked, Result};
use console::session::{Session, object};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, WriteHalf};

/// How often the task is read until its container exists.
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// After this time, the user is told what the task waits for.
const QUIET_WAIT: Duration = Duration::from_secs(2);
/// How often the node is told that the client is there. It waits for 30 s.
const SIGN_PERIOD: Duration = Duration::from_secs(5);
/// The bytes of the node's last line, which has at most one error message.
const MAX_END_BYTES: u64 = 64 << 10;

/// Flags of `service run`.
#[derive(Debug, Clone, Args)]
pub struct OneOffArgs {
    /// The service, then the command and its arguments
    #[arg(value_name = "SERVICE", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    /// Keep STDIN open
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Username or UID (format: <name|uid>[:<group|gid>])
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Run this program instead of the entrypoint of the service or its image
    #[arg(long, value_name = "PROGRAM", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    entrypoint: Option<String>,
    /// Also mount the service's data, on the host that has it, even while the service uses it
    #[arg(long)]
    volumes: bool,
    #[command(flatten)]
    env: EnvFlags,
}

pub(super) async fn run(session: &mut Session, args: &OneOffArgs) -> Result<i32> {
    let (service, command) = first_and_rest(&args.words);
    if command.is_empty() && args.entrypoint.is_none() {
        return Err(Error::usage(
            "name the command to run, as in 'service run -it web sh'",
        ));
    }
    terminal::check(args.interactive, args.tty)?;
    let request = OneOffRequest {
        entrypoint: Vec::from_iter(args.entrypoint.clone()),
        cmd: command.to_vec(),
        env: args.env.variables(|text| session.console.line_err(text))?,
        user: args.user.clone().unwrap_or_default(),
        working_dir: args.workdir.clone().unwrap_or_default(),
        tty: args.tty,
        open_stdin: args.interactive,
        volumes: args.volumes,
    };
    let path = object("/services", service, "/run")?;
    let job: OneOffCreated = session.client.post_json(&path, &[], Some(&request)).await?;
    if !job.left_out.is_empty() {
        session.console.line_err(format!(
            "Not mounted without --volumes: {}",
            job.left_out.join(", ")
        ));
    }
    let task = prepared(session, &job.id).await?;
    let client = session
        .client
        .under(object("/nodes", &task.node_id, "/engine")?);
    let relay = Relay {
        client: &client,
        path: object("/tasks", &task.id, "")?,
        tty: args.tty,
        stdin: args.interactive,
        output: true,
        proxy: false,
    };
    let detach = DetachFlag::default().or_configured(session);
    let (keys, streams) = (
        detach.parse()?,
        connect(&relay, [true, true], &detach).await?,
    );
    let size = terminal::size()
        .filter(|_| args.tty)
        .map(|it| it.map(|cells| cells.to_string()));
    let size = Vec::from_iter(
        ["h", "w"]
            .into_iter()
            .zip(size.iter().flatten().map(String::as_str)),
    );
    let held = client
        .hijack(&format!("{}/hold", relay.path), &size, None::<&()>)
        .await?;
    let (from, to) = tokio::io::split(held);
    let _signs = send_signs(to)?;
    let mut end = None;
    let ended = async {
        end = Some(read_end(from).await?);
        Ok(0)
    };
    let code = relay
        .run(&mut session.console, streams, keys, async { Ok(()) }, ended)
        .await?;
    match end {
        Some(end) => report(session, &task, end).await,
        // A signal has a code of its own.
        None if code != 0 => Ok(code),
        None => Err(Error::Failed(
            "detached, so the one-off task is being stopped".into(),
        )),
    }
}

/// Waits until the job's task has its container.
async fn prepared(session: &Session, job: &str) -> Result<Task> {
    let mut filters = Filters::new();
    filters.add("service", job);
    let (filters, began) = (filters.to_json(), Instant::now());
    let (mut why, mut shown) = (String::from("it was removed"), String::new());
    let failed = |why: &str| Error::Failed(format!("the one-off task did not start: {why}"));
    loop {
        let tasks: Vec<Task> = match session.client.get("/tasks", &[("filters", &filters)]).await {
            Err(error) if error.is_not_found() => return Err(failed(&why)),
            tasks => tasks?,
        };
        if let Some(task) = tasks.into_iter().next() {
            let status = &task.status;
            why.clone_from(if status.err.is_empty() {
                &status.message
            } else {
                &status.err
            });
            match status.state.as_str() {
                "ready" | "starting" => return Ok(task),
                "new" | "pending" | "assigned" | "accepted" | "preparing" => {}
                _ => return Err(failed(&why)),
            }
            if began.elapsed() > QUIET_WAIT && shown != why {
                session.console.notice(&format!("waiting: {why}"));
                shown.clone_from(&why);
            }
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Tells the node that this process is there, until the result is dropped. That needs a thread, because a slow reader
/// of the output blocks this one.
fn send_signs(mut to: WriteHalf<Hijacked>) -> Result<mpsc::Sender<()>> {
    let (runtime, (sender, ended)) = (tokio::runtime::Handle::current(), mpsc::channel());
    let signs = move || {
        let mut sign = async || to.write_all(b".").await.is_ok() && to.flush().await.is_ok();
        while ended.recv_timeout(SIGN_PERIOD) == Err(mpsc::RecvTimeoutError::Timeout)
            && runtime.block_on(sign())
        {}
    };
    let spawned = std::thread::Builder::new().spawn(signs);
    spawned
        .map(|_| sender)
        .map_err(Error::file("cannot start a thread"))
}

async fn read_end(from: impl AsyncRead + Unpin) -> Result<OneOffEnd> {
    let mut line = Vec::new();
    let read = BufReader::new(from.take(MAX_END_BYTES))
        .read_until(b'\n', &mut line)
        .await;
    let end = read.ok().filter(|_| line.ends_with(b"\n"));
    end.and_then(|_| api_types::from_json(&line).ok())
        .ok_or_else(|| {
            Error::Transport("the one-off task is being stopped, and its result is unknown".into())
        })
}

/// Returns the exit code, and says why the command has ended if it did not do so by itself.
async fn report(session: &Session, task: &Task, end: OneOffEnd) -> Result<i32> {
    if !end.error.is_empty() {
        session.console.line_err(&end.error);
    }
    let now: Result<Task> = session
        .client
        .get(&object("/tasks", &task.id, "")?, &[])
        .await;
    let was_stopped = match now {
        Ok(now) => now.desired_state != task.desired_state && end.error.is_empty(),
        Err(error) => error.is_not_found(),
    };
    let code = end.exit_code.and_then(|it| i32::try_from(it).ok());
    match code {
        // A command that ends cleanly at the stop signal has not done its work.
        Some(code) if !was_stopped => Ok(code),
        _ => Err(Error::Failed(
            "the swarm has stopped the one-off task, as it does for a drain, for a backup that stops writers, or with its service: run it again".into(),
        )),
    }
}
