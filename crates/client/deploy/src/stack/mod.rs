//! `stack`: runs the services of a Compose file in the swarm.

mod advice;
mod backup;
mod builds;
mod checkout;
mod context;
mod deploy;
mod disposable;
mod dry_run;
pub mod env;
mod git;
mod history;
mod images;
mod list;
mod load;
mod migration;
mod outcome;
mod protect;
mod rebuilt;
mod remove;
mod restore;
mod secrets_and_configs;
mod source;
mod sources;
mod survey;
mod switch;
mod taken;
mod traefik_labels;
mod trial;
mod versions;
mod warnings;
mod write;

pub use migration::{Copies, FileChoice, FirstDeploy, MigrationFlags, Rehearsed};

use api_types::Filters;
use clap::{Args, Subcommand, ValueEnum};
use compose::Options;
use compose::stack::NAMESPACE;
use serde::de::DeserializeOwned;

use crate::project::{self, Source, invalid};
use client::{BoxedFuture, Error, Result};
use commands::service::{ListArgs, LogFlags};
use commands::tasks::PsFlags;
use console::session::Session;

/// The subcommands for stacks.
#[derive(Debug, Clone, Subcommand)]
pub enum StackCommand {
    /// Deploy a new stack or update an existing stack
    #[command(visible_alias = "up")]
    Deploy(Box<DeployArgs>),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls {
        /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}'
        #[arg(long)]
        format: Option<String>,
    },
    /// List the tasks of a stack
    Ps {
        /// Stack name
        stack: String,
        /// The filters and output format
        #[command(flatten)]
        flags: PsFlags,
    },
    /// List the services of a stack
    Services {
        /// Stack name
        stack: String,
        /// The filters and output format
        #[command(flatten)]
        flags: ListArgs,
    },
    /// Show the logs of a stack's services
    ///
    /// Without --follow, lines are in order of time, and --tail counts for each replica. Of the services that a failed deploy has removed, the task that failed is shown.
    Logs {
        /// Stack name
        stack: String,
        /// Only these services, with or without the stack's prefix
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
        /// The lines and their format
        #[command(flatten)]
        flags: LogFlags,
    },
    /// Keep the variables of a stack in the swarm, in place of each checkout's .env
    #[command(subcommand)]
    Env(env::EnvCommand),
    /// List the revisions of a stack, and what each has changed
    History(history::HistoryArgs),
    /// Return all services of a stack to an earlier revision
    Rollback(switch::RollbackArgs),
    /// Give a stack's volumes the files that they had at an earlier time
    Restore(restore::RestoreArgs),
    /// Promote the canaries of all services of a stack
    Promote(switch::SwitchArgs),
    /// Remove one or more stacks; only disposable ones lose their volumes
    #[command(visible_aliases = ["remove", "down"])]
    Rm {
        /// Stack names
        #[arg(required = true, value_name = "STACK")]
        stacks: Vec<String>,
        /// Exit immediately (default); with --detach=false, wait until the tasks have stopped and those volumes are gone
        #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = commands::parse::flag)]
        detach: Option<bool>,
    },
    /// Print the final Compose file, after merging and interpolation
    Config {
        /// The Compose files
        #[command(flatten)]
        files: FileFlags,
        /// Skip interpolation and print only the merged Compose file
        #[arg(long)]
        skip_interpolation: bool,
    },
}

/// The flags that name a stack's files.
#[derive(Debug, Clone, Args)]
pub struct FileFlags {
    /// Path to a Compose file, or "-" for STDIN (default: those that a protected stack remembers, or compose.yaml in this or a parent directory)
    #[arg(short, long, value_name = "FILE", value_delimiter = ',')]
    compose_file: Vec<String>,
    /// Environment files to interpolate from instead of .env; a service's env_file stays
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Profiles to enable
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
}

/// Flags of `stack deploy`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Examples:\n  starling stack deploy --protect --https web=shop.example.com shop\n  starling stack deploy shop\n  starling stack deploy --dry-run shop\n  starling stack deploy --images-from staging --backup shop"
)]
pub struct DeployArgs {
    /// Stack name
    stack: String,
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    protect: protect::Flags,
    /// Neither wait for the outcome nor return after a failure (default for a stack that is not protected, without --atomic)
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = commands::parse::flag)]
    detach: Option<bool>,
    /// Return the whole stack after any failure, also in a first deploy, or after a migration or a task with data has started
    #[arg(long)]
    atomic: bool,
    /// With --atomic, return the stack if the deploy takes longer than this (1s to 24h, default 10m)
    #[arg(long, value_name = "DURATION", requires = "atomic", value_parser = timeout)]
    timeout: Option<i64>,
    /// Build the images on the manager first; the nodes need no registry. A protected stack builds the changes
    /// of its sources without it, in a Git checkout once they are committed
    #[arg(long, conflicts_with = "dry_run")]
    build: bool,
    /// Use exactly the images that this stack's services of the same names run
    #[arg(long, value_name = "STACK", conflicts_with_all = ["build", "resolve_image"])]
    images_from: Option<String>,
    /// Back up the stack's volumes first, and change no service if that fails
    #[arg(long, conflicts_with = "dry_run")]
    backup: bool,
    /// Describe the release in the history (default: the subject of the Git commit)
    #[arg(short, long, value_name = "TEXT", value_parser = source::message)]
    message: Option<String>,
    /// Remove services that are no longer in the Compose file, once the others are ready
    #[arg(long)]
    prune: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// When to query the registry to resolve image digests
    #[arg(long, value_name = "WHEN", default_value = "always")]
    resolve_image: Resolve,
    /// Send registry authentication details to swarm agents
    #[arg(long)]
    with_registry_auth: bool,
    /// Only show what would change. The exit code is 3 if a task would find no node or an update would fail
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: also exit with code 3 if the loss of a host would do more harm afterwards
    #[arg(long, requires = "dry_run")]
    strict: bool,
    /// With --dry-run: print the plan as 'json'
    #[arg(long, value_name = "FORMAT", requires = "dry_run", value_parser = ["json"])]
    format: Option<String>,
    #[arg(skip)]
    rehearsal: migration::Rehearsal,
    #[arg(skip)]
    advice: advice::Advice,
}

#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
enum Resolve {
    Always,
    Changed,
    Never,
}

/// The timeouts that the daemon accepts, in nanoseconds. Its refusal would come after networks and secrets were created.
const TIMEOUTS: std::ops::RangeInclusive<i64> = 1_000_000_000..=24 * 3600 * 1_000_000_000;

fn timeout(text: &str) -> std::result::Result<i64, String> {
    let nanos = notation::units::parse_duration(text)?;
    match TIMEOUTS.contains(&nanos) {
        true => Ok(nanos),
        false => Err("must be between 1s and 24h".to_owned()),
    }
}

impl DeployArgs {
    /// Whether a tag that has moved on the manager counts as a change.
    fn follows_tags(&self) -> bool {
        self.build || self.resolve_image == Resolve::Always
    }
}

impl FileFlags {
    fn options(&self, stack: Option<&str>) -> Result<Options> {
        let source = Source {
            files: self.compose_file.clone(),
            project_name: stack.map(str::to_owned),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            ..Source::default()
        };
        Ok(Options {
            is_stack: true,
            ..source.options(&[])?
        })
    }
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a StackCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            StackCommand::Deploy(args) => deploy::deploy(session, args).await,
            StackCommand::Ls { format } => list::stacks(session, format.clone()).await,
            StackCommand::Ps { stack, flags } => list::tasks(session, stack, flags).await,
            StackCommand::Services { stack, flags } => list::services(session, stack, flags).await,
            StackCommand::Logs {
                stack,
                services,
                flags,
            } => list::logs(session, stack, services, flags).await,
            StackCommand::Env(command) => env::run(session, command).await,
            StackCommand::History(args) => history::show(session, args).await,
            StackCommand::Rollback(args) => switch::rollback(session, args).await,
            StackCommand::Restore(args) => restore::run(session, args).await,
            StackCommand::Promote(args) => switch::promote(session, args).await,
            StackCommand::Rm { stacks, detach } => {
                remove::remove(session, stacks, *detach == Some(false)).await
            }
            StackCommand::Config {
                files,
                skip_interpolation,
            } => {
                let options = Options {
                    no_interpolation: *skip_interpolation,
                    ..files.options(None)?
                };
                let document = match skip_interpolation {
                    true => project::merged(session, &options)?,
                    false => project::load(session, &options)
                        .map_err(invalid)?
                        .document(),
                };
                session
                    .console
                    .write(document.for_stacks().to_yaml().as_bytes())
            }
        }
    })
}

/// Returns the `label` filter value that matches a stack.
fn label(stack: &str) -> Result<String> {
    match stack.trim_matches([' ', '"', '\'']).is_empty() {
        true => Err(Error::usage(format!("invalid stack name: {stack:?}"))),
        false => Ok(format!("{NAMESPACE}={stack}")),
    }
}

async fn filtered<T: DeserializeOwned>(
    session: &Session,
    path: &str,
    filters: &Filters,
) -> Result<Vec<T>> {
    session
        .client
        .get(path, &[("filters", &filters.to_json())])
        .await
}

/// Lists the objects at `path` that belong to a stack.
async fn parts<T: DeserializeOwned>(session: &Session, path: &str, stack: &str) -> Result<Vec<T>> {
    filtered(session, path, Filters::new().add("label", label(stack)?)).await
}

/// Returns a `map_err` callback that names the object that the daemon rejected.
fn about(kind: &str, name: &str) -> impl FnOnce(Error) -> Error {
    move |err| match err {
        Error::Api { message, .. } => Error::Failed(format!("{kind} {name}: {message}")),
        other => other,
    }
}
