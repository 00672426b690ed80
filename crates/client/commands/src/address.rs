//! `address`: floating addresses.

use api_types::routing::{Address, AddressSpec};
use clap::{Args, Subcommand};
use client::{BoxedFuture, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, object};
use ipnet::IpNet;
use std::net::IpAddr;

/// The text after the help of `address`.
pub const HELP: &str = "\
One ready node holds and announces a floating address. It moves when that node fails or is drained.

Examples:
  starling address add 192.0.2.10/24 --constraint node.labels.edge==true
  starling address ls
  starling address move 192.0.2.10 h2";

const ADD_HELP: &str = "\
The nodes must share a link. In a cloud, name a provider, or a job that tells the cloud where the address is.

Examples:
  starling address add 192.0.2.10/24
  starling address add 2001:db8::10/64 --interface eth1
  starling address add 203.0.113.7/32 --provider cloud
  starling address add 203.0.113.7/32 --on-move assign-address";

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "ADDRESS"),
        ("Address", "ADDRESS"),
        ("Node", "NODE"),
        ("Since", "SINCE"),
        ("Reason", "REASON"),
        ("Interface", "INTERFACE"),
        ("Constraints", "CONSTRAINTS"),
        ("OnMove", "ON MOVE"),
        ("Provider", "PROVIDER"),
    ],
    table: r"{{.Address}}\t{{.Node}}\t{{.Since}}\t{{.Reason}}",
};

/// The subcommands for floating addresses.
#[derive(Debug, Clone, Subcommand)]
pub enum AddressCommand {
    /// Add a floating address
    #[command(after_help = ADD_HELP)]
    Add(AddArgs),
    /// List floating addresses, with the nodes that hold them
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Move a floating address to another node
    #[command(after_help = "Example:\n  starling address move 192.0.2.10 h2")]
    Move {
        /// The floating address
        #[arg(value_name = "ADDRESS", value_parser = address)]
        address: String,
        /// Its next holder (default: the leader chooses one)
        #[arg(value_name = "NODE")]
        node: Option<String>,
    },
    /// Remove one or more floating addresses
    #[command(visible_alias = "remove")]
    Rm {
        /// The floating addresses
        #[arg(required = true, value_name = "ADDRESS", value_parser = address)]
        addresses: Vec<String>,
    },
}

/// Flags of `address add`.
#[derive(Debug, Clone, Args)]
pub struct AddArgs {
    /// The address, with the prefix length of its link
    #[arg(value_name = "CIDR", value_parser = with_prefix)]
    address: IpNet,
    /// Device that gets the address (default: the one in its subnet, else that of the default route)
    #[arg(long, value_name = "DEVICE")]
    interface: Option<String>,
    /// Limit the nodes that may hold it, e.g. node.labels.edge==true
    #[arg(long, value_name = "CONSTRAINT")]
    constraint: Vec<String>,
    /// A job to run on each new holder
    #[arg(long, value_name = "JOB")]
    on_move: Option<String>,
    /// The provider whose API assigns the address to each new holder
    #[arg(long, value_name = "PROVIDER", conflicts_with = "on_move")]
    provider: Option<String>,
}

pub(crate) fn with_prefix(text: &str) -> std::result::Result<IpNet, String> {
    text.parse()
        .map_err(|_| "write an address with its prefix length, such as 192.0.2.10/24".to_owned())
}

/// Parses an address. A prefix length is accepted and dropped, because `address ls` shows one.
fn address(text: &str) -> std::result::Result<String, String> {
    let plain = text.parse::<IpAddr>().ok();
    let address = plain.or_else(|| Some(text.parse::<IpNet>().ok()?.addr()));
    let address = address.ok_or("write an address that 'starling address ls' shows")?;
    Ok(address.to_string())
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a AddressCommand) -> BoxedFuture<'a, ()> {
    Box::pin(execute(session, command))
}

async fn execute(session: &mut Session, command: &AddressCommand) -> Result<()> {
    match command {
        AddressCommand::Add(args) => {
            let spec = AddressSpec {
                address: args.address.to_string(),
                interface: args.interface.clone().unwrap_or_default(),
                constraints: args.constraint.clone(),
                on_move: args.on_move.clone().unwrap_or_default(),
                provider: args.provider.clone().unwrap_or_default(),
            };
            let created = session.client.post("/addresses/create", &[], Some(&spec));
            created.await?;
            if args.provider.is_some() {
                crate::provider::confirm_address(session, &args.address.addr().to_string(), false)
                    .await?;
            }
            session.console.line(spec.address)
        }
        AddressCommand::Ls(format) => {
            let all: Vec<Address> = session.client.get("/addresses", &[]).await?;
            if all.iter().any(|it| it.suspended) {
                session.console.line_err(
                    "WARNING: this swarm is a clone, and announces no address until you run 'starling route resume'",
                );
            }
            format.write(session, &LAYOUT, all.into_iter().map(address_row).collect())
        }
        AddressCommand::Move { address, node } => {
            let path = object("/addresses", address, "/move")?;
            let node = node.as_deref().map(|node| ("node", node));
            let moved = session.client.post(&path, node.as_slice(), None::<&()>);
            moved.await?;
            crate::provider::confirm_address(session, address, true).await?;
            session.console.line(address)
        }
        AddressCommand::Rm { addresses } => {
            let remove = async |session: &mut Session, address: &str| {
                let path = object("/addresses", address, "")?;
                session.client.delete(&path, &[]).await?;
                Ok(address.to_owned())
            };
            session.each(addresses, remove).await
        }
    }
}

fn address_row(mut address: Address) -> Row {
    if address.pending {
        address.reason += "; the provider has yet to move it";
    }
    let since = address
        .since
        .map(|at| notation::time::format(at.unix_seconds(), 0));
    row([
        ("ID", address.spec.address.clone().into()),
        ("Address", address.spec.address.into()),
        ("Node", address.hostname.into()),
        ("Since", since.unwrap_or_default().into()),
        ("Reason", address.reason.into()),
        ("Interface", address.spec.interface.into()),
        ("Constraints", address.spec.constraints.join(",").into()),
        ("OnMove", address.spec.on_move.into()),
        ("Provider", address.spec.provider.into()),
    ])
}
