//! `container`: what runs on this host.

pub mod attach;
mod contents;
pub mod copy;
mod create;
mod detach;
pub mod exec;
pub(crate) mod flags;
mod life;
mod list;
mod logs;
mod options;
mod ports;
mod relay;
mod start;
pub mod stats;
pub(crate) mod terminal;
pub mod top;

pub(crate) use detach::DetachFlag;
pub(crate) use life::Waiting;
pub(crate) use list::{HEADINGS, container_row};
pub use list::{ListArgs, list};
pub(crate) use options::volume;
pub(crate) use ports::place;
pub(crate) use relay::Output;
pub(crate) use start::Attached;

use crate::client::Client;
use crate::error::{Error, Result};
use crate::inspect::{InspectFormat, inspect};
use crate::session::{Session, object};
use crate::system::prune;
use api_types::container::Container;
use clap::{Args, Subcommand};

/// The verbs of containers.
#[derive(Debug, Clone, Subcommand)]
pub enum ContainerCommand {
    /// List containers
    #[command(visible_aliases = ["list", "ps"])]
    Ls(ListArgs),
    /// Show all details of containers
    Inspect(InspectArgs),
    /// Remove all containers that have stopped
    Prune(prune::PruneFlags),
    /// The others
    #[command(flatten)]
    Verb(Verb),
}

// No doc comment: clap would take it for the description of the command that these are put into.
#[expect(
    missing_docs,
    reason = "the verbs that work with and without `container` before them"
)]
#[derive(Debug, Clone, Subcommand)]
pub enum Verb {
    /// Make a container of an image and run it
    Run(Box<start::RunArgs>),
    /// Make a container without starting it
    #[command(override_usage = "starling create [OPTIONS] IMAGE [COMMAND] [ARG...]")]
    Create(Box<create::CreateArgs>),
    /// Start containers
    Start(start::StartArgs),
    /// Stop containers: a signal first, killed after a time
    Stop(life::StopArgs),
    /// Stop containers and start them again
    Restart(life::StopArgs),
    /// Send a signal to containers
    Kill(life::KillArgs),
    /// Freeze all processes of containers
    Pause(life::Containers),
    /// Let paused containers go on
    Unpause(life::Containers),
    /// Wait until containers stop, and print their exit codes
    Wait(life::Containers),
    /// Remove containers
    #[command(alias = "remove")]
    Rm(life::RmArgs),
    /// Give a container another name
    Rename(life::RenameArgs),
    /// Change the limits and the restart policy of containers
    Update(Box<life::UpdateArgs>),
    /// Connect this terminal to a running container
    Attach(attach::AttachArgs),
    /// Run a command in a running container
    Exec(exec::ExecArgs),
    /// Show what a container wrote
    Logs(logs::LogsArgs),
    /// Show the processes of a container
    Top(top::TopArgs),
    /// Show what containers use of processors, memory, network and disks
    Stats(stats::StatsArgs),
    /// Show the files that a container added (A), changed (C) or deleted (D)
    Diff(contents::DiffArgs),
    /// Copy files into a container or out of it
    Cp(copy::CopyArgs),
    /// Write a container's file system as a tar archive
    Export(contents::ExportArgs),
    /// Make an image of a container
    Commit(contents::CommitArgs),
    /// Show where a container's ports are published
    Port(ports::PortArgs),
}

/// Flags of `container inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// The containers
    #[arg(required = true, value_name = "CONTAINER")]
    pub containers: Vec<String>,
    /// Show sizes
    #[arg(short, long)]
    pub size: bool,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Does one of them.
pub async fn run(session: &mut Session, command: &ContainerCommand) -> Result<()> {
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
}

pub(crate) async fn run_verb(session: &mut Session, verb: &Verb) -> Result<()> {
    // Standard error may be the container's, and a stop takes its time by design.
    session.client.be_silent();
    match verb {
        Verb::Run(args) => exit(start::run(session, args).await),
        Verb::Create(args) => create::run(session, args).await,
        Verb::Start(args) => start::start(session, args).await,
        Verb::Stop(args) => life::stop(session, args, "/stop").await,
        Verb::Restart(args) => life::stop(session, args, "/restart").await,
        Verb::Kill(args) => life::kill(session, args).await,
        Verb::Pause(args) => life::order(session, args, "/pause", &[]).await,
        Verb::Unpause(args) => life::order(session, args, "/unpause", &[]).await,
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
}

/// Ends the command with a process's exit code.
pub fn exit(code: i32) -> Result<()> {
    match code {
        0 => Ok(()),
        code => Err(Error::Exit(code)),
    }
}

pub(crate) async fn inspect_one(
    session: &mut Session,
    name: &str,
    size: bool,
) -> Result<bytes::Bytes> {
    let query = given([("size", on(size))]);
    session
        .client
        .get_bytes(&path(name, "/json")?, &query)
        .await
}

pub(crate) fn path(container: &str, rest: &str) -> Result<String> {
    // `inspect` shows names with a slash before them, and scripts pass them on.
    object("/containers", container.trim_start_matches('/'), rest)
}

pub(crate) async fn look(client: &Client, container: &str) -> Result<Container> {
    client.get(&path(container, "/json")?, &[]).await
}

/// The parameters of a query that have a value.
pub(crate) fn given<'a, const N: usize>(
    all: [(&'a str, Option<&'a str>); N],
) -> Vec<(&'a str, &'a str)> {
    all.into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

pub(crate) fn on(flag: bool) -> Option<&'static str> {
    flag.then_some("1")
}

/// The container or image, and the words behind it. They are one argument to clap, so that no flag is looked for behind the first.
pub(crate) fn first_and_rest(words: &[String]) -> (&str, &[String]) {
    words
        .split_first()
        .map_or(("", &[]), |(first, rest)| (first, rest))
}
