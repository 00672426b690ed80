//! `compose`: the services of a Compose file as containers on one host.

mod attached;
mod build;
mod config;
mod containers;
mod converge;
mod down;
mod events;
mod follow;
mod images;
mod life;
mod lists;
mod observe;
mod one_off;
mod printer;
mod progress;
mod reach;
mod ready;
mod site;
mod up;
mod watch;

use crate::error::{Error, Result};
use crate::project::Source;
use crate::session::Session;
use clap::{Args, Subcommand};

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
    /// Also make the networks and volumes that no service uses
    #[arg(long)]
    all_resources: bool,
    /// When to use colours and move the cursor
    #[arg(long, value_name = "WHEN", default_value = "auto", env = "COMPOSE_ANSI", hide_env = true, value_parser = ["auto", "always", "never"])]
    ansi: String,
    /// How progress is shown
    #[arg(
        long,
        value_name = "KIND",
        default_value = "auto",
        env = "COMPOSE_PROGRESS",
        hide_env = true
    )]
    progress: progress::Style,
    /// So many calls to the daemon at once (default 64)
    #[arg(
        long,
        value_name = "N",
        env = "COMPOSE_PARALLEL_LIMIT",
        hide_env = true
    )]
    parallel: Option<i32>,
    /// For up, create, scale and down: only show what would be done
    #[arg(long, global = true)]
    dry_run: bool,
    /// Has no effect, and says so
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
    /// Make and start what the file describes, and replace what has changed
    Up(up::UpArgs),
    /// Stop and remove containers and networks
    Down(down::DownArgs),
    /// List containers
    Ps(lists::PsArgs),
    /// Show what containers wrote
    Logs(follow::LogsArgs),
    /// Run a command in a service's container
    Exec(reach::ExecArgs),
    /// Run a command in a new container of a service
    Run(one_off::RunArgs),
    /// Build the images of services
    Build(build::BuildArgs),
    /// Get the images of services from their registries
    Pull(images::PullArgs),
    /// Send the images that services build to their registries
    Push(images::PushArgs),
    /// Make containers without starting them
    Create(up::CreateArgs),
    /// Start containers that are there
    Start(life::StartArgs),
    /// Stop containers
    Stop(life::StopArgs),
    /// Stop containers and start them again
    Restart(life::RestartArgs),
    /// Send a signal to containers
    Kill(life::KillArgs),
    /// Freeze containers
    Pause(Services),
    /// Let paused containers go on
    Unpause(Services),
    /// Remove containers that have stopped
    Rm(down::RmArgs),
    /// Set how many containers services have
    Scale(up::ScaleArgs),
    /// Wait until the containers of these services end, and exit with the highest code
    Wait(life::WaitArgs),
    /// Copy, restart or rebuild when files change, as develop.watch says
    Watch(watch::WatchArgs),
    /// Connect this terminal to a service's container
    Attach(reach::AttachArgs),
    /// Copy files into a service's containers or out of one
    Cp(reach::CopyArgs),
    /// Show where a port is published
    Port(reach::PortArgs),
    /// Show the processes of containers
    Top(Services),
    /// Show what containers use
    Stats(reach::StatsArgs),
    /// Show what happens to containers
    Events(events::EventsArgs),
    /// List the images of containers
    Images(lists::ImagesArgs),
    /// List the projects on this host
    Ls(lists::LsArgs),
    /// Show the project as all its files and variables make it
    #[command(alias = "convert")]
    Config(config::Config),
    /// Show the version
    Version(VersionArgs),
    /// Refused
    #[command(hide = true, aliases = ["commit", "export", "publish", "bridge"])]
    Volumes {
        /// Whatever follows
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        _words: Vec<String>,
    },
}

#[derive(Debug, Clone, Default, Args)]
struct Services {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, Args)]
struct Grace {
    /// Seconds until a container that does not stop is killed (default: its stop_grace_period)
    #[arg(short, long, value_name = "SECONDS")]
    timeout: Option<i64>,
}

#[derive(Debug, Clone, Args)]
struct VersionArgs {
    /// Format the output
    #[arg(short, long, default_value = "pretty", value_parser = ["pretty", "json"])]
    format: String,
    /// Only the number
    #[arg(long)]
    short: bool,
}

/// Does one of the commands.
pub async fn run(session: &mut Session, all: &ComposeArgs) -> Result<()> {
    use ComposeCommand as C;
    session.client.be_silent();
    if all.dry_run
        && !matches!(
            all.command,
            C::Up(_) | C::Create(_) | C::Scale(_) | C::Down(_)
        )
    {
        return Err(Error::usage(
            "--dry-run is built only for up, create, scale and down",
        ));
    }
    if all.compatibility {
        session.console.complain("WARNING: --compatibility is ignored: deploy counts without it, and names are joined with '-'");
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
            "compose volumes, commit, export, publish and bridge are not built; for the first three there are 'volume ls', 'commit' and 'export'",
        )),
        C::Version(args) => {
            let version = env!("CARGO_PKG_VERSION");
            session.console.line(match args.format.as_str() {
                _ if args.short => version.to_owned(),
                "json" => format!(r#"{{"version":"v{version}"}}"#),
                _ => format!("Starling Compose version v{version}"),
            })
        }
    }
}
