//! Starling's command line: its parser, help, completion and manual pages, and the dispatch to the crates that have the
//! commands.
//!
//! The binary calls [`run`] for everything except `daemon` and `supervisor`.
#![forbid(unsafe_code)]

mod any_manager;
pub mod completion;
mod flag_names;
pub mod manual;
#[cfg(test)]
mod quoted_commands;
mod shortcut;
mod swarm;
mod usage;

use clap::{ArgAction, ArgMatches, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
use client::{Client, Environment, Error, Host, Result};
use commands::parse::{self, read_as_docker};
use commands::{
    address, backup, build, container, context, image, login, network, node, notify, provider,
    route, secret_or_config, service, system, user, volume,
};
use console::session::Session;
use console::{Console, FAILURE, program};
use dashboard::command as ui;
use deploy::{compose, stack};
use std::ffi::OsString;
use std::path::PathBuf;

pub use usage::usage_error;

/// The exit code of a dry run that predicts a failure.
const WOULD_FAIL: i32 = 3;
/// The exit code for an unknown flag or an invalid flag value, as in Docker's client.
const BAD_FLAG: i32 = 125;

const HELP: &str = "\
{about}

{usage-heading} {usage}

Every day:
  stack       Deploy a Compose file to the swarm, and roll it back
  service     List, update and scale services; read their logs; run a command
  node        List, drain and reboot the swarm's hosts
  swarm       Find problems (doctor, what-if); create, join and restore a swarm
  volume      List volumes; back them up, restore them and move them
  secret      Manage swarm secrets
  route       List HTTP routes, and manage their certificates
  ui          Serve the dashboard to a browser on this computer

Setting up a swarm:
  machine     Install Starling on hosts over SSH, and manage them
  context     Choose the daemon that this client talks to
  backup      Back up the swarm's state and its volumes
  notify      Send notifications about problems
  user        Manage users and their roles
  address     Manage floating addresses
  provider    Manage the APIs of hosting providers
  config      Manage swarm configs
  migrate     Copy a Compose project or a Docker swarm into this swarm

Containers:
  run         Create and run a new container from an image
  ps          List containers
  exec        Execute a command in a running container
  logs        Fetch the logs of a container
  compose     Run the services of a Compose file on this host
  container   Manage containers (also: create, start, stop, restart, kill,
              pause, unpause, wait, rm, rename, update, attach, top, stats,
              diff, cp, export, commit, port)

This host:
  build       Build an image from a Dockerfile
  builder     Manage the build cache (du, prune)
  image       Manage images (also: images, rmi, pull, push, search, load, save,
              import, tag, history)
  manifest    Manage image manifests and manifest lists
  network     Manage networks
  system      Show disk usage (df) and remove unused data (prune)
  events      Get real time events from the daemon
  audit       Show who changed what, and who entered a container
  info        Display system-wide information
  inspect     Return low-level information on any object
  version     Show version information
  login       Log in to a registry (also: logout)
  daemon      Run the daemon
  completion  Generate the completion script for bash, zsh or fish

Options:
{options}

Run 'starling COMMAND --help' for more information on a command.
";

/// A container engine and clustered service scheduler.
#[derive(Debug, Clone, Parser)]
#[command(name = "starling", version, disable_version_flag = true, help_template = HELP, override_usage = "starling [OPTIONS] COMMAND")]
pub struct Cli<C: Subcommand = TopCommand> {
    /// Daemon to connect to: unix://PATH, tcp://HOST:PORT or ssh://USER@HOST (default: STARLING_HOST, DOCKER_HOST, the
    /// context, unix:///run/starling.sock)
    #[arg(short = 'H', long, value_name = "SOCKET")]
    pub host: Option<String>,
    /// Location of client config files and registry credentials (default: DOCKER_CONFIG, then ~/.docker)
    #[arg(long, value_name = "DIR")]
    pub config: Option<PathBuf>,
    /// Print the version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    version: Option<bool>,
    #[command(flatten)]
    docker: context::Flags,
    /// The command to run
    #[command(subcommand)]
    pub command: C,
}

/// All commands.
#[derive(Debug, Clone, Subcommand)]
pub enum TopCommand {
    /// Manage the swarm
    Swarm {
        /// The subcommand
        #[command(subcommand)]
        command: swarm::Verb,
    },
    /// Manage swarm nodes
    Node {
        /// The subcommand
        #[command(subcommand)]
        command: node::NodeCommand,
    },
    /// Manage swarm services
    Service {
        /// The subcommand
        #[command(subcommand)]
        command: service::ServiceCommand,
    },
    /// Manage swarm stacks
    Stack {
        /// The subcommand
        #[command(subcommand)]
        command: stack::StackCommand,
    },
    /// List HTTP routes, and manage their certificates
    #[command(after_help = route::HELP)]
    Route {
        /// The subcommand
        #[command(subcommand)]
        command: route::RouteCommand,
    },
    /// Manage floating addresses
    #[command(after_help = address::HELP)]
    Address {
        /// The subcommand
        #[command(subcommand)]
        command: address::AddressCommand,
    },
    /// Back up the swarm's state and its volumes
    #[command(after_help = backup::HELP)]
    Backup {
        /// The subcommand
        #[command(subcommand)]
        command: backup::BackupCommand,
    },
    /// Manage the APIs of hosting providers
    #[command(after_help = provider::HELP)]
    Provider {
        /// The subcommand
        #[command(subcommand)]
        command: provider::ProviderCommand,
    },
    /// Send notifications about problems
    #[command(after_help = notify::HELP)]
    Notify {
        /// The subcommand
        #[command(subcommand)]
        command: notify::NotifyCommand,
    },
    /// Manage swarm secrets
    Secret {
        /// The subcommand
        #[command(subcommand)]
        command: secret_or_config::SecretCommand,
    },
    /// Manage swarm configs
    Config {
        /// The subcommand
        #[command(subcommand)]
        command: secret_or_config::ConfigCommand,
    },
    /// Manage users and their roles
    User {
        /// The subcommand
        #[command(subcommand)]
        command: user::UserCommand,
    },
    /// Serve the dashboard to a browser on this computer
    Ui(ui::UiArgs),
    /// Install Starling on hosts over SSH, and manage them
    Machine(Box<machine::MachineArgs>),
    /// Copy a Compose project or a Docker swarm into this swarm
    Migrate(migrate::MigrateArgs),
    /// Manage images
    Image {
        /// The subcommand
        #[command(subcommand)]
        command: image::ImageCommand,
    },
    /// Manage containers
    Container {
        /// The subcommand
        #[command(subcommand)]
        command: container::ContainerCommand,
    },
    /// Manage networks
    Network {
        /// The subcommand
        #[command(subcommand)]
        command: network::NetworkCommand,
    },
    /// Manage volumes
    Volume {
        /// The subcommand
        #[command(subcommand)]
        command: volume::VolumeCommand,
    },
    /// Manage contexts
    Context {
        /// The subcommand
        #[command(subcommand)]
        command: context::ContextCommand,
    },
    /// Manage the daemon
    System {
        /// The subcommand
        #[command(subcommand)]
        command: system::SystemCommand,
    },
    /// `build`
    #[command(flatten)]
    Build(build::Verb),
    /// Manage builds and the build cache
    Builder(build::BuilderArgs),
    // This is not an alias, so that help and errors have the name that was typed.
    /// Manage builds and the build cache
    #[command(hide = true)]
    Buildx(build::BuilderArgs),
    /// Run the services of a Compose file on this host
    Compose(Box<compose::ComposeArgs>),
    /// List images
    Images(image::ListArgs),
    /// Remove one or more images
    Rmi(image::RmArgs),
    /// Download an image from a registry
    Pull(image::PullArgs),
    /// Upload an image to a registry
    Push(image::PushArgs),
    /// Search a registry for images
    Search(image::SearchArgs),
    /// Manage image manifests and manifest lists
    Manifest {
        /// The subcommand
        #[command(subcommand)]
        command: image::ManifestCommand,
    },
    /// Load images from a tar archive or STDIN
    Load(image::LoadArgs),
    /// Save one or more images to a tar archive (streamed to STDOUT by default)
    Save(image::SaveArgs),
    /// Import the contents from a tarball to create a filesystem image
    Import(image::ImportArgs),
    /// Create a tag TARGET that refers to the image SOURCE
    Tag(image::TagArgs),
    /// Show the history of an image
    History(image::HistoryArgs),
    /// The container commands
    #[command(flatten)]
    Verb(container::Verb),
    /// List containers
    Ps(container::ListArgs),
    /// Get real time events from the daemon
    Events(system::EventsArgs),
    /// Show who changed what, and who entered a container
    Audit(system::AuditArgs),
    /// Display system-wide information
    Info(system::InfoArgs),
    /// Return low-level information on any object
    Inspect(system::InspectArgs),
    /// Show the versions of the client and the daemon
    Version(system::VersionArgs),
    /// Log in to a registry
    Login(login::LoginArgs),
    /// Log out from a registry
    Logout(login::LogoutArgs),
    /// Generate the completion script for a shell
    Completion(completion::CompletionArgs),
}

/// The command that the binary handles before calling [`run`]. It is declared here for help and suggestions.
const DAEMON: &str = "daemon";

/// Returns the definition of the whole command line.
pub fn command() -> Command {
    let daemon = Command::new(DAEMON).about("Run the daemon").arg(
        clap::Arg::new("arguments")
            .num_args(0..)
            .trailing_var_arg(true)
            .allow_hyphen_values(true),
    );
    command_with(daemon.disable_help_flag(program::is_client_only()))
}

/// Like [`command`], but with the daemon's flags, which only the binary knows.
pub fn command_with(daemon: Command) -> Command {
    let command = <Cli>::command()
        .subcommand(daemon.name(DAEMON))
        .subcommand(manual::command())
        .mut_subcommand("service", |service| {
            service.mut_subcommand("update", without_defaults)
        });
    read_as_docker(command)
}

/// Removes the defaults from the help of an update, where an omitted flag leaves its value unchanged.
fn without_defaults(update: Command) -> Command {
    update.mut_args(|arg| {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        match help.split_once(" (default ") {
            Some((before, rest)) => {
                let after = rest.split_once(')').map_or("", |(_, after)| after);
                arg.help(format!("{before}{after}"))
            }
            None => arg,
        }
    })
}

/// Runs a command line that starts with the binary's name, and returns the exit code. `daemon` describes the command
/// that the binary handles itself, for help, completion and manual pages.
pub fn run(args: Vec<OsString>, daemon: fn() -> Command) -> i32 {
    let called = program::called_as(args.first().map(OsString::as_os_str));
    if let Some(code) = completion::answer(&args, || command_with(daemon())) {
        return code;
    }
    // The name that the binary was invoked as is substituted into the help later.
    let verb = match called {
        program::COMPOSE => Some("compose"),
        program::MACHINE => Some("machine"),
        _ => None,
    };
    let first = std::iter::once(program::STARLING).chain(verb);
    let args = first.map(OsString::from).chain(args.into_iter().skip(1));
    match read(&args.collect::<Vec<_>>()) {
        Ok(matches) => match matches.subcommand() {
            Some((manual::NAME, args)) => manual::write(args, command_with(daemon())),
            _ => dispatch(&matches),
        },
        Err(err) => usage_error(&err),
    }
}

/// Parses a command line that starts with the binary's name.
pub fn read(args: &[OsString]) -> std::result::Result<ArgMatches, clap::Error> {
    if let Some(parsed) = shortcut::read(args) {
        return parsed;
    }
    let words = || args.iter().skip(1).filter_map(|word| word.to_str());
    command().try_get_matches_from(args).or_else(|err| {
        if !words().any(|word| word.starts_with('-') && word.contains('=')) {
            return Err(err);
        }
        switches_with_values(command())
            .try_get_matches_from(args)
            .map_err(|_| err)
    })
}

/// Lets every boolean flag take a value, as in Docker's `--rm=false`. The help is clearer without this.
fn switches_with_values(command: Command) -> Command {
    command
        .mut_args(|arg| match arg.get_action() {
            ArgAction::SetTrue => arg
                .num_args(0..=1)
                .require_equals(true)
                .value_parser(parse::flag),
            _ => arg,
        })
        .mut_subcommands(switches_with_values)
}

/// Runs a command line that was parsed with [`command`].
pub fn dispatch(matches: &ArgMatches) -> i32 {
    run_in(matches, &Environment::from_process(), Console::standard())
}

/// Like [`dispatch`], but with the given environment and console.
pub fn run_in(matches: &ArgMatches, environment: &Environment, mut console: Console) -> i32 {
    if matches.subcommand_name() == Some(DAEMON) {
        console.line_err(match program::is_client_only() {
            true => "this binary has only the client: install the full package on a Linux host, or let 'starling machine create' do that over SSH",
            false => "the daemon's flags must follow its name: write 'starling daemon -H unix:///run/starling.sock', for example",
        });
        return FAILURE;
    }
    let cli = match Cli::from_arg_matches(matches) {
        Ok(cli) => cli,
        Err(err) => return usage_error(&err),
    };
    if let TopCommand::Completion(args) = &cli.command {
        // This needs neither a daemon nor a valid daemon address.
        let done = completion::write(&mut console, args);
        return finish(&mut console, done);
    }
    let config = cli.config.clone().or_else(|| environment.config.clone());
    let choice = context::Choice {
        flags: &cli.docker,
        host: cli.host.as_deref(),
        environment,
        config: config.as_deref(),
    };
    let host = match choice.host() {
        Ok(host) => host,
        // These commands do not contact the selected daemon, and are needed to repair a broken context.
        Err(_)
            if matches!(
                cli.command,
                TopCommand::Context { .. }
                    | TopCommand::Machine(_)
                    | TopCommand::Swarm {
                        command: swarm::Verb::Create(_)
                    }
            ) =>
        {
            Host::local()
        }
        Err(err) => {
            console.line_err(err.to_string());
            return FAILURE;
        }
    };
    let mut session = Session {
        client: Client::new(host, environment.api_version.clone()),
        console,
        config: config.clone(),
    };
    let typed = flag_names::typed(matches);
    session
        .client
        .reword_errors(move |field, message| flag_names::name_flags(&typed, field, message));
    let console = &session.console;
    session
        .client
        .notify_when_slow(console.notifier(), console.stderr_is_terminal);
    if any_manager::serves(&cli.command) {
        session.client.use_any_manager(console.notifier());
    }
    if is_for_upgrades(&cli.command) {
        session.client.accept_any_release();
    }
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(err) => {
            session.console.line_err(format!("cannot start: {err}"));
            return FAILURE;
        }
    };
    let done = runtime.block_on(execute(&mut session, &choice, &cli.command));
    // An abandoned read from stdin must not block the exit.
    runtime.shutdown_background();
    if let Some(managers) = session.client.changed_managers() {
        // The contexts may be read-only, as in CI. The next command then learns the same again.
        let _ = choice.remember(session.client.host(), &managers);
    }
    finish(&mut session.console, done)
}

fn finish(console: &mut Console, done: Result<()>) -> i32 {
    match done {
        Ok(()) | Err(Error::Detached) => 0,
        Err(Error::Silent) => FAILURE,
        Err(Error::Exit(code)) => code,
        Err(err) if err.is_broken_pipe() => FAILURE,
        Err(err) => {
            console.line_err(err.to_string());
            match err {
                Error::WouldFail(_) => WOULD_FAIL,
                Error::BadFlag(_) => BAD_FLAG,
                _ => FAILURE,
            }
        }
    }
}

/// Whether the command may reach a daemon that is too old for this client, because its upgrade needs it.
fn is_for_upgrades(command: &TopCommand) -> bool {
    use commands::swarm::SwarmCommand::{Doctor, EndHold, Unlock};
    match command {
        TopCommand::Swarm {
            command: swarm::Verb::Other(command),
        } => matches!(**command, Unlock | EndHold | Doctor(_)),
        _ => matches!(command, TopCommand::Version(_) | TopCommand::Info(_)),
    }
}

async fn execute(
    session: &mut Session,
    choice: &context::Choice<'_>,
    command: &TopCommand,
) -> Result<()> {
    use image::ImageCommand;
    match command {
        TopCommand::Swarm { command } => swarm::run(session, choice, command).await,
        TopCommand::Context { command } => context::run(session, choice, command).await,
        TopCommand::Node { command } => node::run(session, command).await,
        TopCommand::Service { command } => service::run(session, command).await,
        TopCommand::Stack { command } => stack::run(session, command).await,
        TopCommand::Secret { command } => secret_or_config::secret(session, command).await,
        TopCommand::Config { command } => secret_or_config::config(session, command).await,
        TopCommand::Route { command } => route::run(session, command).await,
        TopCommand::Address { command } => address::run(session, command).await,
        TopCommand::Backup { command } => backup::run(session, command).await,
        TopCommand::Notify { command } => notify::run(session, command).await,
        TopCommand::Provider { command } => provider::run(session, command).await,
        TopCommand::User { command } => user::run(session, command).await,
        TopCommand::Ui(args) => ui::run(session, args).await,
        TopCommand::Machine(args) => machine::run(session, choice, args).await,
        TopCommand::Migrate(args) => {
            migrate::run(session, args, &|from| choice.other_host(from)).await
        }
        TopCommand::Volume { command } => volume::run(session, command).await,
        TopCommand::Image { command } => image::run(session, command).await,
        TopCommand::Container { command } => container::run(session, command).await,
        TopCommand::Network { command } => network::run(session, command).await,
        TopCommand::System { command } => system::run(session, command).await,
        TopCommand::Build(verb) => build::run(session, verb).await,
        TopCommand::Builder(args) | TopCommand::Buildx(args) => build::builder(session, args).await,
        TopCommand::Compose(args) => compose::run(session, args).await,
        TopCommand::Info(args) => system::info(session, args).await,
        TopCommand::Events(args) => system::events(session, args).await,
        TopCommand::Audit(args) => system::audit(session, args).await,
        TopCommand::Verb(verb) => container::run_verb(session, verb).await,
        TopCommand::Images(args) => image::run(session, &ImageCommand::Ls(args.clone())).await,
        TopCommand::Rmi(args) => image::run(session, &ImageCommand::Rm(args.clone())).await,
        TopCommand::Pull(args) => image::run(session, &ImageCommand::Pull(args.clone())).await,
        TopCommand::Push(args) => image::run(session, &ImageCommand::Push(args.clone())).await,
        TopCommand::Search(args) => image::search(session, args).await,
        TopCommand::Manifest { command } => image::manifest(session, command).await,
        TopCommand::Load(args) => image::run(session, &ImageCommand::Load(args.clone())).await,
        TopCommand::Save(args) => image::run(session, &ImageCommand::Save(args.clone())).await,
        TopCommand::Import(args) => image::run(session, &ImageCommand::Import(args.clone())).await,
        TopCommand::Tag(args) => image::run(session, &ImageCommand::Tag(args.clone())).await,
        TopCommand::History(args) => {
            image::run(session, &ImageCommand::History(args.clone())).await
        }
        TopCommand::Ps(args) => container::list(session, args).await,
        TopCommand::Inspect(args) => system::inspect(session, args).await,
        TopCommand::Version(args) => system::version(session, args).await,
        TopCommand::Login(args) => login::login(session, args).await,
        TopCommand::Logout(args) => login::logout(session, args).await,
        TopCommand::Completion(args) => completion::write(&mut session.console, args),
    }
}
