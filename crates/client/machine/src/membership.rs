//! Puts a new machine into a swarm. The join token is only ever in the body of an API call, which ssh gets as its input.

use crate::daemon::Daemon;
use crate::failed;
use crate::progress::Progress;
use crate::store::{Machine, Store};
use crate::survey::SUBNET_SIZE;
use api_types::swarm::{InitRequest, JoinRequest, Swarm};
use clap::{ArgGroup, Args};
use client::Result;
use ipnet::Ipv4Net;
use std::net::IpAddr;

/// The address on which a node listens that advertises this one.
pub(crate) fn listen_address(advertised: &str) -> &'static str {
    match advertised.parse() {
        Ok(IpAddr::V6(_)) => "[::]:2377",
        _ => "0.0.0.0:2377",
    }
}

/// The flags of `create` for the swarm.
#[derive(Debug, Clone, Default, Args)]
#[command(group = ArgGroup::new("membership").args(["swarm_init", "swarm_join"]))]
pub(crate) struct SwarmFlags {
    /// Initialize a swarm on the machine
    #[arg(long)]
    swarm_init: bool,
    /// Join the swarm of this machine, which must be a manager
    #[arg(long, value_name = "MACHINE")]
    swarm_join: Option<String>,
    /// Role in the swarm that is joined (default worker)
    #[arg(long, value_name = "ROLE", value_parser = ["worker", "manager"], requires = "swarm_join", conflicts_with = "swarm_init")]
    role: Option<String>,
    /// Address or interface at which other nodes reach this one (default: the one that SSH reaches, or the one towards the
    /// manager)
    #[arg(long, value_name = "ADDRESS", requires = "membership")]
    advertise_addr: Option<String>,
    /// The pools of a new swarm's overlays.
    #[arg(skip)]
    pools: Vec<Ipv4Net>,
}

/// The manager that a machine joins.
pub(crate) struct Sponsor {
    machine: Machine,
    daemon: Daemon,
}

impl SwarmFlags {
    /// The flags that initialize a swarm.
    pub(crate) fn first(address: Option<IpAddr>, pools: &[Ipv4Net]) -> SwarmFlags {
        SwarmFlags {
            swarm_init: true,
            advertise_addr: address.map(|it| it.to_string()),
            pools: pools.to_vec(),
            ..SwarmFlags::default()
        }
    }

    /// The flags that join the swarm of this machine.
    pub(crate) fn joining(machine: &str, role: &str, address: Option<IpAddr>) -> SwarmFlags {
        SwarmFlags {
            advertise_addr: address.map(|it| it.to_string()),
            swarm_join: Some(machine.to_owned()),
            role: Some(role.to_owned()),
            ..SwarmFlags::default()
        }
    }

    pub(crate) fn is_given(&self) -> bool {
        self.swarm_init || self.swarm_join.is_some()
    }

    /// Returns the manager of `--swarm-join`, or fails if nobody can join through it.
    pub(crate) async fn sponsor(&self, store: &Store, is_virtual: bool) -> Result<Option<Sponsor>> {
        let Some(name) = &self.swarm_join else {
            return Ok(None);
        };
        let sponsor = async {
            let machine = store.read(name)?;
            if machine.driver.vm().is_some() != is_virtual {
                return Err(failed(
                    "machines of the driver qemu form swarms only with each other, because other hosts cannot reach their network",
                ));
            }
            let daemon = Daemon::connect(&machine).await?;
            daemon.check_state(name)?;
            match daemon.is_manager() {
                true => Ok(Some(Sponsor { machine, daemon })),
                false => Err(failed(
                    "it is not a swarm manager: name one that is, or use --swarm-init",
                )),
            }
        };
        sponsor
            .await
            .map_err(|err| failed(format!("--swarm-join {name}: {err}")))
    }

    /// Initializes or joins the swarm, unless that was done before, and notes it in `machine`. `reached_at` is the
    /// host's own address of the SSH connection, or that of a virtual machine on the common network.
    pub(crate) async fn enter(
        &self,
        progress: &mut Progress<'_>,
        machine: &mut Machine,
        daemon: &Daemon,
        sponsor: Option<&Sponsor>,
        reached_at: &str,
    ) -> Result<()> {
        if let Some(sponsor) = sponsor {
            self.join(progress, daemon, sponsor).await?;
            let names = [&sponsor.machine.swarm, &sponsor.machine.name];
            machine.swarm = names
                .into_iter()
                .find(|name| !name.is_empty())
                .cloned()
                .unwrap_or_default();
        } else if self.swarm_init {
            self.init(progress, daemon, reached_at).await?;
            if machine.swarm.is_empty() || !daemon.is_member() {
                machine.swarm.clone_from(&machine.name);
            }
        }
        Ok(())
    }

    async fn init(
        &self,
        progress: &mut Progress<'_>,
        daemon: &Daemon,
        reached_at: &str,
    ) -> Result<()> {
        if daemon.is_manager() {
            return progress.step("It is a swarm manager already.");
        }
        if daemon.is_member() {
            return Err(failed(
                "the host is a worker of a swarm: run 'starling swarm leave' on it first",
            ));
        }
        progress.step("Initializing the swarm...")?;
        let reached_at = reached_at
            .parse()
            .ok()
            .filter(|address: &IpAddr| address.is_ipv4() && !address.is_loopback());
        let request = InitRequest {
            listen_addr: listen_address(self.advertise_addr.as_deref().unwrap_or_default()).into(),
            advertise_addr: self
                .advertise_addr
                .clone()
                .or(reached_at.map(|it| it.to_string()))
                .unwrap_or_default(),
            default_addr_pool: self.pools.iter().map(ToString::to_string).collect(),
            subnet_size: SUBNET_SIZE.into(),
            ..InitRequest::default()
        };
        daemon
            .client
            .post("/swarm/init", &[], Some(&request))
            .await
            .map(drop)
    }

    async fn join(
        &self,
        progress: &mut Progress<'_>,
        daemon: &Daemon,
        sponsor: &Sponsor,
    ) -> Result<()> {
        let (name, role) = (
            &sponsor.machine.name,
            self.role.as_deref().unwrap_or("worker"),
        );
        let read = async || {
            let swarm: Swarm = sponsor.daemon.client.get("/swarm", &[]).await?;
            Ok((swarm.join_tokens, sponsor.daemon.nodes().await?))
        };
        let (tokens, nodes) = progress
            .until(&format!("the swarm of {name} responds"), read)
            .await?;
        if daemon.is_member() {
            return match nodes
                .iter()
                .find(|node| node.id == daemon.info.swarm.node_id)
            {
                Some(node) if node.spec.role == role => {
                    progress.step(&format!("It is a {role} of that swarm already."))
                }
                Some(node) => Err(failed(format!(
                    "the host is a {} of that swarm already: pass that --role, or change it with 'node promote' or 'node demote'",
                    node.spec.role
                ))),
                None => Err(failed(
                    "the host is in another swarm: run 'starling swarm leave' on it first",
                )),
            };
        }
        progress.step(&format!("Joining the swarm of {name} as a {role}..."))?;
        let managers = nodes.into_iter().filter_map(|node| node.manager_status);
        let request = JoinRequest {
            listen_addr: listen_address(self.advertise_addr.as_deref().unwrap_or_default()).into(),
            advertise_addr: self.advertise_addr.clone().unwrap_or_default(),
            remote_addrs: managers
                .filter(|it| it.reachability == "reachable")
                .map(|it| it.addr)
                .collect(),
            join_token: if role == "manager" {
                tokens.manager
            } else {
                tokens.worker
            },
            ..JoinRequest::default()
        };
        daemon
            .client
            .post("/swarm/join", &[], Some(&request))
            .await?;
        let info: api_types::system::Info = daemon.client.get("/info", &[]).await?;
        let mut notices = info.swarm.starling.iter().flat_map(|it| it.notices());
        notices.try_for_each(|it| progress.step(&it))
    }
}
