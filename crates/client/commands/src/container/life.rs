//! Container lifecycle commands: stop, restart, kill, pause, wait, remove, rename and update.

use super::options::ChangeableFlags;
use super::{given, on, path};
use api_types::container::{HostConfig, UpdateResponse};
use api_types::life::WaitResponse;
use clap::Args;
use client::{Client, Download, Error, Query, Result};
use console::session::Session;
use futures_util::{StreamExt, stream};
use http::Method;

/// The maximum number of concurrent requests, as in Docker's client. Each stop may take ten seconds and needs a
/// connection.
const CONCURRENCY: usize = 50;

/// One or more containers.
#[derive(Debug, Clone, Args)]
pub struct Containers {
    /// Container names or IDs
    #[arg(required = true, value_name = "CONTAINER")]
    names: Vec<String>,
}

/// Flags of `stop` and `restart`.
#[derive(Debug, Clone, Args)]
pub struct StopArgs {
    #[command(flatten)]
    containers: Containers,
    /// Signal to send to the container (default: its stop signal, or TERM)
    #[arg(short, long, value_name = "SIGNAL")]
    signal: Option<String>,
    /// Seconds to wait before killing the container, -1 for no limit (default: its stop timeout, or 10)
    #[arg(short, long, alias = "time", value_name = "SECONDS")]
    timeout: Option<i64>,
}

/// Flags of `kill`.
#[derive(Debug, Clone, Args)]
pub struct KillArgs {
    #[command(flatten)]
    containers: Containers,
    /// Signal to send to the container (default KILL)
    #[arg(short, long, value_name = "SIGNAL")]
    signal: Option<String>,
}

/// Flags of `rm`.
#[derive(Debug, Clone, Args)]
pub struct RmArgs {
    #[command(flatten)]
    containers: Containers,
    /// Force the removal of a running container (uses SIGKILL)
    #[arg(short, long)]
    force: bool,
    /// Remove anonymous volumes associated with the container
    #[arg(short, long)]
    volumes: bool,
    /// Remove the specified link instead of the container
    #[arg(short, long)]
    link: bool,
}

/// Flags of `rename`.
#[derive(Debug, Clone, Args)]
pub struct RenameArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// The new name
    #[arg(value_name = "NEW_NAME")]
    name: String,
}

/// Flags of `update`.
#[derive(Debug, Clone, Args)]
pub struct UpdateArgs {
    #[command(flatten)]
    containers: Containers,
    #[command(flatten)]
    flags: ChangeableFlags,
}

/// Runs `act` for all containers concurrently, and prints the lines that it returns in the order given.
async fn all(
    session: &mut Session,
    containers: &Containers,
    act: impl AsyncFn(&Client, &str) -> Result<Option<String>>,
) -> Result<()> {
    let Session {
        client, console, ..
    } = session;
    // Negotiate the version once, which also reports a missing daemon only once.
    client.version().await?;
    let mut results = stream::iter(&containers.names)
        .map(|name| act(client, name))
        .buffered(CONCURRENCY);
    let mut outcome = Ok(());
    while let Some(result) = results.next().await {
        match result {
            Ok(Some(line)) => outcome = outcome.and(console.line(line)),
            Ok(None) => {}
            Err(err) => {
                console.line_err(err.to_string());
                outcome = Err(Error::Silent);
            }
        }
    }
    outcome
}

pub(super) async fn post_action(
    session: &mut Session,
    containers: &Containers,
    verb: &str,
    query: Query<'_>,
) -> Result<()> {
    all(session, containers, async |client, name| {
        client.post_action(&path(name, verb)?, query).await?;
        Ok(Some(name.to_owned()))
    })
    .await
}

pub(super) async fn stop(session: &mut Session, args: &StopArgs, verb: &str) -> Result<()> {
    let timeout = args.timeout.map(|seconds| seconds.to_string());
    let query = given([
        ("signal", args.signal.as_deref()),
        ("t", timeout.as_deref()),
    ]);
    post_action(session, &args.containers, verb, &query).await
}

pub(super) async fn kill(session: &mut Session, args: &KillArgs) -> Result<()> {
    let query = given([("signal", args.signal.as_deref())]);
    post_action(session, &args.containers, "/kill", &query).await
}

pub(super) async fn remove(session: &mut Session, args: &RmArgs) -> Result<()> {
    let query = given([
        ("force", on(args.force)),
        ("v", on(args.volumes)),
        ("link", on(args.link)),
    ]);
    let warn = session.console.notifier();
    all(session, &args.containers, async |client, name| match client
        .delete(&path(name, "")?, &query)
        .await
    {
        Err(err) if args.force && err.is_not_found() => {
            warn(&err.to_string());
            Ok(None)
        }
        done => done.map(|_| Some(name.to_owned())),
    })
    .await
}

pub(super) async fn rename(session: &mut Session, args: &RenameArgs) -> Result<()> {
    session
        .client
        .post_action(
            &path(&args.container, "/rename")?,
            &[("name", args.name.trim())],
        )
        .await
}

pub(super) async fn update(session: &mut Session, args: &UpdateArgs) -> Result<()> {
    if args.flags == ChangeableFlags::default() {
        return Err(Error::usage(
            "you must provide one or more flags when using this command",
        ));
    }
    let mut change = HostConfig::default();
    args.flags.apply(&mut change);
    let warn = session.console.notifier();
    all(session, &args.containers, async |client, name| {
        let answer: UpdateResponse = client
            .post_json(&path(name, "/update")?, &[], Some(&change))
            .await?;
        for warning in &answer.warnings {
            warn(&format!("WARNING: {warning}"));
        }
        Ok(Some(name.to_owned()))
    })
    .await
}

pub(super) async fn wait(session: &mut Session, containers: &Containers) -> Result<()> {
    all(session, containers, async |client, name| {
        let end = Waiting::begin(client, name, "not-running")
            .await?
            .end()
            .await?;
        Ok(Some(end.status_code.to_string()))
    })
    .await
}

/// A wait request that the daemon has registered.
pub struct Waiting(Download);

impl Waiting {
    /// Registers a wait for `condition`.
    pub async fn begin(client: &Client, container: &str, condition: &str) -> Result<Waiting> {
        let path = path(container, "/wait")?;
        client
            .stream(Method::POST, &path, &[("condition", condition)])
            .await
            .map(Waiting)
    }

    async fn end(mut self) -> Result<WaitResponse> {
        let mut answer = Vec::new();
        while let Some(bytes) = self.0.next().await? {
            answer.extend(bytes);
        }
        serde_json::from_slice(&answer).map_err(|_| {
            Error::Transport("it did not report the container's exit status".to_owned())
        })
    }

    /// The container's exit code.
    pub async fn code(self) -> Result<i32> {
        let end = self.end().await?;
        match end.error.filter(|error| !error.message.is_empty()) {
            Some(error) => Err(Error::Failed(format!(
                "error waiting for container: {}",
                error.message
            ))),
            None => Ok(i32::try_from(end.status_code).unwrap_or(console::FAILURE)),
        }
    }
}
