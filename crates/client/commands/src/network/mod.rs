//! `network`: manages networks.

mod change;
mod connect;

pub use change::{CreateArgs, PruneArgs, RmArgs};
pub use connect::{ConnectArgs, DisconnectArgs};

use api_types::network::Network;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Result};
use console::inspect::{InspectFormat, inspect};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::session::{Session, filter_query, filters, object};
use console::table::short_id;

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "NETWORK ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("Scope", "SCOPE"),
        ("IPv4", "IPV4"),
        ("IPv6", "IPV6"),
        ("Internal", "INTERNAL"),
        ("Labels", "LABELS"),
        ("Label", ""),
        ("CreatedAt", "CREATED AT"),
    ],
    table: r"{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}",
};

/// The subcommands for networks.
#[derive(Debug, Clone, Subcommand)]
pub enum NetworkCommand {
    /// Create a network
    #[command(
        after_help = "Examples:\n  starling network create dev\n  starling network create -d overlay shop\n  starling network create -d overlay --subnet 10.5.0.0/20 --internal backend"
    )]
    Create(CreateArgs),
    /// Connect a container to a network
    Connect(ConnectArgs),
    /// Disconnect a container from a network
    Disconnect(DisconnectArgs),
    /// List networks
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Display detailed information on one or more networks
    Inspect(InspectArgs),
    /// Remove one or more unused networks
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Remove all unused networks
    Prune(PruneArgs),
}

/// Flags of `network ls`.
#[derive(Debug, Clone, Default, Args)]
pub struct ListArgs {
    /// Filter by id=, name=, driver=, label=, scope= or type=
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Do not truncate IDs
    #[arg(long)]
    pub no_trunc: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Flags of `network inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Network names or IDs
    #[arg(required = true, value_name = "NETWORK")]
    pub networks: Vec<String>,
    /// Also show the services and hosts on the network
    #[arg(short, long)]
    pub verbose: bool,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a NetworkCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            NetworkCommand::Create(args) => change::create(session, args).await,
            NetworkCommand::Connect(args) => connect::connect(session, args).await,
            NetworkCommand::Disconnect(args) => connect::disconnect(session, args).await,
            NetworkCommand::Ls(args) => list(session, args).await,
            NetworkCommand::Rm(args) => change::remove(session, args).await,
            NetworkCommand::Prune(args) => change::prune(session, args).await,
            NetworkCommand::Inspect(args) => {
                let query: &[(&str, &str)] = if args.verbose {
                    &[("verbose", "true")]
                } else {
                    &[]
                };
                inspect(
                    session,
                    &args.networks,
                    &args.format,
                    async |session: &mut Session, name: &str| {
                        session
                            .client
                            .get_bytes(&object("/networks", name, "")?, query)
                            .await
                    },
                )
                .await
            }
        }
    })
}

pub(crate) async fn inspect_one(session: &mut Session, name: &str) -> Result<bytes::Bytes> {
    session
        .client
        .get_bytes(&object("/networks", name, "")?, &[])
        .await
}

async fn list(session: &mut Session, args: &ListArgs) -> Result<()> {
    let wanted = filter_query(&filters(&args.filter)?);
    let query: Vec<(&str, &str)> = wanted
        .iter()
        .map(|filters| ("filters", filters.as_str()))
        .collect();
    let mut networks: Vec<Network> = session.client.get("/networks", &query).await?;
    networks.sort_by(|a, b| natural_order(&a.name, &b.name));
    args.format.write(
        session,
        &LAYOUT,
        networks
            .iter()
            .map(|network| network_row(network, args.no_trunc))
            .collect(),
    )
}

fn network_row(network: &Network, no_trunc: bool) -> Row {
    let labels = network
        .labels
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    row([
        (
            "ID",
            if no_trunc {
                network.id.clone()
            } else {
                short_id(&network.id)
            }
            .into(),
        ),
        ("Name", network.name.clone().into()),
        ("Driver", network.driver.clone().into()),
        ("Scope", network.scope.clone().into()),
        ("IPv4", network.enable_ipv4.to_string().into()),
        ("IPv6", network.enable_ipv6.to_string().into()),
        ("Internal", network.internal.to_string().into()),
        ("Labels", labels.collect::<Vec<_>>().join(",").into()),
        ("Label", serde_json::json!(network.labels)),
        ("CreatedAt", console::times::go_time(network.created).into()),
    ])
}
