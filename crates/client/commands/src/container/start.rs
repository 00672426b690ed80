//! `run` and `start`.

use super::create::{CreateArgs, create};
use super::detach::DetachFlag;
use super::life::Waiting;
use super::relay::Relay;
use super::{attach, exit, inspect_container, path, terminal};
use crate::parse::flag;
use api_types::container::Config;
use clap::Args;
use client::{BoxedFuture, Error, Result};
use console::session::Session;
use console::{FAILURE, program};
use std::time::Duration;

/// Docker's exit code for `run` when the container did not start, unless a shell has a more exact one.
const NOT_RUN: i32 = 125;
/// How long a failed start waits for auto-removal to free the name. A start that was merely rejected removes nothing.
const REMOVAL_PATIENCE: Duration = Duration::from_secs(5);

/// Flags of `run`.
#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "starling run [OPTIONS] IMAGE [COMMAND] [ARG...]",
    after_help = "Examples:\n  starling run --rm -it busybox sh\n  starling run -d --name web -p 8080:80 -v ./site:/srv:ro nginx\n\nThe exit code is the container's; 125 when it could not be created or started, 126 when its command cannot be executed, 127 when the command is not found."
)]
pub struct RunArgs {
    /// Run the container in the background and print its ID
    #[arg(short, long)]
    detach: bool,
    /// Proxy received signals to the container (default true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    sig_proxy: Option<bool>,
    #[command(flatten)]
    keys: DetachFlag,
    #[command(flatten)]
    create: CreateArgs,
}

/// Flags of `start`.
#[derive(Debug, Clone, Args)]
pub struct StartArgs {
    /// Container names or IDs
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
    /// Attach STDOUT/STDERR, forward signals, and exit with the container's exit code
    #[arg(short, long)]
    attach: bool,
    /// Like --attach, and also attach STDIN
    #[arg(short, long)]
    interactive: bool,
    #[command(flatten)]
    keys: DetachFlag,
}

/// Runs `run` and returns the exit code.
pub(super) async fn run(session: &mut Session, args: &RunArgs) -> i32 {
    let err = match create_and_start(session, args).await {
        Ok(code) => return code,
        Err(err) if err.is_broken_pipe() => return FAILURE,
        Err(err) => err,
    };
    session
        .console
        .line_err(format!("{}: {err}", program::name()));
    let Error::Api { message, .. } = err else {
        return NOT_RUN;
    };
    notation::reason::released::shell_exit_code(&message).unwrap_or(NOT_RUN)
}

async fn create_and_start(session: &mut Session, args: &RunArgs) -> Result<i32> {
    let request = args.create.request(session, args.detach)?;
    let config = &request.config;
    let keys = args.keys.or_configured(session);
    if let Err(err) = terminal::check(config.attach_stdin, config.tty).and(keys.parse()) {
        session.console.line_err(err.to_string());
        return Ok(FAILURE);
    }
    let id = create(session, &args.create, &request).await?;
    if !config.attach_stdout && !config.attach_stderr {
        session.console.line(&id)?;
    }
    if args.detach {
        return session
            .client
            .post_action(&path(&id, "/start")?, &[])
            .await
            .map(|()| 0);
    }
    let attached = Attached {
        config,
        keys,
        removed: request.host_config.auto_remove,
        proxy: args.sig_proxy != Some(false),
    };
    attached.start(session, &id).await
}

pub(super) async fn start(session: &mut Session, args: &StartArgs) -> Result<()> {
    if !args.attach && !args.interactive {
        // Start them in order, since one may use the network of another.
        let one = async |session: &mut Session, name: &str| {
            session
                .client
                .post_action(&path(name, "/start")?, &[])
                .await?;
            Ok(name.to_owned())
        };
        return session.each(&args.containers, one).await;
    }
    let [container] = args.containers.as_slice() else {
        return Err(Error::usage(
            "you cannot start and attach multiple containers at once",
        ));
    };
    let found = inspect_container(&session.client, container).await?;
    let mut config = found.config.unwrap_or_default();
    config.attach_stdin = args.interactive && config.open_stdin;
    (config.attach_stdout, config.attach_stderr) = (true, true);
    let attached = Attached {
        config: &config,
        keys: args.keys.or_configured(session),
        removed: found.host_config.is_some_and(|host| host.auto_remove),
        proxy: !config.tty,
    };
    exit(attached.start(session, &found.id).await?)
}

/// The settings for starting a container attached.
pub struct Attached<'a> {
    /// The container's configuration.
    pub config: &'a Config,
    /// The detach keys.
    pub keys: DetachFlag,
    /// Whether the daemon removes the container when it exits.
    pub removed: bool,
    /// Whether to forward signals to the container.
    pub proxy: bool,
}

impl Attached<'_> {
    /// Starts the container, relays its streams and returns its exit code.
    pub fn start<'a>(&'a self, session: &'a mut Session, id: &'a str) -> BoxedFuture<'a, i32> {
        Box::pin(async move {
            let (client, config) = (&session.client, self.config);
            let keys = self.keys.parse()?;
            let outputs = [config.attach_stdout, config.attach_stderr];
            let relay = Relay {
                client,
                path: path(id, "")?,
                tty: config.tty,
                stdin: config.attach_stdin,
                output: outputs.contains(&true),
                proxy: self.proxy,
            };
            // Attach and wait before the start, or the output and exit of a short-lived container are missed.
            let condition = if self.removed { "removed" } else { "next-exit" };
            let (connection, waiting) = tokio::try_join!(
                attach::connect(&relay, outputs, &self.keys),
                Waiting::begin(client, id, condition)
            )?;
            let mut started = false;
            let begin = async {
                client.post_action(&path(id, "/start")?, &[]).await?;
                started = true;
                relay.resize(0).await;
                Ok(())
            };
            let mut end = std::pin::pin!(waiting.code());
            let code = relay
                .run(&mut session.console, connection, keys, begin, &mut end)
                .await;
            if !started && self.removed {
                let _ = tokio::time::timeout(REMOVAL_PATIENCE, end).await;
            }
            code
        })
    }
}
