//! `compose`: the services of a Compose file as containers on one host.

mod attached;
mod build;
mod config;
mod containers;
mod context;
mod converge;
mod down;
mod events;
mod follow;
mod images;
pub mod json;
mod life;
mod lists;
mod observe;
mod one_off;
mod printer;
mod progress;
mod reach;
mod ready;
mod stacks;
mod up;
mod watch;

use crate::project::Source;
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::program::{self, Part};
use console::session::Session;

pub(crate) use build::{Images, Withheld, build_for_stack};

/// Flags of `compose`.
#[derive(Debug, Clone, Args)]
#[command(
    version,
    disable_version_flag = true,
    after_help = "Examples:\n  starling compose up -d --wait\n  starling compose up --plan       # what would change, and why\n  starling compose -p shop down    # needs no file"
)]
pub struct ComposeArgs {
    #[command(flatten)]
    source: Source,
    /// Also create the networks and volumes that no service uses
    #[arg(long)]
    all_resources: bool,
    /// When to print ANSI control characters
    #[arg(long, value_name = "WHEN", default_value = "auto", env = "COMPOSE_ANSI", hide_env = true, value_parser = ["auto", "always", "never"])]
    ansi: String,
    /// Set the type of progress output
    #[arg(
        long,
        value_name = "KIND",
        default_value = "auto",
        env = "COMPOSE_PROGRESS",
        hide_env = true
    )]
    progress: progress::Style,
    /// Maximum number of concurrent calls to the daemon (default 64)
    #[arg(
        long,
        value_name = "N",
        env = "COMPOSE_PARALLEL_LIMIT",
        hide_env = true
    )]
    parallel: Option<i32>,
    /// Only show what would be done (for up, create, scale, down, stop, restart and pull)
    #[arg(long, global = true)]
    dry_run: bool,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    compatibility: bool,
    /// Print the version
    #[arg(short, long, action = clap::ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    command: ComposeCommand,
}

#[derive(Debug, Clone, Subcommand)]
enum ComposeCommand {
    /// Create and start containers, and recreate those that have changed
    Up(up::UpArgs),
    /// Stop and remove containers and networks
    Down(down::DownArgs),
    /// List containers
    Ps(lists::PsArgs),
    /// View output from containers
    Logs(follow::LogsArgs),
    /// Execute a command in a service's running container
    Exec(reach::ExecArgs),
    /// Run a one-off command in a new container of a service
    Run(one_off::RunArgs),
    /// Build service images
    Build(build::BuildArgs),
    /// Pull service images
    Pull(images::PullArgs),
    /// Push the images of services that have a build section
    Push(images::PushArgs),
    /// Create containers without starting them
    Create(up::CreateArgs),
    /// Start existing containers
    Start(life::StartArgs),
    /// Stop containers
    Stop(life::StopArgs),
    /// Restart containers
    Restart(life::RestartArgs),
    /// Send a signal to containers
    Kill(life::KillArgs),
    /// Pause containers
    Pause(Services),
    /// Unpause containers
    Unpause(Services),
    /// Remove stopped containers
    Rm(down::RmArgs),
    /// Set the number of containers for services
    Scale(up::ScaleArgs),
    /// Block until the containers of these services stop, then exit with the highest code
    Wait(life::WaitArgs),
    /// Sync, restart or rebuild services when files change, as configured in develop.watch
    Watch(watch::WatchArgs),
    /// Attach local standard input, output, and error streams to a service's container
    Attach(reach::AttachArgs),
    /// Copy files/folders between a service's containers and the local filesystem
    Cp(reach::CopyArgs),
    /// Print the public port for a port binding
    Port(reach::PortArgs),
    /// Display the running processes of containers
    Top(Services),
    /// Display a live stream of container resource usage statistics
    Stats(reach::StatsArgs),
    /// Receive real time events from containers
    Events(events::EventsArgs),
    /// List the images used by containers
    Images(lists::ImagesArgs),
    /// List the projects on this host
    Ls(lists::LsArgs),
    /// Parse, resolve and print the Compose files
    #[command(alias = "convert")]
    Config(config::Config),
    /// Show the version
    Version(VersionArgs),
    /// Not supported
    #[command(hide = true, aliases = ["commit", "export", "publish", "bridge"])]
    Volumes {
        /// Any arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        _words: Vec<String>,
    },
}

#[derive(Debug, Clone, Default, Args)]
struct Services {
    /// Service names (default: all)
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, Args)]
struct Grace {
    /// Seconds to wait before killing a container (default: its stop_grace_period)
    #[arg(short, long, value_name = "SECONDS")]
    timeout: Option<i64>,
}

#[derive(Debug, Clone, Args)]
struct VersionArgs {
    /// Format the output
    #[arg(short, long, default_value = "pretty", value_parser = ["pretty", "json"])]
    format: String,
    /// Show only the version number
    #[arg(long)]
    short: bool,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, all: &'a ComposeArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let is_json = all.progress == progress::Style::Json && program::is_docker();
        if is_json {
            session.console.diagnostic_format = Some(json::diagnostic);
        }
        match dispatch(session, all).await {
            done if !is_json => done,
            done @ (Ok(()) | Err(Error::Silent | Error::Exit(_) | Error::Detached)) => done,
            Err(err) => {
                let record = json::failure(&err.to_string());
                session.console.line_err(record.to_string());
                Err(Error::Silent)
            }
        }
    })
}

async fn dispatch(session: &mut Session, all: &ComposeArgs) -> Result<()> {
    use ComposeCommand as C;
    session.client.disable_slow_notices();
    if all.dry_run
        && !matches!(
            all.command,
            C::Up(_)
                | C::Create(_)
                | C::Scale(_)
                | C::Down(_)
                | C::Stop(_)
                | C::Restart(_)
                | C::Pull(_)
        )
    {
        return Err(Error::usage(
            "--dry-run is only supported for up, create, scale, down, stop, restart and pull",
        ));
    }
    if all.compatibility {
        session.console.line_err("WARNING: --compatibility is ignored: the deploy section always applies, and names are joined with '-'");
    }
    match &all.command {
        C::Up(args) => up::up(session, all, args).await,
        C::Create(args) => up::up(session, all, &args.into()).await,
        C::Scale(args) => up::up(session, all, &args.into()).await,
        C::Down(args) => down::down(session, all, args).await,
        C::Rm(args) => down::remove(session, all, args).await,
        C::Ps(args) => lists::containers(session, all, args).await,
        C::Images(args) => lists::images(session, all, args).await,
        C::Ls(args) => lists::projects(session, args).await,
        C::Top(services) => lists::processes(session, all, services).await,
        C::Logs(args) => follow::logs(session, all, args).await,
        C::Events(args) => events::show(session, all, args).await,
        C::Run(args) => one_off::run(session, all, args).await,
        C::Exec(args) => reach::exec(session, all, args).await,
        C::Attach(args) => reach::attach(session, all, args).await,
        C::Cp(args) => reach::copy(session, all, args).await,
        C::Port(args) => reach::port(session, all, args).await,
        C::Stats(args) => reach::stats(session, all, args).await,
        C::Build(args) => build::run(session, all, args).await,
        C::Pull(args) => images::pull(session, all, args).await,
        C::Push(args) => images::push(session, all, args).await,
        C::Start(args) => life::start(session, all, args).await,
        C::Stop(args) => life::stop(session, all, args).await,
        C::Restart(args) => life::restart(session, all, args).await,
        C::Kill(args) => life::kill(session, all, args).await,
        C::Pause(services) => life::pause(session, all, services, true).await,
        C::Unpause(services) => life::pause(session, all, services, false).await,
        C::Wait(args) => life::wait(session, all, args).await,
        C::Watch(args) => watch::run(session, all, args).await,
        C::Config(args) => config::run(session, &all.source, args).await,
        C::Volumes { .. } => Err(Error::usage(
            "compose volumes, commit, export, publish and bridge are not supported; instead of the first three, use 'volume ls', 'commit' and 'export'",
        )),
        C::Version(args) => {
            let version = Part::Compose.version();
            session.console.line(match args.format.as_str() {
                _ if args.short => version.to_owned(),
                "json" => format!(r#"{{"version":"v{version}"}}"#),
                _ if program::is_docker() => format!("Docker Compose version v{version}"),
                _ => format!("Starling Compose version v{version}"),
            })
        }
    }
}
