//! `service`: manages swarm services.

mod create;
mod devices;
pub mod earlier;
mod flags;
pub mod last_copies;
pub mod list;
mod list_flags;
mod logs;
mod merged_logs;
mod ordered_logs;
mod own;
mod pretty;
pub mod progress;
mod promote;
mod reach;
mod revisions;
mod routes;
pub(crate) mod running;
mod schedule;
pub mod spec;
mod update;

#[cfg(test)]
mod tests;

pub use create::CreateArgs;
pub use logs::{LogFlags, LogsArgs, logs_of_removed};
pub use merged_logs::{NewServices, logs_of_all};
pub use promote::PromoteArgs;
pub(crate) use reach::unmounted_data;
pub use reach::{ReachCommand, has_no_file};
pub use revisions::{HistoryArgs, RollbackArgs, revision_cells};
pub use running::{RebalanceArgs, RestartArgs, RunArgs};
pub use update::UpdateArgs;

use crate::tasks::PsFlags;
use api_types::service::Service;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::inspect::{InspectFormat, Pretty, inspect_pretty};
use console::listing::Format;
use console::session::{Session, object};

/// The subcommands for services.
#[derive(Debug, Clone, Subcommand)]
pub enum ServiceCommand {
    /// Create a new service
    Create(Box<CreateArgs>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// List the current and previous tasks of one or more services
    Ps(PsArgs),
    /// Display detailed information on one or more services
    Inspect(InspectArgs),
    /// Update a service
    Update(Box<UpdateArgs>),
    /// Scale one or more replicated services
    #[command(after_help = "Example:\n  starling service scale web=5 worker=2")]
    Scale(ScaleArgs),
    /// Remove one or more services and their tasks
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Fetch the logs of a service or task
    Logs(LogsArgs),
    /// Container commands for tasks
    #[command(flatten)]
    Reach(ReachCommand),
    /// Continue an update whose canaries are healthy
    Promote(PromoteArgs),
    /// Revert a service to its previous spec or to an older revision
    Rollback(RollbackArgs),
    /// List the revisions of a service
    History(HistoryArgs),
    /// Replace tasks without changing the spec
    Restart(RestartArgs),
    /// Stop all tasks of one or more services; 'start' restores them, and reruns jobs
    Stop(RunArgs),
    /// Start one or more stopped services
    Start(RunArgs),
    /// Spread tasks evenly across the nodes
    #[command(after_help = "Example:\n  starling service rebalance --dry-run")]
    Rebalance(RebalanceArgs),
}

/// Flags of `service ls`.
#[derive(Debug, Clone, Default, Args)]
pub struct ListArgs {
    /// Filter by id=, name=, label= or mode=
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Flags of `service ps`.
#[derive(Debug, Clone, Default, Args)]
pub struct PsArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub(crate) flags: PsFlags,
}

/// Flags of `service inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Print the information in a human friendly format
    #[arg(long)]
    pub pretty: bool,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Flags of `service scale`.
#[derive(Debug, Clone, Default, Args)]
pub struct ScaleArgs {
    /// Services and their number of tasks
    #[arg(required = true, value_name = "SERVICE=REPLICAS")]
    pub services: Vec<String>,
    /// Exit immediately instead of waiting for the services to converge
    #[arg(short = 'd', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = crate::parse::flag)]
    pub detach: Option<bool>,
    #[command(flatten)]
    accept: update::AcceptFlag,
}

/// Flags of `service rm`.
#[derive(Debug, Clone, Default, Args)]
pub struct RmArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a ServiceCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            ServiceCommand::Create(args) => create::create(session, args).await,
            ServiceCommand::Ls(args) => list::list(session, args).await,
            ServiceCommand::Ps(args) => list::ps(session, args).await,
            ServiceCommand::Inspect(args) => {
                let pretty = args.pretty.then_some(pretty::service as Pretty);
                let fetch = async |session: &mut Session, name: &str| {
                    let found = inspect_one(session, name).await;
                    match found {
                        Ok(bytes) if args.pretty => with_network_names(session, &bytes).await,
                        Err(err) if err.is_not_found() => {
                            Err(Error::Failed(format!("Error: no such service: {name}")))
                        }
                        other => other,
                    }
                };
                inspect_pretty(session, &args.services, &args.format, pretty, fetch).await
            }
            ServiceCommand::Update(args) => update::update(session, args).await,
            ServiceCommand::Scale(args) => update::scale(session, args).await,
            ServiceCommand::Rm(args) => {
                session
                    .each(&args.services, async |session: &mut Session, name: &str| {
                        session
                            .client
                            .delete(&object("/services", name, "")?, &[])
                            .await?;
                        Ok(name.to_owned())
                    })
                    .await
            }
            ServiceCommand::Logs(args) => logs::logs(session, args).await,
            ServiceCommand::Reach(command) => reach::run(session, command).await,
            ServiceCommand::Promote(args) => promote::promote(session, args).await,
            ServiceCommand::Rollback(args) => revisions::rollback(session, args).await,
            ServiceCommand::History(args) => revisions::history(session, args).await,
            ServiceCommand::Restart(args) => running::restart(session, args).await,
            ServiceCommand::Stop(args) => running::stop(session, args).await,
            ServiceCommand::Start(args) => running::start(session, args).await,
            ServiceCommand::Rebalance(args) => running::rebalance(session, args).await,
        }
    })
}

/// Fetches a service with defaults inserted, as Docker's client does.
pub async fn inspect_one(session: &mut Session, name: &str) -> Result<bytes::Bytes> {
    session
        .client
        .get_bytes(
            &object("/services", name, "")?,
            &[("insertDefaults", "true")],
        )
        .await
}

/// Replaces a service's network IDs with names. A network that no longer exists keeps its ID.
async fn with_network_names(session: &Session, bytes: &bytes::Bytes) -> Result<bytes::Bytes> {
    let wrong = |why: String| Error::Answer {
        path: "/services".to_owned(),
        why,
    };
    let mut service: Service = api_types::from_json(bytes).map_err(|err| wrong(err.to_string()))?;
    for network in &mut service.spec.task_template.networks {
        if let Ok(name) = spec::network_name(session, &network.target).await {
            network.target = name;
        }
    }
    let named = serde_json::to_vec(&service).map_err(|err| wrong(err.to_string()))?;
    Ok(named.into())
}
