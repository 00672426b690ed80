//! `swarm`: manages the swarm.

mod address;
mod backup;
mod ca;
mod doctor;
mod encrypt;
mod hold;
mod routing;
pub mod setup;
mod token;
mod unlock;
pub mod what_if;

pub(crate) use self::backup::s3::S3Flags;
pub use self::backup::{CreateArgs, VerifyArgs};
pub(crate) use self::backup::{print, save_to_file, schedule, verify};

use crate::parse::csv;
use api_types::starling::Change;
use api_types::swarm::{ExternalCa, InitRequest, JoinRequest, Node, Spec, Swarm};
use api_types::system::Info;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::session::{Session, object};
use notation::reason::Code;
use notation::units::parse_positive_duration;

const DEFAULT_LISTEN_ADDRESS: &str = "0.0.0.0:2377";
const DEFAULT_PORT: &str = "2377";

const INIT_HELP: &str = "\
Examples:
  starling swarm init --advertise-addr 10.0.0.1
  starling swarm init --force-new-cluster

If more than half of the managers are permanently lost, the swarm cannot be changed, although containers keep running.
Run --force-new-cluster on a surviving manager to make it the only manager, with all services, nodes, secrets and tasks
in its state. Its containers are not affected, and workers reconnect to its address. Changes that only the lost managers
had are lost. If those managers return, they become workers; use 'starling node promote' to promote them.";

const DOCTOR_HELP: &str = "\
Run this on a manager. For a few seconds, all hosts test their connectivity to each other without changing anything:
tunnels with small and large packets, manager ports, published ports, container DNS names, and clocks.
The exit code is 1 if hosts, networks or data have a problem. Other problems, such as failing services, are only listed.

Examples:
  starling swarm doctor
  starling swarm doctor --format json";

/// The subcommands for the cluster.
#[derive(Debug, Clone, Subcommand)]
pub enum SwarmCommand {
    /// Initialize a swarm, or recover one that has lost its quorum
    #[command(after_help = INIT_HELP)]
    Init(InitArgs),
    /// Join a swarm as a worker or manager, depending on the token
    #[command(after_help = "Example:\n  starling swarm join --token SWMTKN-1-... 10.0.0.1:2377")]
    Join(JoinArgs),
    /// Display or rotate the join tokens
    JoinToken(JoinTokenArgs),
    /// Display or rotate the root CA
    #[command(after_help = ca::HELP)]
    Ca(ca::CaArgs),
    /// Manage named join tokens that assign node labels
    Token {
        /// The subcommand
        #[command(subcommand)]
        command: token::TokenCommand,
    },
    /// Recover or clone a swarm from a backup
    #[command(after_help = backup::restore::HELP)]
    Restore(backup::restore::RestoreArgs),
    /// Diagnose problems between hosts, such as closed ports and packet loss, and suggest fixes
    #[command(after_help = DOCTOR_HELP)]
    Doctor(doctor::DoctorArgs),
    /// Predict what stops and what is lost if a host fails
    #[command(after_help = what_if::HELP)]
    WhatIf(what_if::WhatIfArgs),
    /// Unlock a manager after its restart
    #[command(after_help = unlock::HELP)]
    Unlock,
    /// Display or rotate the unlock key
    UnlockKey(unlock::UnlockKeyArgs),
    /// Update the swarm
    Update(UpdateArgs),
    /// Change the address of this node, or tell it where its managers are
    #[command(after_help = address::HELP)]
    ChangeAddress(address::AddressArgs),
    /// End the hold after an upgrade, so that the swarm uses its new version fully
    #[command(after_help = hold::HELP)]
    EndHold,
    /// Leave the swarm
    Leave(LeaveArgs),
}

fn availability(text: &str) -> std::result::Result<String, String> {
    let lower = text.to_ascii_lowercase();
    if matches!(lower.as_str(), "active" | "pause" | "drain") {
        Ok(lower)
    } else {
        Err(format!(
            "invalid availability {text:?}, only active, pause and drain are supported"
        ))
    }
}

/// Parses an address, and adds the default port if it has none.
fn listen_address(text: &str) -> std::result::Result<String, String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port),
        _ => (text, DEFAULT_PORT),
    };
    if host.is_empty() || port.parse::<u16>().is_err() {
        return Err(format!(
            "{text:?} is not a valid address: write for example 0.0.0.0:2377 or eth0"
        ));
    }
    Ok(format!("{host}:{port}"))
}

fn cidr(text: &str) -> std::result::Result<String, String> {
    let wrong = || format!("{text:?} is not a valid address pool: write for example 10.10.0.0/16");
    let (address, bits) = text.split_once('/').ok_or_else(wrong)?;
    let (address, bits) = (
        address.parse::<std::net::IpAddr>().map_err(|_| wrong())?,
        bits.parse::<u8>().map_err(|_| wrong())?,
    );
    let most = if address.is_ipv4() { 32 } else { 128 };
    if bits > most {
        Err(wrong())
    } else {
        Ok(text.to_owned())
    }
}

fn external_ca(text: &str) -> std::result::Result<ExternalCa, String> {
    let mut ca = ExternalCa::default();
    for field in csv(text)? {
        let (key, value) = field
            .split_once('=')
            .ok_or_else(|| format!("invalid field '{field}' must be a key=value pair"))?;
        match key.to_ascii_lowercase().as_str() {
            "protocol" if value.eq_ignore_ascii_case("cfssl") => {
                "cfssl".clone_into(&mut ca.protocol)
            }
            "protocol" => return Err(format!("unrecognized external CA protocol {value}")),
            "url" => value.clone_into(&mut ca.url),
            "cacert" => {
                ca.ca_cert = std::fs::read_to_string(value)
                    .map_err(|err| format!("unable to read CA cert from {value}: {err}"))?
            }
            key => {
                ca.options.insert(key.to_owned(), value.to_owned());
            }
        }
    }
    if ca.protocol.is_empty() || ca.url.is_empty() {
        Err("the external-ca option needs protocol= and url= parameters".to_owned())
    } else {
        Ok(ca)
    }
}

/// The settings of the swarm's spec that both `init` and `update` accept.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub struct SpecFlags {
    /// Task history retention limit per slot (default 5), negative for unlimited
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub task_history_limit: Option<i64>,
    /// TCP port on which all managers serve users over TLS, such as 2376; 0 closes it
    #[arg(long, value_name = "PORT")]
    pub api_port: Option<u16>,
    /// Validity period for node certificates (default 2160h)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub cert_expiry: Option<i64>,
    /// Dispatcher heartbeat period; a silent node is down after three periods, except that 5s gives a 2s timeout
    /// (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub dispatcher_heartbeat: Option<i64>,
    /// Not supported
    #[arg(long, value_name = "CA", value_parser = external_ca)]
    pub external_ca: Vec<ExternalCa>,
    /// Accepted for Docker compatibility and ignored: only the newest Raft snapshot is retained
    #[arg(long, value_name = "N")]
    pub max_snapshots: Option<u64>,
    /// Number of log entries between Raft snapshots (default 10000)
    #[arg(long, value_name = "N")]
    pub snapshot_interval: Option<u64>,
    /// Keep tasks on the hosts that have their volumes (default true in new swarms); false gives up all claims
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub volume_claims: Option<bool>,
    /// Encrypt all traffic of tasks between hosts (default true once a node has a public address)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub encrypt: Option<bool>,
    /// Name of the swarm in notifications (default: its ID)
    #[arg(long, value_name = "NAME", value_parser = notation::release::swarm_name)]
    pub name: Option<String>,
    #[command(flatten)]
    routing: routing::RoutingFlags,
}

impl SpecFlags {
    /// Fails if a flag is given that Docker's daemon would ignore.
    async fn require(&self, session: &Session) -> Result<()> {
        if self.encrypt.is_some() {
            session.client.require_starling("--encrypt").await?;
        }
        self.routing.require(session).await
    }

    fn apply(&self, spec: &mut Spec) {
        self.routing.apply(spec);
        spec.orchestration.task_history_retention_limit = self
            .task_history_limit
            .or(spec.orchestration.task_history_retention_limit);
        spec.raft.keep_old_snapshots = self.max_snapshots.or(spec.raft.keep_old_snapshots);
        spec.raft.snapshot_interval = self
            .snapshot_interval
            .unwrap_or(spec.raft.snapshot_interval);
        spec.dispatcher.heartbeat_period = self
            .dispatcher_heartbeat
            .unwrap_or(spec.dispatcher.heartbeat_period);
        spec.ca_config.node_cert_expiry =
            self.cert_expiry.unwrap_or(spec.ca_config.node_cert_expiry);
        if let Some(port) = self.api_port {
            spec.starling.get_or_insert_default().api_port = Change::Set(port);
        }
        if let Some(name) = &self.name {
            spec.labels
                .insert(notation::release::SWARM_NAME_LABEL.into(), name.clone());
        }
        if let Some(on) = self.encrypt {
            spec.starling.get_or_insert_default().encrypt = Change::Set(on);
        }
        if let Some(on) = self.volume_claims {
            spec.starling.get_or_insert_default().volume_claims = Change::Set(on);
        }
        if !self.external_ca.is_empty() {
            spec.ca_config.external_cas.clone_from(&self.external_ca);
        }
    }
}

/// Flags of `swarm init`.
#[derive(Debug, Clone, Default, Args)]
pub struct InitArgs {
    /// Advertised address (format: <ip|interface>[:port])
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "",
        hide_default_value = true
    )]
    pub advertise_addr: String,
    /// Listen address
    #[arg(long, value_name = "ADDRESS", default_value = DEFAULT_LISTEN_ADDRESS, value_parser = listen_address)]
    pub listen_addr: String,
    /// Address to use for data path traffic
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "",
        hide_default_value = true
    )]
    pub data_path_addr: String,
    /// UDP port to use for data path traffic on all hosts (default 4789)
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 0,
        hide_default_value = true
    )]
    pub data_path_port: u32,
    /// Availability of the node: active, pause or drain (default active)
    #[arg(long, value_name = "AVAILABILITY", value_parser = availability)]
    pub availability: Option<String>,
    /// Default address pools for the subnets of networks (default 10.0.0.0/8)
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = cidr)]
    pub default_addr_pool: Vec<String>,
    /// Subnet mask length for the default address pools
    #[arg(
        long,
        value_name = "BITS",
        default_value_t = 24,
        hide_default_value = true
    )]
    pub default_addr_pool_mask_length: u32,
    /// Encrypt the keys on the managers' disks, so that a manager needs an unlock key after a restart
    #[arg(long)]
    pub autolock: bool,
    /// Recover from the loss of quorum: keep the swarm's state and make this node the only manager
    #[arg(long)]
    pub force_new_cluster: bool,
    #[command(flatten)]
    pub(crate) spec: SpecFlags,
}

/// Flags of `swarm join`.
#[derive(Debug, Clone, Default, Args)]
pub struct JoinArgs {
    /// The address of a manager
    #[arg(value_name = "HOST:PORT")]
    pub remote: String,
    /// Token for entry into the swarm, from 'starling swarm join-token'
    #[arg(
        long,
        value_name = "TOKEN",
        default_value = "",
        hide_default_value = true
    )]
    pub token: String,
    /// Advertised address (format: <ip|interface>[:port])
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "",
        hide_default_value = true
    )]
    pub advertise_addr: String,
    /// Listen address
    #[arg(long, value_name = "ADDRESS", default_value = DEFAULT_LISTEN_ADDRESS, value_parser = listen_address)]
    pub listen_addr: String,
    /// Address to use for data path traffic
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "",
        hide_default_value = true
    )]
    pub data_path_addr: String,
    /// Availability of the node: active, pause or drain (default active)
    #[arg(long, value_name = "AVAILABILITY", value_parser = availability)]
    pub availability: Option<String>,
}

/// Flags of `swarm join-token`.
#[derive(Debug, Clone, Default, Args)]
pub struct JoinTokenArgs {
    /// The role that the token grants
    #[arg(value_name = "worker|manager", value_parser = ["worker", "manager"])]
    pub role: String,
    /// Only display the token
    #[arg(short, long)]
    pub quiet: bool,
    /// Rotate the join token, which invalidates the old one
    #[arg(long)]
    pub rotate: bool,
}

/// Flags of `swarm update`.
#[derive(Debug, Clone, Default, Args)]
pub struct UpdateArgs {
    /// Whether a manager needs an unlock key after a restart
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub autolock: Option<bool>,
    #[command(flatten)]
    pub(crate) spec: SpecFlags,
}

/// Flags of `swarm leave`.
#[derive(Debug, Clone, Default, Args)]
pub struct LeaveArgs {
    /// Force this node to leave the swarm, even if it is a manager
    #[arg(short, long)]
    pub force: bool,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a SwarmCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            SwarmCommand::Init(args) => init(session, args).await,
            SwarmCommand::Join(args) => join(session, args).await,
            SwarmCommand::JoinToken(args) => join_token(session, args).await,
            SwarmCommand::Ca(args) => ca::run(session, args).await,
            SwarmCommand::Token { command } => token::run(session, command).await,
            SwarmCommand::Restore(args) => backup::restore::run(session, args).await,
            SwarmCommand::Doctor(args) => doctor::run(session, args).await,
            SwarmCommand::WhatIf(args) => what_if::run(session, args).await,
            SwarmCommand::Unlock => unlock::unlock(session).await,
            SwarmCommand::UnlockKey(args) => unlock::unlock_key(session, args).await,
            SwarmCommand::Update(args) => update(session, args).await,
            SwarmCommand::ChangeAddress(args) => address::run(session, args).await,
            SwarmCommand::EndHold => hold::end(session).await,
            SwarmCommand::Leave(args) => {
                let query: &[(&str, &str)] = if args.force { &[("force", "1")] } else { &[] };
                let leave = session.client.post("/swarm/leave", query, None::<&()>);
                unless_interrupted(leave, "leaving").await?;
                session.console.line("Node left the swarm.")
            }
        }
    })
}

impl InitArgs {
    fn request(&self) -> InitRequest {
        let mut spec = Spec::default();
        self.spec.apply(&mut spec);
        spec.encryption_config.auto_lock_managers = self.autolock;
        InitRequest {
            listen_addr: self.listen_addr.clone(),
            advertise_addr: self.advertise_addr.clone(),
            data_path_addr: self.data_path_addr.clone(),
            data_path_port: self.data_path_port,
            force_new_cluster: self.force_new_cluster,
            spec,
            auto_lock_managers: self.autolock,
            availability: self.availability.clone().unwrap_or_default(),
            default_addr_pool: self.default_addr_pool.clone(),
            subnet_size: self.default_addr_pool_mask_length,
        }
    }
}

/// The hint that Docker's daemon leaves to its client.
const HINT: &str = "specify one with --advertise-addr";

async fn init(session: &mut Session, args: &InitArgs) -> Result<()> {
    args.spec.require(session).await?;
    // If this host is not in a swarm, there is nothing to recover and a new swarm is created.
    let rescue = args.force_new_cluster && {
        let info: Info = session.client.get("/info", &[]).await?;
        !info.swarm.node_id.is_empty() || info.swarm.local_node_state == "error"
    };
    let answer: Result<String> = session
        .client
        .post_json("/swarm/init", &[], Some(&args.request()))
        .await;
    let node = match answer {
        Err(Error::Api {
            status,
            code: code @ Some(Code::NoAdvertiseAddress),
            message,
        }) => {
            return Err(Error::Api {
                status,
                code,
                message: format!("{message} - {HINT}"),
            });
        }
        other => other?,
    };
    session.console.line(if rescue {
        format!(
            "This node ({node}) is now the only manager of the swarm, with all services, nodes, secrets and tasks in its \
             state.\nLost managers become workers if they return: use 'starling node promote' to promote them.\n"
        )
    } else {
        format!("Swarm initialized: current node ({node}) is now a manager.\n")
    })?;
    let info: Info = session.client.get("/info", &[]).await?;
    for warning in &info.swarm.warnings {
        session.console.line_err(warning);
    }
    print_join_command(session, &node, "worker").await?;
    session.console.line("To add a manager to this swarm, run 'starling swarm join-token manager' and follow the instructions.")?;
    if args.autolock {
        unlock::print_key(session, false).await?;
    }
    encrypt::after_init(session, &info.swarm);
    Ok(())
}

async fn print_join_command(session: &mut Session, node: &str, role: &str) -> Result<()> {
    let node: Node = session
        .client
        .get(&object("/nodes", node, "")?, &[])
        .await?;
    let swarm: Swarm = session.client.get("/swarm", &[]).await?;
    let Some(manager) = node.manager_status else {
        return Ok(());
    };
    let token = if role == "manager" {
        swarm.join_tokens.manager
    } else {
        swarm.join_tokens.worker
    };
    session
        .console
        .line(join_command(role, &token, &manager.addr))
}

/// Returns the instructions for a host to join.
fn join_command(role: &str, token: &str, address: &str) -> String {
    format!(
        "To add a {role} to this swarm, run the following command:\n\n    starling swarm join --token {token} {address}\n"
    )
}

async fn join(session: &mut Session, args: &JoinArgs) -> Result<()> {
    let request = JoinRequest {
        listen_addr: args.listen_addr.clone(),
        advertise_addr: args.advertise_addr.clone(),
        data_path_addr: args.data_path_addr.clone(),
        remote_addrs: vec![args.remote.clone()],
        join_token: args.token.clone(),
        availability: args.availability.clone().unwrap_or_default(),
    };
    let join = session.client.post("/swarm/join", &[], Some(&request));
    unless_interrupted(join, "joining").await?;
    let info: Info = session.client.get("/info", &[]).await?;
    session.console.line(format!(
        "This node joined a swarm as a {}.",
        if info.swarm.control_available {
            "manager"
        } else {
            "worker"
        }
    ))?;
    encrypt::tell(session, info.swarm.starling.as_ref());
    Ok(())
}

/// Awaits `work` unless the user interrupts. The daemon finishes the operation regardless, so the user is told that it
/// continues. Its outcome is unknown, so an interruption is an error.
async fn unless_interrupted<T>(work: impl Future<Output = Result<T>>, doing: &str) -> Result<T> {
    tokio::select! {
        done = work => done,
        _ = tokio::signal::ctrl_c() => Err(Error::Failed(format!(
            "interrupted: the daemon continues {doing}; 'starling info' shows its progress"
        ))),
    }
}

async fn write(session: &Session, swarm: &Swarm, rotate: Option<&str>) -> Result<()> {
    let version = swarm.version.index.to_string();
    let flag = |role: &str| {
        if rotate == Some(role) {
            "true"
        } else {
            "false"
        }
    };
    let query = [
        ("rotateManagerToken", flag("manager")),
        ("rotateManagerUnlockKey", flag("unlock key")),
        ("rotateWorkerToken", flag("worker")),
        ("version", version.as_str()),
    ];
    session
        .client
        .post("/swarm/update", &query, Some(&swarm.spec))
        .await?;
    Ok(())
}

async fn join_token(session: &mut Session, args: &JoinTokenArgs) -> Result<()> {
    if args.rotate {
        let swarm: Swarm = session.client.get("/swarm", &[]).await?;
        write(session, &swarm, Some(&args.role)).await?;
        if !args.quiet {
            session
                .console
                .line(format!("Successfully rotated {} join token.\n", args.role))?;
        }
    }
    if args.quiet {
        let swarm: Swarm = session.client.get("/swarm", &[]).await?;
        return session.console.line(if args.role == "manager" {
            &swarm.join_tokens.manager
        } else {
            &swarm.join_tokens.worker
        });
    }
    let _: Swarm = session.client.get("/swarm", &[]).await?;
    let info: Info = session.client.get("/info", &[]).await?;
    print_join_command(session, &info.swarm.node_id, &args.role).await
}

async fn update(session: &mut Session, args: &UpdateArgs) -> Result<()> {
    if args.autolock.is_none() && args.spec == SpecFlags::default() {
        return Err(Error::usage(
            "nothing to change: give at least one flag, see 'starling swarm update --help'",
        ));
    }
    args.spec.require(session).await?;
    let mut swarm: Swarm = session.client.get("/swarm", &[]).await?;
    let was_locked = swarm.spec.encryption_config.auto_lock_managers;
    args.spec.apply(&mut swarm.spec);
    swarm.spec.encryption_config.auto_lock_managers = args.autolock.unwrap_or(was_locked);
    write(session, &swarm, None).await?;
    session.console.line("Swarm updated.")?;
    if args.autolock == Some(!was_locked) {
        unlock::after_change(session, !was_locked).await?;
    }
    if let Some(on) = args.spec.encrypt {
        encrypt::after_update(session, on).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_sends_what_docker_sends() {
        let args = InitArgs {
            listen_addr: DEFAULT_LISTEN_ADDRESS.into(),
            advertise_addr: "A".into(),
            default_addr_pool_mask_length: 24,
            ..InitArgs::default()
        };
        assert_eq!(
            serde_json::to_string(&args.request()).unwrap(),
            r#"{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"A","DataPathAddr":"","DataPathPort":0,"ForceNewCluster":false,"Spec":{"Labels":{},"Orchestration":{},"Raft":{"ElectionTick":0,"HeartbeatTick":0},"Dispatcher":{},"CAConfig":{},"TaskDefaults":{},"EncryptionConfig":{"AutoLockManagers":false}},"AutoLockManagers":false,"Availability":"","DefaultAddrPool":[],"SubnetSize":24}"#
        );
    }

    #[test]
    fn addresses() {
        assert_eq!(listen_address("eth0").unwrap(), "eth0:2377");
        assert_eq!(listen_address("1.2.3.4:99").unwrap(), "1.2.3.4:99");
        assert_eq!(listen_address("[::]:99").unwrap(), "[::]:99");
        assert!(listen_address("1.2.3.4:x").is_err() && listen_address(":2377").is_err());
        assert!(
            cidr("10.0.0.0/8").is_ok()
                && cidr("10.0.0.0").is_err()
                && cidr("10.0.0.0/33").is_err()
                && cidr("x/8").is_err()
        );
        assert!(availability("Drain").is_ok() && availability("x").is_err());
        assert!(
            external_ca("protocol=cfssl,url=https://x").is_ok()
                && external_ca("url=x").is_err()
                && external_ca("protocol=x,url=y").is_err()
        );
    }
}
