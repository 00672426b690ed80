//! `network connect` and `disconnect`.

use crate::parse::lists::{key_value, map};
use api_types::network::{ConnectRequest, DisconnectRequest, EndpointIpamConfig, EndpointSettings};
use clap::Args;
use client::Result;
use console::session::{Session, object};

/// Flags of `network connect`.
#[derive(Debug, Clone, Default, Args)]
pub struct ConnectArgs {
    /// Network name or ID
    pub network: String,
    /// Container name or ID
    pub container: String,
    /// Add a network-scoped alias for the container
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub alias: Vec<String>,
    /// IPv4 address
    #[arg(long, value_name = "ADDRESS")]
    pub ip: Option<String>,
    /// IPv6 address
    #[arg(long, value_name = "ADDRESS")]
    pub ip6: Option<String>,
    /// Add a link to another container (CONTAINER:ALIAS)
    #[arg(long, value_name = "LINK")]
    pub link: Vec<String>,
    /// Add a link-local address for the container
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub link_local_ip: Vec<String>,
    /// Set driver-specific options (NAME=VALUE)
    #[arg(long, value_name = "OPTION", value_parser = key_value)]
    pub driver_opt: Vec<(String, String)>,
    /// Gateway priority; the network with the highest one provides the default gateway
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 0,
        allow_negative_numbers = true
    )]
    pub gw_priority: i64,
}

/// Flags of `network disconnect`.
#[derive(Debug, Clone, Default, Args)]
pub struct DisconnectArgs {
    /// Network name or ID
    pub network: String,
    /// Container name or ID
    pub container: String,
    /// Force the disconnect, even if the network or container no longer exists
    #[arg(short, long)]
    pub force: bool,
}

pub(super) async fn connect(session: &mut Session, args: &ConnectArgs) -> Result<()> {
    let endpoint = EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: args.ip.clone().unwrap_or_default(),
            ipv6_address: args.ip6.clone().unwrap_or_default(),
            link_local_ips: args.link_local_ip.clone(),
        }),
        links: Some(args.link.clone()),
        aliases: Some(args.alias.clone()),
        driver_opts: Some(map(&args.driver_opt)),
        gw_priority: args.gw_priority,
        ..EndpointSettings::default()
    };
    let request = ConnectRequest {
        container: args.container.clone(),
        endpoint_config: Some(endpoint),
    };
    let path = object("/networks", &args.network, "/connect")?;
    session
        .client
        .post(&path, &[], Some(&request))
        .await
        .map(drop)
}

pub(super) async fn disconnect(session: &mut Session, args: &DisconnectArgs) -> Result<()> {
    let request = DisconnectRequest {
        container: args.container.clone(),
        force: args.force,
    };
    let path = object("/networks", &args.network, "/disconnect")?;
    match session.client.post(&path, &[], Some(&request)).await {
        Err(error) if args.force && error.is_not_found() => Ok(()),
        done => done.map(drop),
    }
}
