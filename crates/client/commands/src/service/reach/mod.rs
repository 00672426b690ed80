//! Container commands for tasks on any host. A manager forwards the requests.

mod every;
mod files;
mod one_off;
mod port_forward;
mod target;
mod unmounted;

pub use files::has_no_file;
pub(crate) use unmounted::unmounted_data;

use crate::container::attach::{self, AttachFlags};
use crate::container::copy::{CopyEndpoint, CopyFlags, copy_in, copy_out};
use crate::container::exec::{self, ExecFlags};
use crate::container::stats::{self, StatsFlags};
use crate::container::{exit, first_and_rest, top};
use clap::{Args, Subcommand};
use client::{Error, Result};
use console::Console;
use console::session::Session;
use std::num::NonZeroUsize;
use target::Target;

/// The subcommands that operate on a task's container.
#[derive(Debug, Clone, Subcommand)]
pub enum ReachCommand {
    /// Execute a command in one task or all tasks of a service, on any host
    #[command(
        override_usage = "starling service exec [OPTIONS] SERVICE|TASK COMMAND [ARG...]",
        after_help = "Examples:\n  starling service exec -it web.2 sh\n  starling service exec --all web nginx -s reload"
    )]
    Exec(Box<ExecArgs>),
    /// Run a command in a new task with a service's image, settings, secrets and networks
    #[command(
        override_usage = "starling service run [OPTIONS] SERVICE COMMAND [ARG...]",
        after_help = "The service need not run. The task gets no requests, and ends with this command.\n\nExamples:\n  starling service run shop_web ./manage.py migrate\n  starling service run -it --entrypoint sh shop_web"
    )]
    Run(Box<one_off::OneOffArgs>),
    /// Forward a port on 127.0.0.1 to a port of a task, until interrupted
    #[command(
        after_help = "Each connection looks for a task again.\n\nExample:\n  starling service port-forward shop_db 15432:5432"
    )]
    PortForward(port_forward::PortForwardArgs),
    /// Copy files/folders between a task and the local filesystem
    #[command(after_help = "Example:\n  starling service cp web.2:/etc/nginx/nginx.conf .")]
    Cp(CopyArgs),
    /// Display a live stream of resource usage statistics for running tasks
    Stats(StatsArgs),
    /// Display the running processes of tasks
    #[command(override_usage = "starling service top SERVICE|TASK [ps OPTIONS]")]
    Top(TopArgs),
    /// Attach to the input and output of a task; signals are not forwarded
    #[command(mut_arg("sig_proxy", |arg| arg.hide(true)))]
    Attach(AttachArgs),
}

/// Flags of `service exec`.
#[derive(Debug, Clone, Args)]
pub struct ExecArgs {
    /// SERVICE.SLOT, SERVICE.NODE, a task ID, or a service (its first task); then the command
    #[arg(value_name = "SERVICE|TASK", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    /// Run in all running tasks of the service, and exit with the highest code
    #[arg(short, long, conflicts_with_all = ["interactive", "tty"])]
    all: bool,
    /// Maximum number of tasks to run in simultaneously with --all
    #[arg(long, value_name = "NUMBER", default_value = "16", requires = "all")]
    parallelism: NonZeroUsize,
    #[command(flatten)]
    flags: ExecFlags,
}

/// Flags of `service cp`.
#[derive(Debug, Clone, Args)]
pub struct CopyArgs {
    /// TASK:PATH, a local path, or - for a tar archive on STDIN
    #[arg(value_name = "SOURCE", value_hint = clap::ValueHint::AnyPath)]
    source: String,
    /// TASK:PATH, a local path, or - for a tar archive on STDOUT
    #[arg(value_name = "DESTINATION", value_hint = clap::ValueHint::AnyPath)]
    destination: String,
    #[command(flatten)]
    flags: CopyFlags,
}

/// Flags of `service stats`.
#[derive(Debug, Clone, Args)]
pub struct StatsArgs {
    /// Services or tasks (default: all)
    #[arg(value_name = "SERVICE|TASK")]
    names: Vec<String>,
    #[command(flatten)]
    flags: StatsFlags,
}

/// Flags of `service top`.
#[derive(Debug, Clone, Args)]
pub struct TopArgs {
    /// A service or a task, then options for ps, such as aux or -o pid,comm
    #[arg(value_name = "SERVICE|TASK", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
}

/// Flags of `service attach`.
#[derive(Debug, Clone, Args)]
pub struct AttachArgs {
    /// SERVICE.SLOT, SERVICE.NODE, a task ID, or a service (its first task)
    #[arg(value_name = "SERVICE|TASK")]
    name: String,
    #[command(flatten)]
    flags: AttachFlags,
}

pub(super) async fn run(session: &mut Session, command: &ReachCommand) -> Result<()> {
    let code = match command {
        ReachCommand::Exec(args) => exec(session, args).await?,
        ReachCommand::Run(args) => one_off::run(session, args).await?,
        ReachCommand::PortForward(args) => return port_forward::run(session, args).await,
        ReachCommand::Top(args) => top(session, args).await?,
        ReachCommand::Attach(args) => attach(session, args).await?,
        ReachCommand::Cp(args) => return copy(session, args).await,
        ReachCommand::Stats(args) => return stats(session, args).await,
    };
    exit(code)
}

async fn exec(session: &mut Session, args: &ExecArgs) -> Result<i32> {
    let (name, command) = first_and_rest(&args.words);
    if command.is_empty() {
        return Err(Error::usage(
            "name the command to run, as in 'service exec web.2 sh'",
        ));
    }
    let mut flags = args.flags.clone();
    flags.keys = flags.keys.or_configured(session);
    let work = async |task: &Target, console: &mut Console| {
        exec::exec(&task.client, console, &task.container, &flags, command).await
    };
    if args.all {
        let tasks = target::all(session, name).await?;
        return every::each(&mut session.console, &tasks, args.parallelism.get(), work).await;
    }
    work(&target::one(session, name).await?, &mut session.console).await
}

async fn top(session: &mut Session, args: &TopArgs) -> Result<i32> {
    let (name, options) = first_and_rest(&args.words);
    let work = async |task: &Target, console: &mut Console| {
        top::top(&task.client, console, &task.container, options)
            .await
            .map(|()| 0)
    };
    match target::all(session, name).await?.as_slice() {
        [task] => work(task, &mut session.console).await,
        // Run sequentially, so that the tables are in order.
        tasks => every::each(&mut session.console, tasks, 1, work).await,
    }
}

async fn attach(session: &mut Session, args: &AttachArgs) -> Result<i32> {
    let mut flags = args.flags.clone();
    if flags.sig_proxy.replace(false) == Some(true) {
        return Err(Error::usage(
            "signals are not forwarded to tasks: use 'service exec TASK kill' or 'service restart'",
        ));
    }
    flags.keys = flags.keys.or_configured(session);
    let task = target::one(session, &args.name).await?;
    attach::attach(&task.client, &mut session.console, &task.container, &flags).await
}

async fn copy(session: &mut Session, args: &CopyArgs) -> Result<()> {
    match (
        CopyEndpoint::parse(&args.source),
        CopyEndpoint::parse(&args.destination),
    ) {
        (CopyEndpoint::Container(name, inside), CopyEndpoint::Local(local))
            if !local.is_empty() =>
        {
            let Target {
                client, container, ..
            } = &target::one(session, name).await?;
            copy_out(
                client,
                &mut session.console,
                container,
                inside,
                local,
                &args.flags,
            )
            .await
        }
        (CopyEndpoint::Local(local), CopyEndpoint::Container(name, inside))
            if !local.is_empty() =>
        {
            let tasks = target::all(session, name).await?;
            let [
                Target {
                    client, container, ..
                },
            ] = tasks.as_slice()
            else {
                return Err(Error::usage(format!(
                    "{name} has {} tasks: specify which one gets the files, as SERVICE.SLOT, SERVICE.NODE or by its ID",
                    tasks.len()
                )));
            };
            copy_in(
                client,
                &mut session.console,
                container,
                inside,
                local,
                &args.flags,
            )
            .await
        }
        _ => Err(Error::usage(
            "one side must be a local path and the other TASK:PATH, as in web.2:/etc/hosts",
        )),
    }
}

async fn stats(session: &mut Session, args: &StatsArgs) -> Result<()> {
    let mut tasks = Vec::new();
    for name in &args.names {
        tasks.extend(target::all(session, name).await?);
    }
    if args.names.is_empty() {
        tasks = target::everywhere(session).await?;
    }
    let containers = tasks.into_iter().map(|task| (task.client, task.container));
    stats::show(&mut session.console, containers.collect(), &args.flags).await
}
