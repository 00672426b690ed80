//! Buildx's commands for builders. The daemon has one builder, which all [`names`] stand for.

use super::request::random_id;
use super::{names, solve};
use buildkit::names::LIST_WORKERS;
use buildkit::proto::{Empty, ListWorkersResponse};
use clap::{Args, Subcommand};
use client::{Error, Result};
use console::listing::{Format, Layout, row};
use console::program::{self, Part};
use console::session::Session;
use serde_json::json;

/// Buildx's driver for the builder inside a daemon. Tools conclude from it that built images are stored there.
const DRIVER: &str = "docker";
/// The status of a builder that has just answered.
const RUNNING: &str = "running";
const LS: Layout = Layout {
    headings: &[
        ("Name", "NAME/NODE"),
        ("DriverEndpoint", "DRIVER/ENDPOINT"),
        ("Status", "STATUS"),
        ("Buildkit", "BUILDKIT"),
        ("Platforms", "PLATFORMS"),
    ],
    table: r"{{.Name}}\t{{.DriverEndpoint}}\t{{.Status}}\t{{.Buildkit}}\t{{.Platforms}}",
};

#[derive(Debug, Clone, Subcommand)]
pub(super) enum Command {
    /// List the names of the daemon's builder
    Ls {
        /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}'
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
        /// Nothing is truncated
        #[arg(long = "no-trunc", hide = true)]
        _no_trunc: bool,
    },
    /// Show the daemon's builder
    Inspect {
        /// The builder's name (default: the current one)
        name: Option<String>,
        /// The builder runs whenever the daemon does
        #[arg(long = "bootstrap", hide = true)]
        _bootstrap: bool,
    },
    /// Add a name for the daemon's builder
    Create(CreateArgs),
    /// Set the current name
    Use {
        /// The builder's name
        name: Option<String>,
        /// The name applies to all contexts
        #[arg(long = "global", hide = true, alias = "default")]
        _global: bool,
    },
    /// Remove names; the cache is kept
    Rm {
        /// The builders' names (default: the current one)
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Nothing is asked, and the builder and its cache are kept
        #[arg(short = 'f', long = "force", hide = true, aliases = ["keep-state", "keep-daemon"])]
        _force: bool,
    },
    /// The builder stops only with the daemon, as with buildx's driver "docker"
    #[command(hide = true)]
    Stop {
        /// The builder's name
        name: Option<String>,
    },
    /// Show the version
    Version,
}

#[derive(Debug, Clone, Args)]
pub(super) struct CreateArgs {
    /// Not supported
    #[arg(hide = true)]
    endpoint: Option<String>,
    /// The new name (default: a generated name)
    #[arg(long)]
    name: Option<String>,
    /// Make it the current name
    #[arg(long = "use")]
    chosen: bool,
    /// The builder runs whenever the daemon does
    #[arg(long = "bootstrap", hide = true)]
    _bootstrap: bool,
    /// Only drivers that build on the daemon's host are accepted
    #[arg(long, hide = true)]
    driver: Option<String>,
    /// Not supported
    #[arg(long, hide = true, alias = "leave")]
    append: bool,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    node: Option<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    platform: Vec<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    driver_opt: Vec<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    buildkitd_flags: Option<String>,
    /// Ignored with a warning
    #[arg(long, hide = true, alias = "config")]
    buildkitd_config: Option<String>,
}

/// Runs a command. `flag` is the value of `--builder`.
pub(super) async fn run(
    session: &mut Session,
    flag: Option<&str>,
    command: &Command,
) -> Result<()> {
    let meant = |session: &Session, name: &Option<String>| match name.as_deref().or(flag) {
        Some(name) => names::check(session, Some(name)).map(|()| name.to_owned()),
        None => names::current(session),
    };
    match command {
        Command::Ls { format, .. } => list(session, format.clone()).await,
        Command::Inspect { name, .. } => {
            let name = meant(session, name)?;
            inspect(session, &name).await
        }
        Command::Create(args) => create(session, args),
        Command::Use { name, .. } => {
            let missing = || Error::usage("name the builder to use: 'buildx ls' lists them");
            names::choose(session, name.as_deref().or(flag).ok_or_else(missing)?)
        }
        Command::Rm { names: given, .. } => {
            let given = match given.is_empty() {
                true => vec![meant(session, &None)?],
                false => given.clone(),
            };
            for name in given {
                names::remove(session, &name)?;
                session.console.line_err(format!("{name} removed"));
            }
            Ok(())
        }
        Command::Stop { name } => meant(session, name).map(drop),
        Command::Version => {
            let version = Part::Buildx.version();
            session.console.line(match program::is_docker() {
                true => format!("github.com/docker/buildx v{version} {}", program::STARLING),
                false => format!("Starling builder version v{version}"),
            })
        }
    }
}

fn create(session: &mut Session, args: &CreateArgs) -> Result<()> {
    let driver = args.driver.as_deref().unwrap_or(DRIVER);
    if !matches!(driver, DRIVER | "docker-container") {
        return Err(Error::usage(format!(
            "--driver {driver} is not supported: builds run in the daemon, which --context selects"
        )));
    }
    if args.append {
        return Err(Error::usage(
            "--append and --leave are not supported: a builder has one node, the daemon",
        ));
    }
    if let Some(endpoint) = &args.endpoint
        && !names::is_built_in(session, endpoint)
    {
        return Err(Error::usage(format!(
            "a builder on {endpoint} is not supported: select that daemon with --context or -H when you build"
        )));
    }
    let name = match args.name.as_deref().filter(|name| !name.is_empty()) {
        Some(name) => name.to_owned(),
        None => format!("builder-{:.8}", random_id()?),
    };
    names::add(session, &name)?;
    if args.chosen {
        names::choose(session, &name)?;
    }
    session.console.line_err(format!(
        "WARNING: {name} is another name for the daemon's builder: it shares that cache, and builds one platform at a time"
    ));
    for (flag, is_given) in [
        ("--node", args.node.is_some()),
        ("--platform", !args.platform.is_empty()),
        ("--driver-opt", !args.driver_opt.is_empty()),
        ("--buildkitd-flags", args.buildkitd_flags.is_some()),
        ("--buildkitd-config", args.buildkitd_config.is_some()),
    ] {
        if is_given {
            session.console.line_err(format!(
                "WARNING: {flag} is ignored: the daemon's settings apply"
            ));
        }
    }
    session.console.line(name)
}

/// What the daemon's builder says of itself.
struct Worker {
    id: String,
    version: String,
    platforms: Vec<String>,
}

async fn worker(session: &Session) -> Result<Worker> {
    let (channel, _connection) = solve::connect(&session.client).await?;
    let answer = channel.unary(LIST_WORKERS, &Empty {}).await;
    let answer: ListWorkersResponse =
        answer.map_err(|status| Error::Transport(status.message().to_owned()))?;
    let record = answer.record.into_iter().next().unwrap_or_default();
    let platforms = record.platforms.iter().map(|it| {
        let name = format!("{}/{}/{}", it.os, it.architecture, it.variant);
        name.trim_end_matches('/').to_owned()
    });
    Ok(Worker {
        platforms: platforms.collect(),
        version: record.buildkit_version.unwrap_or_default().version,
        id: record.id,
    })
}

async fn inspect(session: &mut Session, name: &str) -> Result<()> {
    let worker = worker(session).await?;
    let text = format!(
        "Name:   {name}
Driver: {DRIVER}

Nodes:
Name:             {name}
Endpoint:         {}
Status:           {RUNNING}
BuildKit version: {}
Platforms:        {}",
        session.client.host().context,
        worker.version,
        worker.platforms.join(", "),
    );
    session.console.line(text)
}

async fn list(session: &mut Session, format: Option<String>) -> Result<()> {
    let format = Format {
        format,
        quiet: false,
    };
    let (worker, current) = (worker(session).await?, names::current(session)?);
    let endpoint = session.client.host().context.clone();
    let line = |name: String, driver: String, [status, version, platforms]: [&str; 3]| {
        row([
            ("Name", name.into()),
            ("DriverEndpoint", driver.into()),
            ("Status", status.into()),
            ("Buildkit", version.into()),
            ("Platforms", platforms.into()),
        ])
    };
    let platforms = worker.platforms.join(", ");
    let state = [RUNNING, &worker.version, &platforms];
    let mut rows = Vec::new();
    for name in names::all(session)? {
        if format.is_table() {
            let mark = if name == current { "*" } else { "" };
            rows.push(line(format!("{name}{mark}"), DRIVER.into(), [""; 3]));
            rows.push(line(
                format!(r" \_ {name}"),
                format!(r" \_ {endpoint}"),
                state,
            ));
            continue;
        }
        let node = json!({
            "Name": name,
            "Endpoint": endpoint,
            "Status": RUNNING,
            "Version": worker.version,
            "IDs": [worker.id],
            "Platforms": worker.platforms,
        });
        let mut all = row([
            ("Driver", DRIVER.into()),
            ("Current", (name == current).into()),
            ("Dynamic", false.into()),
            ("Nodes", json!([node])),
        ]);
        all.extend(line(name, DRIVER.into(), state));
        rows.push(all);
    }
    format.write(session, &LS, rows)
}
