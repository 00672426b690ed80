//! `machine create`.

use crate::daemon::{Daemon, await_health, await_other_managers};
use crate::driver::{Driver, DriverFlags, Files, TlsFlags};
use crate::install::{Binary, EngineOptions, Facts, PROBE, install};
use crate::membership::{Sponsor, SwarmFlags};
use crate::progress::{Patience, Progress};
use crate::store::{Machine, Store};
use crate::{Contexts, failed, qemu, ssh_config};
use clap::Args;
use client::{DEFAULT_CONTEXT, Error, Result};
use console::session::Session;
use console::{Console, program};

pub(crate) const HELP: &str = "\
The command can be repeated: it continues after an interruption, and applies changed --engine flags.

Examples:
  starling machine create --generic-ip-address 192.0.2.1 --swarm-init --use m1
  starling machine create --generic-ip-address 192.0.2.2 \\
    --swarm-join m1 --role manager m2
  starling machine create --driver qemu --qemu-publish 8080 --swarm-init vm1
  starling machine create --driver none --url ssh://me@lab lab";

#[derive(Debug, Clone, Args)]
pub(crate) struct CreateArgs {
    /// Name of the machine, its context and its host
    #[arg(value_name = "MACHINE")]
    name: String,
    #[command(flatten)]
    driver: DriverFlags,
    #[command(flatten)]
    swarm: SwarmFlags,
    #[command(flatten)]
    engine: EngineOptions,
    #[command(flatten)]
    binary: Binary,
    /// Do not name the host after the machine
    #[arg(long)]
    keep_hostname: bool,
    /// Make the machine's context the current one, as 'context use' does
    #[arg(long = "use")]
    is_used: bool,
    #[command(flatten)]
    patience: Patience,
    #[command(flatten)]
    obsolete: Obsolete,
}

/// The flags of docker-machine that have no meaning here. They are refused with their replacement.
#[derive(Debug, Clone, Args)]
struct Obsolete {
    #[arg(long, hide = true)]
    engine_install_url: Option<String>,
    #[arg(long, hide = true)]
    generic_engine_port: Option<String>,
    #[arg(long, hide = true)]
    tls_san: Vec<String>,
    #[arg(long, hide = true, alias = "swarm-master")]
    swarm: bool,
    #[arg(long, hide = true)]
    swarm_discovery: Option<String>,
    /// Accepted so that the driver is refused, rather than its flag.
    #[arg(long, hide = true, aliases = ["virtualbox-cpu-count", "virtualbox-disk-size", "virtualbox-boot2docker-url", "virtualbox-hostonly-cidr"])]
    virtualbox_memory: Vec<String>,
}

impl Obsolete {
    fn check(&self) -> Result<()> {
        Err(Error::usage(if self.engine_install_url.is_some() {
            "--engine-install-url is not supported: this binary is installed, or the one of --archive or --binary"
        } else if self.generic_engine_port.is_some() || !self.tls_san.is_empty() {
            "--generic-engine-port and --tls-san are not supported: the daemon is reached over SSH. For TLS, see 'starling user create --help'"
        } else if self.swarm || self.swarm_discovery.is_some() {
            "--swarm, --swarm-master and --swarm-discovery are for classic Swarm: use --swarm-init or --swarm-join"
        } else if !self.virtualbox_memory.is_empty() {
            "the --virtualbox flags are not supported: use --driver qemu and its --qemu flags"
        } else {
            return Ok(());
        }))
    }
}

pub(crate) async fn run(
    session: &mut Session,
    store: &Store,
    contexts: &dyn Contexts,
    args: &CreateArgs,
    tls: &TlsFlags,
) -> Result<()> {
    let name = &args.name;
    let (driver, files) = args.driver.driver(tls, &store.root.join(name))?;
    args.obsolete.check()?;
    let mut machine = store.draft(name, driver)?;
    machine.engine = args.engine.clone();
    if machine.driver.login().is_none()
        && (args.swarm.is_given() || args.engine != EngineOptions::default())
    {
        return Err(Error::usage(
            "the driver none changes nothing on the host: remove the --swarm and --engine flags",
        ));
    }
    // Docker reserves the context of this name, which is also docker-machine's default machine.
    let has_context = name != DEFAULT_CONTEXT;
    if has_context {
        contexts.check(name)?;
    } else if args.is_used {
        return Err(Error::usage(
            "a machine named default has no context: choose another name, or remove --use",
        ));
    }
    // A virtual machine refuses connections while it boots, and has no limit.
    let _shared = (machine.driver.vm().is_none()).then(client::SharedSsh::begin_unattended);
    let _lock = store.lock(name)?;
    let earlier = store.find(name)?;
    let progress = &mut Progress::new(&mut session.console, name, args.patience);
    progress.console.line("Running pre-create checks...")?;
    let (mut facts, sponsor) =
        match check(store, args, &mut machine, earlier.as_ref(), &files).await {
            Ok(checked) => checked,
            Err(err) => {
                if earlier.is_none() {
                    store.remove(name)?;
                }
                return Err(Error::WouldFail(format!(
                    "Error with pre-create check: {err}"
                )));
            }
        };
    progress.console.line("Creating machine...")?;
    let created = async {
        for (file, text) in &files {
            machine.write(file, text)?;
        }
        if let Some(vm) = machine.driver.vm() {
            qemu::power_on(progress, store, &machine, vm)?;
            qemu::await_login(progress, &machine, vm).await?;
            let probed = Facts(vm.login.run(PROBE).await?);
            facts = Some(accept(&args.binary, &mut machine, probed)?);
        }
        if let Some(facts) = &facts {
            provision(
                progress,
                store,
                args,
                &mut machine,
                facts,
                sponsor.as_ref(),
                earlier.is_none(),
            )
            .await?;
        }
        if has_context {
            progress.step(&format!("Saving the context {name}..."))?;
            contexts.save(name, &machine.host()?)?;
        }
        machine.is_complete = true;
        machine.save()
    };
    created.await.map_err(|err: Error| {
        failed(format!(
            "Error creating machine: {err}\nRepeat the command to continue."
        ))
    })?;
    if facts.is_some() {
        progress.console.line("Starling is up and running!")?;
    }
    if args.is_used {
        return choose(progress.console, contexts, name);
    }
    let env = program::rename(&format!("starling machine env {name}"));
    progress.console.line(format!(
        "To see how to connect your client to this machine, run: {env}"
    ))
}

/// Checks everything that can be checked without changing the host. Returns the facts of an existing host that gets an
/// installation, and the manager to join.
async fn check(
    store: &Store,
    args: &CreateArgs,
    machine: &mut Machine,
    earlier: Option<&Machine>,
    files: &Files,
) -> Result<(Option<Facts>, Option<Sponsor>)> {
    let is_virtual = machine.driver.vm().is_some();
    if let Some(earlier) = earlier {
        let is_same = match earlier.driver.vm() {
            Some(_) => is_virtual,
            None => earlier.driver.is_same_host(&machine.driver),
        };
        if !is_same {
            let (name, url) = (&earlier.name, earlier.driver.url());
            return Err(failed(format!(
                "machine {name:?} already exists, at {url}: choose another name, or remove it"
            )));
        }
        machine.swarm.clone_from(&earlier.swarm);
        machine.node.clone_from(&earlier.node);
    }
    if is_virtual {
        args.binary.check_file(std::env::consts::ARCH)?;
        let sponsor = args.swarm.sponsor(store, is_virtual).await?;
        qemu::reserve(store, machine, earlier, &args.driver.qemu)?;
        return Ok((None, sponsor));
    }
    let Some(mut login) = machine.driver.login().cloned() else {
        return Ok((None, None));
    };
    let others = store.others(&machine.name)?;
    if let Some(twin) = others
        .iter()
        .find(|other| other.driver.is_same_host(&machine.driver))
    {
        return Err(failed(format!(
            "this host is machine {:?} already",
            twin.name
        )));
    }
    let sponsor = args.swarm.sponsor(store, is_virtual).await?;
    // A wrong key must not replace the one that works.
    const TRIAL: &str = "trial-key";
    if let Some((_, key)) = files.first() {
        ssh_config::check(store)?;
        machine.write(TRIAL, key)?;
        login.key = Some(machine.directory.join(TRIAL));
    }
    let probed = login.run_first(PROBE).await;
    // The file is private, and goes with the machine's directory at the latest.
    let _ = std::fs::remove_file(machine.directory.join(TRIAL));
    Ok((
        Some(accept(&args.binary, machine, Facts(probed?))?),
        sponsor,
    ))
}

/// Fails unless Starling can be installed on the host, and adapts the machine's URL to it.
pub(crate) fn accept(binary: &Binary, machine: &mut Machine, facts: Facts) -> Result<Facts> {
    binary.check(&facts)?;
    if let Driver::Generic(login) | Driver::Qemu(qemu::Vm { login, .. }) = &mut machine.driver {
        login.names_socket = facts.has("dockerd");
    }
    Ok(facts)
}

async fn provision(
    progress: &mut Progress<'_>,
    store: &Store,
    args: &CreateArgs,
    machine: &mut Machine,
    facts: &Facts,
    sponsor: Option<&Sponsor>,
    is_new: bool,
) -> Result<()> {
    // An existing machine keeps its options until the daemon has accepted the new ones.
    if is_new {
        machine.save()?;
    }
    let (binary, keeps_name) = (&args.binary, args.keep_hostname);
    let daemon = start(progress, store, machine, facts, binary, keeps_name).await?;
    let address = match machine.driver.vm() {
        Some(vm) => vm.private_address().to_string(),
        None => facts.get("address").to_owned(),
    };
    args.swarm
        .enter(progress, machine, &daemon, sponsor, &address)
        .await?;
    machine.save()?;
    machine.node = await_health(progress, store, machine)
        .await?
        .info
        .swarm
        .node_id;
    Ok(())
}

/// Installs Starling with the machine's options, and returns its daemon.
pub(crate) async fn start(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &Machine,
    facts: &Facts,
    binary: &Binary,
    keeps_hostname: bool,
) -> Result<Daemon> {
    ssh_config::register(progress, store, machine)?;
    if facts.has("version") {
        await_other_managers(progress, machine).await?;
    }
    // A host that has Starling may be known by its name, for example in constraints.
    let renames = !keeps_hostname && !facts.has("version");
    let hostname = if renames { &machine.name } else { "" };
    install(progress, machine, facts, binary, hostname).await?;
    machine.save()?;
    let settled = async || {
        let daemon = Daemon::connect(machine).await?;
        daemon.check_state(&machine.name).map(|()| daemon)
    };
    progress.until("the daemon responds", settled).await
}

/// Makes the context the current one.
pub(crate) fn choose(console: &mut Console, contexts: &dyn Contexts, name: &str) -> Result<()> {
    if !contexts.choose(name)? {
        console.line_err("Warning: a variable such as DOCKER_HOST or STARLING_HOST overrides this context: unset it, or use --context");
    }
    console.line(format!("Current context is now {name:?}"))
}
