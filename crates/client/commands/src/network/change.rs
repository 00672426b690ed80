//! `network create`, `rm` and `prune`.

use crate::parse::lists::{key_value, label, map};
use api_types::network::{CreateRequest, CreateResponse, Ipam, IpamConfig, PruneReport};
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::{Session, filter_query, filters, object};
use ipnet::IpNet;
use std::net::IpAddr;

/// Flags of `network create`.
#[derive(Debug, Clone, Default, Args)]
pub struct CreateArgs {
    /// Name of the network
    #[arg(value_name = "NETWORK")]
    pub name: String,
    /// Driver to manage the network: 'bridge', 'macvlan' or 'ipvlan' on this host, or 'overlay' across all hosts
    #[arg(short, long, value_name = "DRIVER", default_value = "bridge")]
    pub driver: String,
    /// Set driver-specific options (NAME=VALUE)
    #[arg(short, long, value_name = "OPTION", value_parser = key_value)]
    pub opt: Vec<(String, String)>,
    /// Set labels (NAME=VALUE)
    #[arg(long, value_name = "LABEL", value_parser = label)]
    pub label: Vec<(String, String)>,
    /// Allow standalone containers to attach
    #[arg(long)]
    pub attachable: bool,
    /// Create the swarm routing-mesh network
    #[arg(long)]
    pub ingress: bool,
    /// Restrict external access to the network
    #[arg(long)]
    pub internal: bool,
    /// Enable IPv4 address assignment (default true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub ipv4: Option<bool>,
    /// Enable IPv6 address assignment
    #[arg(long)]
    pub ipv6: bool,
    /// Subnet in CIDR format, e.g. 10.5.0.0/20; one per address family
    #[arg(long, value_name = "SUBNET")]
    pub subnet: Vec<String>,
    /// Allocate container addresses from a sub-range of the subnet
    #[arg(long, value_name = "RANGE")]
    pub ip_range: Vec<String>,
    /// Gateway address for the subnet
    #[arg(long, value_name = "ADDRESS")]
    pub gateway: Vec<String>,
    /// Reserve an auxiliary address that no container gets
    #[arg(long, value_name = "NAME=ADDRESS", value_parser = key_value)]
    pub aux_address: Vec<(String, String)>,
    /// IP address management driver
    #[arg(long, value_name = "DRIVER", default_value = "default")]
    pub ipam_driver: String,
    /// Scope of the network: 'swarm' or 'local'
    #[arg(long, value_name = "SCOPE")]
    pub scope: Option<String>,
}

/// Flags of `network rm`.
#[derive(Debug, Clone, Default, Args)]
pub struct RmArgs {
    /// Network names or IDs
    #[arg(required = true, value_name = "NETWORK")]
    pub names: Vec<String>,
    /// Do not fail if the network does not exist
    #[arg(short, long)]
    pub force: bool,
}

/// Flags of `network prune`.
#[derive(Debug, Clone, Default, Args)]
pub struct PruneArgs {
    /// Filter by label=, label!= or until=
    #[arg(long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub force: bool,
}

impl CreateArgs {
    fn subnets(&self) -> Result<Vec<IpamConfig>> {
        let subnets = self.subnet.iter().map(|subnet| IpamConfig {
            subnet: subnet.clone(),
            ..IpamConfig::default()
        });
        let mut all: Vec<IpamConfig> = subnets.collect();
        for range in &self.ip_range {
            set_once(&mut subnet_of(&mut all, range)?.ip_range, range)?;
        }
        for gateway in &self.gateway {
            set_once(&mut subnet_of(&mut all, gateway)?.gateway, gateway)?;
        }
        for (name, address) in &self.aux_address {
            subnet_of(&mut all, address)?
                .aux_address
                .insert(name.clone(), address.clone());
        }
        Ok(all)
    }

    fn request(&self) -> Result<CreateRequest> {
        Ok(CreateRequest {
            name: self.name.clone(),
            driver: self.driver.clone(),
            scope: self.scope.clone().unwrap_or_default(),
            enable_ipv4: self.ipv4,
            enable_ipv6: self.ipv6.then_some(true),
            ipam: Some(Ipam {
                driver: self.ipam_driver.clone(),
                options: None,
                config: Some(self.subnets()?),
            }),
            internal: self.internal,
            attachable: self.attachable,
            ingress: self.ingress,
            options: map(&self.opt),
            labels: map(&self.label),
            ..CreateRequest::default()
        })
    }
}

/// Returns the subnet that contains an address or range. Falls back to the first subnet, so that the daemon reports the
/// mismatch.
fn subnet_of<'a>(all: &'a mut [IpamConfig], part: &str) -> Result<&'a mut IpamConfig> {
    let address: Option<IpAddr> = part
        .split('/')
        .next()
        .and_then(|address| address.parse().ok());
    let has_it = |config: &IpamConfig| {
        config
            .subnet
            .parse::<IpNet>()
            .ok()
            .zip(address)
            .is_some_and(|(subnet, address)| subnet.contains(&address))
    };
    let found = all.iter_mut().min_by_key(|config| !has_it(config));
    found.ok_or_else(|| Error::usage("every ip-range or gateway must have a corresponding subnet"))
}

fn set_once(field: &mut String, value: &str) -> Result<()> {
    if !field.is_empty() {
        return Err(Error::usage(format!(
            "one subnet cannot have both {field} and {value}"
        )));
    }
    value.clone_into(field);
    Ok(())
}

pub(super) async fn create(session: &mut Session, args: &CreateArgs) -> Result<()> {
    let request = args.request()?;
    let created: CreateResponse = session
        .client
        .post_json("/networks/create", &[], Some(&request))
        .await?;
    if !created.warning.is_empty() {
        session.console.line_err(&created.warning);
    }
    session.console.line(&created.id)
}

pub(super) async fn remove(session: &mut Session, args: &RmArgs) -> Result<()> {
    session
        .each(&args.names, async |session: &mut Session, name: &str| {
            let path = object("/networks", name, "")?;
            match session.client.delete(&path, &[]).await {
                Err(error) if args.force && error.is_not_found() => {}
                removed => removed.map(drop)?,
            }
            Ok(name.to_owned())
        })
        .await
}

pub(super) async fn prune(session: &mut Session, args: &PruneArgs) -> Result<()> {
    let warning =
        "WARNING! This will remove all custom networks not used by at least one container.";
    if !args.force && !confirmed(session, warning)? {
        return Err(Error::Failed("network prune has been cancelled".to_owned()));
    }
    let query = filter_query(&filters(&args.filter)?);
    let query: Vec<(&str, &str)> = query
        .iter()
        .map(|filters| ("filters", filters.as_str()))
        .collect();
    let answer: PruneReport = session
        .client
        .post_json("/networks/prune", &query, None::<&()>)
        .await?;
    let deleted = answer.networks_deleted.unwrap_or_default();
    if deleted.is_empty() {
        return Ok(());
    }
    session
        .console
        .line(format!("Deleted Networks:\n{}\n", deleted.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_belong_to_their_subnets() {
        let mut args = CreateArgs {
            name: "n".into(),
            driver: "overlay".into(),
            subnet: vec!["10.5.0.0/20".into(), "fd00:5::/64".into()],
            gateway: vec!["10.5.0.9".into()],
            ..CreateArgs::default()
        };
        let config = args.request().unwrap().ipam.unwrap().config.unwrap();
        assert_eq!(config[0].gateway, "10.5.0.9");
        assert_eq!(config[1].gateway, "");
        args.subnet.clear();
        assert!(args.request().is_err());
    }
}
