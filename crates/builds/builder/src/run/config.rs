//! Derives a container's settings from a `RUN` and the build's options.

use std::net::IpAddr;

use dockerfile::{Network, Run};
use engine::{ContainerConfig, ContainerDefaults, NetworkMode};

use crate::error::{Error, Result};
use crate::request::RunOptions;

/// Docker's hostname for steps. A varying hostname would end up in the files that steps create.
const HOSTNAME: &str = "buildkitsandbox";

/// Rejects entitlements that the client has not allowed.
pub(crate) fn check(op: &Run, options: &RunOptions) -> Result<()> {
    let has_host = options.allow_host_network || options.network == "host";
    let missing = match op.network {
        Network::Host if !has_host => "network.host",
        _ if op.insecure && !options.allow_insecure => "security.insecure",
        _ => return Ok(()),
    };
    Err(Error::invalid(format!(
        "{missing} is not allowed: build with --allow {missing} if you trust this Dockerfile"
    )))
}

/// Returns the container's configuration, without mounts.
pub(super) fn of(
    op: &Run,
    options: &RunOptions,
    defaults: &ContainerDefaults,
) -> Result<ContainerConfig> {
    if op.insecure && defaults.remap.is_some() {
        return Err(Error::unsupported(
            "RUN --security=insecure is not possible on a daemon with userns-remap",
        ));
    }
    let hostname = match op.hostname.as_deref().unwrap_or(&options.hostname) {
        "" => HOSTNAME,
        asked => asked,
    };
    let mut config = ContainerConfig {
        command: op.args.clone(),
        // The last duplicate wins.
        env: [&op.env[..], &op.proxy_env].concat(),
        working_dir: op.workdir.clone(),
        user: op.user.clone(),
        hostname: hostname.to_owned(),
        network: network(op.network, &options.network),
        extra_hosts: options
            .extra_hosts
            .iter()
            .map(hosts_line)
            .collect::<Result<_>>()?,
        privileged: op.insecure,
        shm_size: options.shm_size.filter(|bytes| *bytes > 0),
        ulimits: options.ulimits.clone(),
        cgroup_parent: options.cgroup_parent.clone(),
        resources: options.resources.clone(),
        oom_score_adj: options.oom_score_adj,
        ..ContainerConfig::default()
    };
    match config.network {
        NetworkMode::Container(_) if !config.extra_hosts.is_empty() => {
            return Err(Error::invalid(
                "--add-host cannot be used with a container's network, because the steps use that container's /etc/hosts",
            ));
        }
        // Many programs resolve their own hostname.
        NetworkMode::Host | NetworkMode::Loopback => {
            config.extra_hosts.push(format!("127.0.0.1 {hostname}"))
        }
        _ => {}
    }
    defaults.fill(&mut config);
    Ok(config)
}

fn network(own: Network, of_build: &str) -> NetworkMode {
    match (own, of_build) {
        (Network::None, _) | (Network::Default, "none") => NetworkMode::Loopback,
        (Network::Host, _) | (Network::Default, "host") => NetworkMode::Host,
        (Network::Default, "" | "default") => NetworkMode::Connected("bridge".into()),
        (Network::Default, name) => match name.strip_prefix("container:") {
            Some(container) => NetworkMode::Container(container.into()),
            None => NetworkMode::Connected(name.into()),
        },
    }
}

fn hosts_line((name, address): &(String, String)) -> Result<String> {
    let address = address.trim_matches(['[', ']']);
    let is_address = address == "host-gateway" || address.parse::<IpAddr>().is_ok();
    if !is_address || name.is_empty() || name.contains(char::is_control) {
        return Err(Error::invalid(format!(
            "invalid --add-host {name:?} with {address:?}: use NAME=ADDRESS or NAME=host-gateway"
        )));
    }
    Ok(format!("{address} {name}"))
}
