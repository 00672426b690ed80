//! `swarm change-address`.

use super::{listen_address, unless_interrupted};
use api_types::starling::AddressRequest;
use clap::Args;
use client::Result;
use console::session::Session;

pub(super) const HELP: &str = "\
Run this on the node whose address has changed, one manager at a time. Its containers keep running. A manager's new
address is recorded only after the leader has reached it there, and the other nodes then learn it by themselves.

Examples:
  starling swarm change-address --advertise-addr 10.0.1.1
  starling swarm change-address --manager 10.0.1.1";

/// Flags of `swarm change-address`.
#[derive(Debug, Clone, Default, Args)]
#[group(required = true, multiple = true)]
pub struct AddressArgs {
    /// New advertised address (format: <ip|interface>[:port])
    #[arg(long, value_name = "ADDRESS")]
    pub advertise_addr: Option<String>,
    /// New listen address
    #[arg(long, value_name = "ADDRESS", value_parser = listen_address)]
    pub listen_addr: Option<String>,
    /// New address for data path traffic
    #[arg(long, value_name = "ADDRESS")]
    pub data_path_addr: Option<String>,
    /// Address of a manager, for a node that cannot find any
    #[arg(long, value_name = "HOST[:PORT]")]
    pub manager: Option<String>,
}

pub(super) async fn run(session: &mut Session, args: &AddressArgs) -> Result<()> {
    let text = |flag: &Option<String>| flag.clone().unwrap_or_default();
    let request = AddressRequest {
        advertise_addr: text(&args.advertise_addr),
        listen_addr: text(&args.listen_addr),
        data_path_addr: text(&args.data_path_addr),
        manager: text(&args.manager),
    };
    let change = session.client.post("/swarm/address", &[], Some(&request));
    unless_interrupted(change, "changing its address").await?;
    session.console.line("Address changed.")
}
