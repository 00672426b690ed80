//! Starling's command line: Docker's commands, flags and tables. It talks to the daemon only, and only over its HTTP API.
//!
//! The binary calls [`run`] for everything but its own `daemon` and `supervisor`.
#![forbid(unsafe_code)]

pub mod board;
pub mod build;
mod claims;
pub mod client;
pub mod completion;
pub mod compose;
mod confirm;
pub mod console;
pub mod container;
pub mod context;
mod docker;
pub mod error;
pub mod image;
pub mod inspect;
pub mod listing;
pub mod manual;
pub mod network;
pub mod node;
pub mod parse;
pub mod plan;
pub mod pretty;
pub mod program;
mod project;
pub mod reference;
pub mod registry;
pub mod resolver;
pub mod secret_or_config;
pub mod service;
pub mod session;
pub mod stack;
pub mod swarm;
pub mod system;
pub mod table;
pub mod tasks;
pub mod template;
pub mod text;
pub mod times;
mod usage;
pub mod volume;
pub mod wait;

use clap::{ArgAction, ArgMatches, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
use client::{Client, Environment, Host};
use console::Console;
use error::{Error, Result};
use session::Session;
use std::ffi::OsString;
use std::path::PathBuf;

pub use notation::units;
pub use usage::usage_error;

/// The exit code of a command that failed, as Docker's.
const FAILURE: i32 = 1;
/// The exit code of a dry run of what would fail.
const WOULD_FAIL: i32 = 3;
/// The exit code for a flag that is not known, or whose value cannot be read, as Docker's client has it.
const BAD_FLAG: i32 = 125;

const HELP: &str = "\
{about}

{usage-heading} {usage}

Cluster:
  swarm       Begin, join, change and leave a cluster
  node        The hosts of the cluster
  service     Services and their tasks
  stack       The services of a Compose file
  secret      Files that only containers see
  config      Files for containers

Containers:
  run         Make a container of an image and run it
  ps          List containers
  exec        Run a command in a running container
  logs        Show what a container wrote
  compose     The services of a Compose file, on this host
  container   All verbs (also: create, start, stop, restart, kill, pause,
              unpause, wait, rm, rename, update, attach, top, stats, diff, cp,
              export, commit, port)

This host:
  build       Build an image from a Dockerfile
  builder     The build cache (du, prune)
  image       Images (also: images, rmi, pull, push, search, load, save, import, tag, history)
  manifest    Images for several platforms in a registry
  network     Networks
  volume      Volumes
  system      Use of the disk (df), and cleaning up (prune)
  events      Show what happens
  info        Show what this host is and has
  inspect     Show all details of anything
  version     Show versions
  login       Log in to a registry (also: logout)
  context     Names for the daemons of other hosts
  daemon      Run the daemon
  completion  Scripts that complete commands in bash, zsh and fish

Options:
{options}

Run 'starling COMMAND --help' for more on a command.
";

/// A container engine and clustered service scheduler.
#[derive(Debug, Clone, Parser)]
#[command(name = "starling", version, disable_version_flag = true, help_template = HELP, override_usage = "starling [OPTIONS] COMMAND")]
pub struct Cli<C: Subcommand = TopCommand> {
    /// The daemon, as unix://PATH, tcp://HOST:PORT or ssh://USER@HOST (default: STARLING_HOST, DOCKER_HOST, the context, unix:///run/starling.sock)
    #[arg(short = 'H', long, value_name = "SOCKET")]
    pub host: Option<String>,
    /// Directory of the credentials for registries (default: DOCKER_CONFIG, then ~/.docker)
    #[arg(long, value_name = "DIR")]
    pub config: Option<PathBuf>,
    /// Print the version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    version: Option<bool>,
    #[command(flatten)]
    docker: docker::Flags,
    /// What to do
    #[command(subcommand)]
    pub command: C,
}

/// All commands.
#[derive(Debug, Clone, Subcommand)]
pub enum TopCommand {
    /// Begin, join, change and leave a cluster
    Swarm {
        /// The verb
        #[command(subcommand)]
        command: swarm::SwarmCommand,
    },
    /// The hosts of the cluster
    Node {
        /// The verb
        #[command(subcommand)]
        command: node::NodeCommand,
    },
    /// Services and their tasks
    Service {
        /// The verb
        #[command(subcommand)]
        command: service::ServiceCommand,
    },
    /// The services of a Compose file
    Stack {
        /// The verb
        #[command(subcommand)]
        command: stack::StackCommand,
    },
    /// Files that only containers see
    Secret {
        /// The verb
        #[command(subcommand)]
        command: secret_or_config::SecretCommand,
    },
    /// Files for containers
    Config {
        /// The verb
        #[command(subcommand)]
        command: secret_or_config::ConfigCommand,
    },
    /// Images
    Image {
        /// The verb
        #[command(subcommand)]
        command: image::ImageCommand,
    },
    /// Containers
    Container {
        /// The verb
        #[command(subcommand)]
        command: container::ContainerCommand,
    },
    /// Networks
    Network {
        /// The verb
        #[command(subcommand)]
        command: network::NetworkCommand,
    },
    /// Volumes
    Volume {
        /// The verb
        #[command(subcommand)]
        command: volume::VolumeCommand,
    },
    /// Names for the daemons of other hosts
    Context {
        /// The verb
        #[command(subcommand)]
        command: context::ContextCommand,
    },
    /// The engine as a whole
    System {
        /// The verb
        #[command(subcommand)]
        command: system::SystemCommand,
    },
    /// `build`
    #[command(flatten)]
    Build(build::Verb),
    /// Builds and their cache
    #[command(alias = "buildx")]
    Builder {
        /// The verb
        #[command(subcommand)]
        command: build::BuilderCommand,
    },
    /// The services of a Compose file, on this host
    Compose(Box<compose::ComposeArgs>),
    /// List images
    Images(image::ListArgs),
    /// Remove images
    Rmi(image::RmArgs),
    /// Get an image from a registry
    Pull(image::PullArgs),
    /// Send an image to a registry
    Push(image::PushArgs),
    /// Look for images in a registry
    Search(image::SearchArgs),
    /// Images for several platforms in a registry
    Manifest {
        /// The verb
        #[command(subcommand)]
        command: image::ManifestCommand,
    },
    /// Load images from a tar archive
    Load(image::LoadArgs),
    /// Save images into a tar archive
    Save(image::SaveArgs),
    /// Make an image of a file system in a tar archive
    Import(image::ImportArgs),
    /// Give an image another name
    Tag(image::TagArgs),
    /// Show how an image was made
    History(image::HistoryArgs),
    /// The verbs of containers
    #[command(flatten)]
    Verb(container::Verb),
    /// List containers
    Ps(container::ListArgs),
    /// Show what happens
    Events(system::EventsArgs),
    /// Show what this host is and has
    Info(system::InfoArgs),
    /// Show all details of anything
    Inspect(system::InspectArgs),
    /// Show the versions of the client and the daemon
    Version(system::VersionArgs),
    /// Log in to a registry
    Login(registry::LoginArgs),
    /// Log out of a registry
    Logout(registry::LogoutArgs),
    /// Write the script that completes commands in a shell
    Completion(completion::CompletionArgs),
}

/// The command that the binary runs itself, before it comes here; known here for help and suggestions.
const DAEMON: &str = "daemon";

/// The whole command line.
pub fn command() -> Command {
    let daemon = Command::new(DAEMON).about("Run the daemon").arg(
        clap::Arg::new("arguments")
            .num_args(0..)
            .trailing_var_arg(true)
            .allow_hyphen_values(true),
    );
    command_with(daemon)
}

/// As [`command`], with the flags of the daemon, which only the binary knows.
fn command_with(daemon: Command) -> Command {
    let command = <Cli>::command()
        .subcommand(daemon.name(DAEMON))
        .subcommand(manual::command())
        .mut_subcommand("service", |service| {
            service.mut_subcommand("update", without_defaults)
        });
    read_as_docker(command)
}

/// What is not named in an update stays as it is, so that its help must not speak of defaults.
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

/// A flag that is given twice counts as it was given last, and what comes behind one is its value, also `-1`.
fn read_as_docker(command: Command) -> Command {
    command
        .args_override_self(true)
        .mut_args(|arg| {
            let takes_next_word = arg.get_action().takes_values()
                && !arg.is_positional()
                && !arg.is_require_equals_set();
            if takes_next_word {
                arg.allow_hyphen_values(true)
            } else {
                arg
            }
        })
        .mut_subcommands(read_as_docker)
}

/// Runs a command line, the program's name first, and says with what code to exit. `daemon` describes the flags of the command
/// that the binary runs itself, for help, completion and manual pages.
pub fn run(args: Vec<OsString>, daemon: Command) -> i32 {
    let called = program::called_as(args.first().map(OsString::as_os_str));
    if let Some(code) = completion::answer(&args, || command_with(daemon.clone())) {
        return code;
    }
    // Help names the program later, as it was called.
    let verb = (called == program::COMPOSE).then_some("compose");
    let first = std::iter::once(program::STARLING).chain(verb);
    let args = first.map(OsString::from).chain(args.into_iter().skip(1));
    match read(&args.collect::<Vec<_>>()) {
        Ok(matches) => match matches.subcommand() {
            Some((manual::NAME, args)) => manual::write(args, command_with(daemon)),
            _ => dispatch(&matches),
        },
        Err(err) => usage_error(&err),
    }
}

/// Reads a command line, the program's name first.
pub fn read(args: &[OsString]) -> std::result::Result<ArgMatches, clap::Error> {
    let words = || args.iter().skip(1).filter_map(|word| word.to_str());
    // To describe all commands to clap takes a good part of a container's start. Help and errors need them all.
    let verb = words().find(|word| TopCommand::has_subcommand(word));
    if verb.is_some_and(container::Verb::has_subcommand)
        && let Ok(matches) =
            read_as_docker(Cli::<container::Verb>::command()).try_get_matches_from(args)
    {
        return Ok(matches);
    }
    if verb.is_some_and(build::Verb::has_subcommand)
        && let Ok(matches) =
            read_as_docker(Cli::<build::Verb>::command()).try_get_matches_from(args)
    {
        return Ok(matches);
    }
    command().try_get_matches_from(args).or_else(|err| {
        if !words().any(|word| word.starts_with('-') && word.contains('=')) {
            return Err(err);
        }
        switches_with_values(command())
            .try_get_matches_from(args)
            .map_err(|_| err)
    })
}

/// Each of Docker's switches may be written `--rm=false`. Help is clearer without that.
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

/// Runs what was read with [`command`].
pub fn dispatch(matches: &ArgMatches) -> i32 {
    run_in(matches, &Environment::from_process(), Console::standard())
}

/// As [`dispatch`], with another environment and another place to write.
pub fn run_in(matches: &ArgMatches, environment: &Environment, mut console: Console) -> i32 {
    if matches.subcommand_name() == Some(DAEMON) {
        console.complain("the daemon's flags come behind its name: write 'starling daemon -H unix:///run/starling.sock', for example");
        return FAILURE;
    }
    let cli = match Cli::from_arg_matches(matches) {
        Ok(cli) => cli,
        Err(err) => return usage_error(&err),
    };
    if let TopCommand::Completion(args) = &cli.command {
        // Needs no daemon, and no sound address of one.
        let done = completion::write(&mut console, args);
        return finish(&mut console, done);
    }
    let config = cli.config.clone().or_else(|| environment.config.clone());
    let choice = docker::Choice {
        flags: &cli.docker,
        host: cli.host.as_deref(),
        environment,
        config: config.as_deref(),
    };
    let host = match choice.host() {
        Ok(host) => host,
        // These ask no daemon, and are how a broken context is mended.
        Err(_) if matches!(cli.command, TopCommand::Context { .. }) => Host::local(),
        Err(err) => {
            console.complain(err.to_string());
            return FAILURE;
        }
    };
    let mut session = Session {
        client: Client::new(host, environment.api_version.clone()),
        console,
        config: config.clone(),
    };
    let console = &session.console;
    session
        .client
        .tell_when_slow(console.teller(), console.words_to_terminal);
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(err) => {
            session.console.complain(format!("cannot start: {err}"));
            return FAILURE;
        }
    };
    let done = runtime.block_on(execute(&mut session, &choice, &cli.command));
    // A read from standard input that nobody waits for any more must not keep us from leaving.
    runtime.shutdown_background();
    finish(&mut session.console, done)
}

fn finish(console: &mut Console, done: Result<()>) -> i32 {
    match done {
        Ok(()) | Err(Error::Detached) => 0,
        Err(Error::Silent) => FAILURE,
        Err(Error::Exit(code)) => code,
        Err(err) if err.is_broken_pipe() => FAILURE,
        Err(err) => {
            console.complain(err.to_string());
            match err {
                Error::WouldFail(_) => WOULD_FAIL,
                Error::BadFlag(_) => BAD_FLAG,
                _ => FAILURE,
            }
        }
    }
}

async fn execute(
    session: &mut Session,
    choice: &docker::Choice<'_>,
    command: &TopCommand,
) -> Result<()> {
    use image::ImageCommand;
    match command {
        TopCommand::Swarm { command } => swarm::run(session, command).await,
        TopCommand::Context { command } => context::run(session, choice, command).await,
        TopCommand::Node { command } => node::run(session, command).await,
        TopCommand::Service { command } => service::run(session, command).await,
        TopCommand::Stack { command } => stack::run(session, command).await,
        TopCommand::Secret { command } => secret_or_config::secret(session, command).await,
        TopCommand::Config { command } => secret_or_config::config(session, command).await,
        TopCommand::Volume { command } => volume::run(session, command).await,
        TopCommand::Image { command } => image::run(session, command).await,
        TopCommand::Container { command } => container::run(session, command).await,
        TopCommand::Network { command } => network::run(session, command).await,
        TopCommand::System { command } => system::run(session, command).await,
        TopCommand::Build(verb) => build::run(session, verb).await,
        TopCommand::Builder { command } => build::builder(session, command).await,
        TopCommand::Compose(args) => Box::pin(compose::run(session, args)).await,
        TopCommand::Info(args) => system::info(session, args).await,
        TopCommand::Events(args) => system::events(session, args).await,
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
        TopCommand::Login(args) => registry::login(session, args).await,
        TopCommand::Logout(args) => registry::logout(session, args).await,
        TopCommand::Completion(args) => completion::write(&mut session.console, args),
    }
}
