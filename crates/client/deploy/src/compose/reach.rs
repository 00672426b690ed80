//! Container commands that take a service name: `exec`, `attach`, `cp`, `port` and `stats`.

use super::context::ProjectContext;
use super::{ComposeArgs, Services};
use clap::Args;
use client::{Error, Result};
use commands::container::attach::AttachFlags;
use commands::container::copy::{CopyEndpoint, CopyFlags, copy_in, copy_out};
use commands::container::exec::ExecFlags;
use commands::container::flags::EnvFlags;
use commands::container::stats::StatsFlags;
use commands::container::{self, DetachFlag, exit, first_and_rest};
use commands::parse::{flag, lists};
use compose::containers::Existing;
use console::session::Session;
use std::io::{IsTerminal, stdin, stdout};

#[derive(Debug, Clone, Args)]
pub(super) struct TerminalFlags {
    /// Detached mode: run the command in the background
    #[arg(short, long)]
    pub(super) detach: bool,
    /// Do not allocate a pseudo-TTY (default: allocate one when run in a terminal)
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with = "tty")]
    no_tty: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    tty: Option<bool>,
    /// Keep STDIN open (default true)
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub(super) interactive: Option<bool>,
    /// Set environment variables (NAME=VALUE); a name alone uses the value from the environment
    #[arg(short, long, value_name = "VARIABLE", value_parser = lists::env)]
    pub(super) env: Vec<String>,
    /// Username or UID (format: <name|uid>[:<group|gid>])
    #[arg(short, long)]
    pub(super) user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    pub(super) workdir: Option<String>,
}

impl TerminalFlags {
    pub(super) fn has_input(&self) -> bool {
        !self.detach && self.interactive != Some(false)
    }

    /// Returns false for piped input, because a TTY would not pass on its EOF.
    pub(super) fn has_tty(&self) -> bool {
        !self.no_tty
            && self.tty.unwrap_or(stdout().is_terminal())
            && (stdin().is_terminal() || !self.has_input())
    }
}

#[derive(Debug, Clone, Copy, Args)]
struct Which {
    /// Index of the container, if the service has multiple replicas
    #[arg(long, value_name = "N")]
    index: Option<u64>,
}

#[derive(Debug, Clone, Args)]
#[command(override_usage = "starling compose exec [OPTIONS] SERVICE COMMAND [ARG...]")]
pub(super) struct ExecArgs {
    /// The service, then the command and its arguments
    #[arg(value_name = "SERVICE", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    terminal: TerminalFlags,
    /// Give the command all capabilities
    #[arg(long)]
    privileged: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct AttachArgs {
    /// Service name
    service: String,
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    flags: AttachFlags,
}

#[derive(Debug, Clone, Args)]
pub(super) struct CopyArgs {
    /// SERVICE:PATH, a local path, or - for a tar archive on STDIN
    #[arg(value_hint = clap::ValueHint::AnyPath)]
    source: String,
    /// SERVICE:PATH, a local path, or - for a tar archive on STDOUT
    #[arg(value_hint = clap::ValueHint::AnyPath)]
    destination: String,
    /// Include containers created by 'run'
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    flags: CopyFlags,
}

#[derive(Debug, Clone, Args)]
pub(super) struct PortArgs {
    /// Service name
    service: String,
    /// The port in the container
    private_port: u16,
    /// The port's protocol
    #[arg(long, default_value = "tcp")]
    protocol: String,
    #[command(flatten)]
    which: Which,
}

#[derive(Debug, Clone, Args)]
pub(super) struct StatsArgs {
    #[command(flatten)]
    services: Services,
    /// Also show stopped containers
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    flags: StatsFlags,
}

impl Which {
    /// Returns the replicas in order of their numbers, then the one-off containers.
    async fn all(
        self,
        session: &Session,
        all: &ComposeArgs,
        service: &str,
    ) -> Result<Vec<Existing>> {
        let (_, mut containers) =
            ProjectContext::to_change(session, all, &[service.to_owned()]).await?;
        containers.retain(|it| {
            it.service() == service
                && self
                    .index
                    .is_none_or(|index| index == 0 || index == it.number())
        });
        Ok(containers)
    }

    async fn running(
        self,
        session: &Session,
        all: &ComposeArgs,
        service: &str,
    ) -> Result<Existing> {
        let found = self
            .all(session, all, service)
            .await?
            .into_iter()
            .find(Existing::is_up);
        let number = self
            .index
            .map(|index| format!(" container #{index}"))
            .unwrap_or_default();
        found.ok_or_else(|| Error::Failed(format!("service {service:?} is not running{number}")))
    }
}

pub(super) async fn exec(session: &mut Session, all: &ComposeArgs, args: &ExecArgs) -> Result<()> {
    let ((service, command), terminal) = (first_and_rest(&args.words), args.terminal.clone());
    let id = args.which.running(session, all, service).await?.summary.id;
    let flags = ExecFlags {
        detach: terminal.detach,
        interactive: terminal.has_input(),
        tty: terminal.has_tty(),
        user: terminal.user,
        workdir: terminal.workdir,
        privileged: args.privileged,
        env: EnvFlags {
            env: terminal.env,
            env_file: Vec::new(),
        },
        keys: DetachFlag::default().or_configured(session),
    };
    exit(container::exec::exec(&session.client, &mut session.console, &id, &flags, command).await?)
}

pub(super) async fn attach(
    session: &mut Session,
    all: &ComposeArgs,
    args: &AttachArgs,
) -> Result<()> {
    let id = args
        .which
        .running(session, all, &args.service)
        .await?
        .summary
        .id;
    let flags = AttachFlags {
        keys: args.flags.keys.or_configured(session),
        ..args.flags
    };
    exit(container::attach::attach(&session.client, &mut session.console, &id, &flags).await?)
}

pub(super) async fn copy(session: &mut Session, all: &ComposeArgs, args: &CopyArgs) -> Result<()> {
    let (service, inside, local, inwards) = match (
        CopyEndpoint::parse(&args.source),
        CopyEndpoint::parse(&args.destination),
    ) {
        (CopyEndpoint::Container(service, inside), CopyEndpoint::Local(local))
            if !local.is_empty() =>
        {
            (service, inside, local, false)
        }
        (CopyEndpoint::Local(local), CopyEndpoint::Container(service, inside))
            if !local.is_empty() =>
        {
            (service, inside, local, true)
        }
        _ => {
            return Err(Error::usage(
                "write one side as SERVICE:PATH and the other as a local path",
            ));
        }
    };
    let mut containers = args.which.all(session, all, service).await?;
    containers.retain(|it| args.all || it.is_replica());
    let Session {
        client, console, ..
    } = session;
    match containers.as_slice() {
        [] => Err(Error::Failed(format!(
            "no container found for service {service:?}"
        ))),
        [first, ..] if !inwards => {
            copy_out(client, console, first.name(), inside, local, &args.flags).await
        }
        [_, _, ..] if local == "-" => Err(Error::usage(
            "standard input can only be copied to one container: choose it with --index",
        )),
        containers => {
            for container in containers {
                copy_in(
                    client,
                    console,
                    container.name(),
                    inside,
                    local,
                    &args.flags,
                )
                .await?;
            }
            Ok(())
        }
    }
}

pub(super) async fn port(session: &mut Session, all: &ComposeArgs, args: &PortArgs) -> Result<()> {
    let container = args.which.running(session, all, &args.service).await?;
    let (number, protocol) = (args.private_port, args.protocol.to_lowercase());
    let ports = container.summary.ports.iter();
    let ports =
        ports.filter(|it| it.private_port == number && it.kind == protocol && it.public_port != 0);
    match ports.min_by_key(|it| it.ip.contains(':')) {
        Some(port) => session.console.line(container::socket_address(
            &port.ip,
            &port.public_port.to_string(),
        )),
        None => Err(Error::Failed(format!(
            "no port {number}/{protocol} is published for container {}",
            container.name()
        ))),
    }
}

pub(super) async fn stats(
    session: &mut Session,
    all: &ComposeArgs,
    args: &StatsArgs,
) -> Result<()> {
    let (ctx, containers) = args.services.containers(session, all).await?;
    let shown = containers.iter().filter(|it| args.all || it.is_up());
    let shown = shown
        .map(|it| (ctx.client.under(""), it.name().to_owned()))
        .collect();
    container::stats::show(&mut session.console, shown, &args.flags).await
}
