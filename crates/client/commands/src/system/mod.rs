//! Engine-wide commands: `info`, `version`, `events`, and `inspect` for any object.

mod audit;
mod df;
mod dial;
mod events;
mod info;
mod version;

pub use audit::{AuditArgs, audit};
pub use dial::dial_stdio;
pub use events::{EventsArgs, events};
pub use info::{InfoArgs, info};
pub use version::{VersionArgs, version};

use crate::prune;
use crate::secret_or_config::{CONFIGS, SECRETS};
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::inspect::InspectFormat;
use console::session::Session;

/// The object types that `inspect` tries, in this order.
const KINDS: [&str; 9] = [
    "container",
    "image",
    "network",
    "volume",
    "service",
    "task",
    "node",
    "secret",
    "config",
];

/// The subcommands for the engine.
#[derive(Debug, Clone, Subcommand)]
pub enum SystemCommand {
    /// Connect standard input and output to the daemon, for ssh://
    #[command(hide = true)]
    DialStdio,
    /// Display system-wide information
    Info(InfoArgs),
    /// Get real time events from the daemon
    Events(EventsArgs),
    /// Show disk usage
    Df(df::DfArgs),
    /// Remove stopped containers and unused networks and images
    Prune(prune::PruneArgs),
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a SystemCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            SystemCommand::Info(args) => info(session, args).await,
            SystemCommand::Events(args) => events(session, args).await,
            SystemCommand::DialStdio => dial_stdio(session).await,
            SystemCommand::Df(args) => df::df(session, args).await,
            SystemCommand::Prune(args) => prune::system(session, args).await,
        }
    })
}

/// Flags of `inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Containers, images, networks, volumes, services, tasks, nodes, secrets or configs
    #[arg(required = true, value_name = "NAME|ID")]
    pub names: Vec<String>,
    /// Only inspect objects of this type
    #[arg(long = "type", value_name = "KIND", value_parser = clap::builder::PossibleValuesParser::new(KINDS))]
    pub kind: Option<String>,
    /// Display total file sizes of containers
    #[arg(short, long)]
    pub size: bool,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Prints low-level information on any object.
pub fn inspect<'a>(session: &'a mut Session, args: &'a InspectArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        console::inspect::inspect(
            session,
            &args.names,
            &args.format,
            async |session: &mut Session, name: &str| find(session, name, args).await,
        )
        .await
    })
}

/// Returns the first object with this name. Swarm object types are skipped on a host that is not a manager.
async fn find(session: &mut Session, name: &str, args: &InspectArgs) -> Result<bytes::Bytes> {
    let only = args.kind.as_deref();
    for kind in KINDS {
        if only.is_some_and(|only| only != kind) {
            continue;
        }
        let found = match kind {
            "container" => crate::container::inspect_one(session, name, args.size).await,
            "image" => crate::image::inspect_one(session, name).await,
            "volume" => crate::volume::inspect_one(session, name).await,
            "secret" => crate::secret_or_config::inspect_one(session, SECRETS, name).await,
            "config" => crate::secret_or_config::inspect_one(session, CONFIGS, name).await,
            "network" => crate::network::inspect_one(session, name).await,
            "service" => crate::service::inspect_one(session, name).await,
            "task" => {
                session
                    .client
                    .get_bytes(&console::session::object("/tasks", name, "")?, &[])
                    .await
            }
            _ => crate::node::inspect_one(session, name).await,
        };
        match found {
            Err(err) if err.is_not_found() => {}
            Err(Error::Api {
                status: 503 | 501, ..
            }) if only.is_none() => {}
            // An invalid image name is not an error, since it may name another type of object.
            Err(Error::Api { status: 400, .. }) if only.is_none() && kind == "image" => {}
            other => return other,
        }
    }
    Err(Error::Failed(format!(
        "Error: No such {}: {name}",
        only.unwrap_or("object")
    )))
}
