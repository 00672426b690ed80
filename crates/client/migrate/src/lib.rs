//! `starling migrate`: copies a Docker swarm into a Starling swarm, through the HTTP APIs of both. `project` does the same
//! for the data of a Compose project.
//!
//! `survey` reads both swarms, `decide` derives what to copy without any I/O, and `copy` does it. The command keeps no
//! state: each run compares the two swarms, and each write is atomic, so a run can be interrupted and repeated.
//!
//! An import sees the end of its archive only after Docker has confirmed that no writer started.
//!
//! Only `migrate::docker` has a client for Docker. For a swarm, it offers reads, and an exec of `cat` that needs the user's
//! flag as an argument.
#![forbid(unsafe_code)]

mod copy;
mod decide;
mod docker;
#[cfg(test)]
mod mock;
mod project;
mod report;
mod survey;

use clap::{Arg, ArgGroup, Args};
use client::{BoxedFuture, Error, Host, Result};
use console::session::Session;
use docker::Docker;
use report::Level;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  starling migrate --from ssh://old --check shop
  starling migrate --from ssh://old --deploy --https web=shop.example.com shop
  starling migrate --from ssh://m1 --from ssh://w1 --check
  starling migrate --from ssh://m1 --from ssh://w1 --secrets-from-tasks
  starling migrate --from ssh://m1 --from ssh://w1 --start";

/// The heading of the flags that only a deploy or its rehearsal takes.
const OF_DEPLOY: &str = "Options of the deploy";

/// Arguments of `migrate`.
#[derive(Debug, Clone, Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("rehearsal").args(["check", "deploy"]).multiple(true))]
#[command(mut_args = needs_rehearsal)]
pub struct MigrateArgs {
    /// A Compose project, which is stopped for the copy. Or only these stacks or services of a swarm, with what they use (default: all)
    #[arg(value_name = "PROJECT|STACK|SERVICE")]
    only: Vec<String>,
    /// Address or context of the project's host. For a Docker swarm, name a manager, and each host that has volumes or its own images
    #[arg(long, required = true, value_name = "DOCKER_HOST")]
    from: Vec<String>,
    /// Only list what would be copied, would not work or would differ, and estimate a project's pause. In its checkout, also rehearse the deploy. The exit code is 3 if something would not work
    #[arg(long)]
    check: bool,
    /// Also deploy the project's checkout in this directory with --protect, and wait until it answers. If none of its ports opens, start the old project again
    #[arg(long)]
    deploy: bool,
    /// With --deploy: how long the services may take to answer (default 3m)
    #[arg(long, value_name = "DURATION", requires = "deploy", value_parser = timeout)]
    timeout: Option<Duration>,
    /// Also start the services that are complete here and no longer run in Docker
    #[arg(long)]
    start: bool,
    /// Read each secret from the file of its name in this directory
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    /// Read the secrets that have no file by running 'cat' in Docker's tasks
    #[arg(long)]
    secrets_from_tasks: bool,
    /// Pair a Docker node or a project's host with a Starling node that has another hostname
    #[arg(long, value_name = "OLD=NEW", value_parser = rename)]
    node: Vec<(String, String)>,
    /// Replace the files that this volume has in Starling
    #[arg(long, value_name = "VOLUME")]
    overwrite: Vec<String>,
    /// Leave out this volume of a project, or its binds at and below this absolute path
    #[arg(long, value_name = "VOLUME|PATH")]
    skip: Vec<String>,
    /// Store this client's registry credentials with the services
    #[arg(long)]
    with_registry_auth: bool,
    #[command(flatten, next_help_heading = OF_DEPLOY)]
    stack: deploy::stack::MigrationFlags,
}

fn needs_rehearsal(arg: Arg) -> Arg {
    match arg.get_help_heading() {
        // The copy has refusals of its own.
        Some(OF_DEPLOY) if arg.get_id() != "accept" => arg.requires("rehearsal"),
        _ => arg,
    }
}

fn timeout(text: &str) -> std::result::Result<Duration, String> {
    let nanos = notation::units::parse_positive_duration(text)?;
    Ok(Duration::from_nanos(nanos.unsigned_abs()))
}

fn rename(text: &str) -> std::result::Result<(String, String), String> {
    let pair = text.split_once('=');
    let pair = pair.filter(|(old, new)| !old.is_empty() && !new.is_empty());
    let (old, new) = pair.ok_or("write the two hostnames as OLD=NEW")?;
    Ok((old.to_owned(), new.to_owned()))
}

/// Runs the command. `resolve` turns the value of a `--from` into an address.
pub fn run<'a>(
    session: &'a mut Session,
    args: &'a MigrateArgs,
    resolve: &'a dyn Fn(&str) -> Result<Host>,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        if let Some(directory) = &args.secrets {
            let what = format!("cannot read --secrets {}", directory.display());
            std::fs::read_dir(directory).map_err(Error::file(what))?;
        }
        // A limit on connections must not be reached after the project has stopped.
        let _shared = client::SharedSsh::begin();
        let hosts = args.from.iter().map(|it| resolve(it));
        let hosts = hosts.collect::<Result<Vec<Host>>>()?;
        if let Some(old) = project::Old::find(args, &hosts).await? {
            return project::run(session, args, &old).await;
        }
        if args.deploy {
            return Err(Error::usage(
                "--deploy needs one --from that can be reached, and the name of a Compose project there: --check tells what is wrong. A swarm's services take --start",
            ));
        }
        let mut dockers = Vec::new();
        for (from, host) in args.from.iter().zip(hosts) {
            dockers.push(Docker::new(from, host.of_docker()?));
        }
        let swarms = decide::Swarms {
            target: survey::target(&session.client).await?,
            source: survey::source(&dockers).await?,
            renames: args.node.clone(),
        };
        if !args.skip.is_empty() {
            return Err(Error::usage(
                "--skip is for a Compose project: of a swarm, name the stacks or services to copy",
            ));
        }
        let report = copy::all(session, args, &dockers, &swarms).await?;
        session.console.text(&report.text())?;
        let (errors, waits) = (report.count(Level::Error), report.count(Level::Wait));
        if args.check && errors > 0 {
            return Err(Error::WouldFail(format!(
                "nothing was changed; problems that need your action: {errors}"
            )));
        }
        if errors > 0 || (waits > 0 && args.start && !args.check) {
            return Err(Error::Failed(
                "the migration is incomplete: resolve what is listed above, and repeat the command"
                    .into(),
            ));
        }
        session.console.line(match (args.check, args.start) {
            (true, _) => "\nNothing was changed, and nothing prevents the migration.",
            (false, true) => "\nThe migration is complete. 'starling service ls' shows the services.",
            (false, false) => {
                "\nNew services are stopped. To switch, pause and then drain all of Docker's nodes, and repeat the command with --start."
            }
        })
    })
}
