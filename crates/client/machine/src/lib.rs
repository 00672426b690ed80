//! `machine`: installs Starling on hosts over SSH and manages them, with the verbs and outputs of docker-machine.
//!
//! A driver knows how to reach a host and switch its power. Everything else works through SSH and the HTTP API. Each
//! step first reads what the host has, so an interrupted command can be repeated.
#![forbid(unsafe_code)]

mod contexts;
mod create;
mod daemon;
mod download;
mod driver;
mod env;
mod images;
mod inspect;
mod install;
mod list;
mod membership;
mod power;
mod progress;
mod qemu;
mod remove;
mod scp;
mod ssh;
mod ssh_config;
mod store;
mod survey;
pub mod swarm;
mod upgrade;

use clap::{Args, Subcommand};
use client::{BoxedFuture, Error};
use console::machines::Contexts;
use console::session::Session;
use std::path::PathBuf;
use store::Store;

/// The machine that a command without a name means, as in docker-machine.
const DEFAULT_NAME: &str = "default";

/// Flags and subcommand of `machine`.
#[derive(Debug, Clone, Args)]
#[command(version, disable_version_flag = true)]
pub struct MachineArgs {
    /// Directory for the machines' files (default: ~/.docker/machine)
    #[arg(
        short,
        long,
        global = true,
        display_order = 100,
        value_name = "DIR",
        env = "MACHINE_STORAGE_PATH",
        hide_env_values = true
    )]
    storage_path: Option<PathBuf>,
    #[command(flatten)]
    tls: driver::TlsFlags,
    #[arg(short = 'D', long, hide = true)]
    debug: bool,
    /// Print the version
    #[arg(short = 'v', long, action = clap::ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    command: Verb,
}

#[derive(Debug, Clone, Subcommand)]
enum Verb {
    /// Install Starling on a host or a new virtual machine, and make a context
    #[command(after_help = create::HELP)]
    Create(Box<create::CreateArgs>),
    /// List machines
    #[command(visible_alias = "list")]
    Ls(list::ListArgs),
    /// Print the commands that point clients to a machine
    #[command(after_help = "Example:\n  eval \"$(starling machine env m1)\"")]
    Env(env::EnvArgs),
    /// Print the address of one or more machines
    Ip(Names),
    /// Print the URL of a machine's daemon
    Url(Name),
    /// Print the state of a machine
    Status(Name),
    /// Display detailed information on a machine
    Inspect(inspect::InspectArgs),
    /// Power on one or more virtual machines
    Start(power::PowerArgs),
    /// Shut down one or more virtual machines
    Stop(power::StopArgs),
    /// Cut the power of one or more virtual machines
    Kill(Names),
    /// Reboot one or more machines, one at a time
    Restart(power::PowerArgs),
    /// Log in to a machine, or run a command on it
    Ssh(SshArgs),
    /// Copy files to, from or between machines
    #[command(after_help = "Example:\n  starling machine scp -r ./site m1:/srv")]
    Scp(scp::ScpArgs),
    /// Install this version on one or more machines, one at a time, managers first
    #[command(after_help = "Example:\n  starling machine upgrade $(starling machine ls -q)")]
    Upgrade(upgrade::UpgradeArgs),
    /// Drain one or more machines, take them out of their swarm, and forget them
    #[command(visible_alias = "remove")]
    Rm(remove::RmArgs),
    #[command(name = qemu::relay::VERB, hide = true)]
    Relay,
}

#[derive(Debug, Clone, Args)]
struct Name {
    /// Machine name
    #[arg(value_name = "MACHINE", default_value = DEFAULT_NAME)]
    name: String,
}

#[derive(Debug, Clone, Args)]
struct Names {
    /// Machine names
    #[arg(value_name = "MACHINE", default_value = DEFAULT_NAME)]
    names: Vec<String>,
}

#[derive(Debug, Clone, Args)]
struct SshArgs {
    #[command(flatten)]
    machine: Name,
    /// Options of ssh, and the command (default: a login shell)
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

/// Runs the subcommand.
pub fn run<'a>(
    session: &'a mut Session,
    contexts: &'a dyn Contexts,
    args: &'a MachineArgs,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let store = &open_store(session, args.storage_path.clone())?;
        let done = match &args.command {
            Verb::Create(create) => create::run(session, store, contexts, create, &args.tls).await,
            Verb::Ls(args) => list::run(session, store, args).await,
            Verb::Env(args) => env::run(session, store, args),
            Verb::Ip(Names { names }) => {
                let address =
                    async |_: &mut Session, name: &str| Ok(store.read(name)?.driver.address());
                session.each(names, address).await
            }
            Verb::Url(Name { name }) => session.console.line(store.read(name)?.driver.url()),
            Verb::Status(Name { name }) => {
                let (state, why) = store.read(name)?.state().await;
                if state == driver::State::Error {
                    session.console.line_err(why);
                }
                session.console.line(state.to_string())
            }
            Verb::Inspect(args) => inspect::run(session, store, args),
            Verb::Start(args) => power::start(session, store, args).await,
            Verb::Stop(args) => power::stop(session, store, args).await,
            Verb::Kill(Names { names }) => power::kill(session, store, names).await,
            Verb::Restart(args) => power::restart(session, store, args).await,
            Verb::Ssh(args) => {
                let machine = store.read(&args.machine.name)?;
                machine.check_running()?;
                Err(ssh::exec(machine.login()?.interactive(&args.command)))
            }
            Verb::Scp(args) => Err(ssh::exec(scp::command(store, args)?)),
            Verb::Upgrade(args) => {
                let _shared = client::SharedSsh::begin_unattended();
                upgrade::run(session, store, args).await
            }
            Verb::Rm(args) => remove::run(session, store, contexts, args).await,
            Verb::Relay => qemu::relay::main().await,
        };
        match args.command {
            Verb::Create(_) | Verb::Upgrade(_) | Verb::Rm(_) => {
                done.and(contexts::link(store, contexts))
            }
            _ => done,
        }
    })
}

fn open_store(session: &Session, storage_path: Option<PathBuf>) -> client::Result<Store> {
    let default = session.config.as_ref().map(|config| config.join("machine"));
    Store::new(storage_path.or(default))
}

/// Creates the error of an operation that did not complete.
fn failed(text: impl Into<String>) -> Error {
    Error::Failed(text.into())
}
