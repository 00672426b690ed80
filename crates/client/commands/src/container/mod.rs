//! `container`: the containers on this host.

pub mod attach;
mod contents;
pub mod copy;
mod create;
mod detach;
pub mod exec;
pub mod flags;
mod life;
mod list;
mod logs;
mod options;
mod ports;
pub(crate) mod relay;
mod start;
pub mod stats;
pub mod terminal;
pub mod top;

pub use detach::DetachFlag;
pub use life::Waiting;
pub use list::{HEADINGS, container_row};
pub use list::{ListArgs, list};
pub use options::volume;
pub use ports::socket_address;
pub use relay::Output;
pub use start::{Attached, RunArgs};

use crate::prune;
use api_types::container::Container;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Client, Error, Result};
use console::inspect::{InspectFormat, inspect};
use console::session::{Session, object};

/// The subcommands for containers.
#[derive(Debug, Clone, Subcommand)]
pub enum ContainerCommand {
    /// List containers
    #[command(visible_aliases = ["list", "ps"])]
    Ls(ListArgs),
    /// Display detailed information on one or more containers
    Inspect(InspectArgs),
    /// Remove all stopped containers
    Prune(prune::PruneFlags),
    /// The commands that also exist at the top level
    #[command(flatten)]
    Verb(Verb),
}

// No doc comment: clap would use it as the description of the parent command.
#[expect(
    missing_docs,
    reason = "the verbs that work with and without `container` before them"
)]
#[derive(Debug, Clone, Subcommand)]
pub enum Verb {
    /// Create and run a new container from an image
    Run(Box<start::RunArgs>),
    /// Create a new container
    #[command(override_usage = "starling create [OPTIONS] IMAGE [COMMAND] [ARG...]")]
    Create(Box<create::CreateArgs>),
    /// Start one or more stopped containers
    Start(start::StartArgs),
    /// Stop one or more running containers
    Stop(life::StopArgs),
    /// Restart one or more containers
    Restart(life::StopArgs),
    /// Kill or signal one or more running containers
    Kill(life::KillArgs),
    /// Pause all processes within one or more containers
    Pause(life::Containers),
    /// Unpause all processes within one or more containers
    Unpause(life::Containers),
    /// Block until one or more containers stop, then print their exit codes
    Wait(life::Containers),
    /// Remove one or more containers
    #[command(alias = "remove")]
    Rm(life::RmArgs),
    /// Rename a container
    Rename(life::RenameArgs),
    /// Update the resource limits and restart policy of one or more containers
    Update(Box<life::UpdateArgs>),
    /// Attach local standard input, output, and error streams to a running container
    Attach(attach::AttachArgs),
    /// Execute a command in a running container
    Exec(exec::ExecArgs),
    /// Fetch the logs of a container
    Logs(logs::LogsArgs),
    /// Display the running processes of a container
    Top(top::TopArgs),
    /// Display a live stream of container resource usage statistics
    Stats(stats::StatsArgs),
    /// Show the files that a container added (A), changed (C) or deleted (D)
    Diff(contents::DiffArgs),
    /// Copy files/folders between a container and the local filesystem
    Cp(copy::CopyArgs),
    /// Export a container's filesystem as a tar archive
    Export(contents::ExportArgs),
    /// Create a new image from a container's changes
    Commit(contents::CommitArgs),
    /// List port mappings or a specific mapping for the container
    Port(ports::PortArgs),
}

/// Flags of `container inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Container names or IDs
    #[arg(required = true, value_name = "CONTAINER")]
    pub containers: Vec<String>,
    /// Display total file sizes
    #[arg(short, long)]
    pub size: bool,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a ContainerCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            ContainerCommand::Ls(args) => list(session, args).await,
            ContainerCommand::Inspect(args) => {
                let one = async |session: &mut Session, name: &str| {
                    inspect_one(session, name, args.size).await
                };
                inspect(session, &args.containers, &args.format, one).await
            }
            ContainerCommand::Prune(flags) => prune::containers(session, flags).await,
            ContainerCommand::Verb(verb) => run_verb(session, verb).await,
        }
    })
}

/// Runs a container command that also exists at the top level.
pub fn run_verb<'a>(session: &'a mut Session, verb: &'a Verb) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        // Stderr may carry the container's output, and a stop is slow by design.
        session.client.disable_slow_notices();
        match verb {
            Verb::Run(args) => exit(start::run(session, args).await),
            Verb::Create(args) => create::run(session, args).await,
            Verb::Start(args) => start::start(session, args).await,
            Verb::Stop(args) => life::stop(session, args, "/stop").await,
            Verb::Restart(args) => life::stop(session, args, "/restart").await,
            Verb::Kill(args) => life::kill(session, args).await,
            Verb::Pause(args) => life::post_action(session, args, "/pause", &[]).await,
            Verb::Unpause(args) => life::post_action(session, args, "/unpause", &[]).await,
            Verb::Wait(args) => life::wait(session, args).await,
            Verb::Rm(args) => life::remove(session, args).await,
            Verb::Rename(args) => life::rename(session, args).await,
            Verb::Update(args) => life::update(session, args).await,
            Verb::Attach(args) => exit(attach::run(session, args).await?),
            Verb::Exec(args) => exit(exec::run(session, args).await?),
            Verb::Logs(args) => logs::run(session, args).await,
            Verb::Top(args) => top::run(session, args).await,
            Verb::Stats(args) => stats::run(session, args).await,
            Verb::Diff(args) => contents::diff(session, args).await,
            Verb::Cp(args) => copy::run(session, args).await,
            Verb::Export(args) => contents::export(session, args).await,
            Verb::Commit(args) => contents::commit(session, args).await,
            Verb::Port(args) => ports::run(session, args).await,
        }
    })
}

/// Converts a process's exit code into the command's result.
pub fn exit(code: i32) -> Result<()> {
    match code {
        0 => Ok(()),
        code => Err(Error::Exit(code)),
    }
}

/// Returns a container's JSON, with its sizes if `size` is set.
pub async fn inspect_one(session: &mut Session, name: &str, size: bool) -> Result<bytes::Bytes> {
    let query = given([("size", on(size))]);
    session
        .client
        .get_bytes(&path(name, "/json")?, &query)
        .await
}

/// Builds the API path of a container.
pub fn path(container: &str, rest: &str) -> Result<String> {
    // `inspect` shows names with a leading slash, and scripts pass them on.
    object("/containers", container.trim_start_matches('/'), rest)
}

/// Returns a container's configuration and state.
pub fn inspect_container<'a>(client: &'a Client, container: &'a str) -> BoxedFuture<'a, Container> {
    Box::pin(async move { client.get(&path(container, "/json")?, &[]).await })
}

/// Returns the query parameters that have a value.
pub fn given<'a, const N: usize>(all: [(&'a str, Option<&'a str>); N]) -> Vec<(&'a str, &'a str)> {
    all.into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

/// Returns the query value for a boolean flag that is set.
pub fn on(flag: bool) -> Option<&'static str> {
    flag.then_some("1")
}

/// Splits off the container or image from the words after it. Clap sees them as one argument, so that it parses no
/// flags after the first.
pub fn first_and_rest(words: &[String]) -> (&str, &[String]) {
    words
        .split_first()
        .map_or(("", &[]), |(first, rest)| (first, rest))
}
