//! `exec`.

use super::detach::DetachFlag;
use super::flags::EnvFlags;
use super::relay::Relay;
use super::{first_and_rest, path, terminal};
use api_types::exec::{ExecCreateRequest, ExecCreateResponse, ExecInspect, ExecStartRequest};
use clap::Args;
use client::{BoxedFuture, Client, Error, Result};
use console::Console;
use console::session::{Session, object};
use std::time::Duration;

/// The exit code may be recorded shortly after the output ends. The polling interval doubles up to this limit.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Flags of `exec`.
#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "starling exec [OPTIONS] CONTAINER COMMAND [ARG...]",
    after_help = "Examples:\n  starling exec -it web sh\n  starling exec -i -u postgres db psql < dump.sql"
)]
pub struct ExecArgs {
    /// The container, then the command and its arguments
    #[arg(value_name = "CONTAINER", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    #[command(flatten)]
    flags: ExecFlags,
}

/// How a command is run in a container.
#[derive(Debug, Clone, Default, Args)]
pub struct ExecFlags {
    /// Detached mode: run the command in the background
    #[arg(short, long)]
    pub detach: bool,
    /// Keep STDIN open
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    pub tty: bool,
    /// Username or UID (format: <name|uid>[:<group|gid>])
    #[arg(short, long, value_name = "USER")]
    pub user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    pub workdir: Option<String>,
    /// Give the command all capabilities
    #[arg(long)]
    pub privileged: bool,
    /// The environment variables.
    #[command(flatten)]
    pub env: EnvFlags,
    /// The detach keys.
    #[command(flatten)]
    pub keys: DetachFlag,
}

pub(super) async fn run(session: &mut Session, args: &ExecArgs) -> Result<i32> {
    let (container, command) = first_and_rest(&args.words);
    let flags = ExecFlags {
        keys: args.flags.keys.or_configured(session),
        ..args.flags.clone()
    };
    exec(
        &session.client,
        &mut session.console,
        container,
        &flags,
        command,
    )
    .await
}

/// Runs a command in a container. Returns its exit code, or 0 if the user detaches.
pub fn exec<'a>(
    client: &'a Client,
    console: &'a mut Console,
    container: &'a str,
    flags: &'a ExecFlags,
    command: &'a [String],
) -> BoxedFuture<'a, i32> {
    Box::pin(async move {
        if command.is_empty() {
            return Err(Error::usage(
                "exec requires at least 2 arguments: name the command to run, such as sh",
            ));
        }
        let (tty, stdin) = (flags.tty, flags.interactive && !flags.detach);
        terminal::check(stdin, tty)?;
        let keys = flags.keys.parse()?;
        let console_size = terminal::size().filter(|_| tty).map(Vec::from);
        let config = ExecCreateRequest {
            user: flags.user.clone().unwrap_or_default(),
            privileged: flags.privileged,
            tty,
            console_size: console_size.clone(),
            attach_stdin: stdin,
            attach_stdout: !flags.detach,
            attach_stderr: !flags.detach,
            detach_keys: flags.keys.keys.clone().unwrap_or_default(),
            env: flags.env.variables(|text| console.line_err(text))?,
            working_dir: flags.workdir.clone().unwrap_or_default(),
            cmd: command.to_vec(),
        };
        let made: ExecCreateResponse = client
            .post_json(&path(container, "/exec")?, &[], Some(&config))
            .await?;
        let path = object("/exec", &made.id, "")?;
        let (start, how) = (
            format!("{path}/start"),
            ExecStartRequest {
                detach: flags.detach,
                tty,
                console_size,
            },
        );
        if flags.detach {
            return client.post(&start, &[], Some(&how)).await.map(|_| 0);
        }
        let connection = client.hijack(&start, &[], Some(&how)).await?;
        let relay = Relay {
            client,
            path,
            tty,
            stdin,
            output: true,
            proxy: false,
        };
        let begin = async {
            // Older daemons do not accept a console size in the start request.
            if !client.supports_version("1.42").await? {
                relay.resize(0).await;
            }
            Ok(())
        };
        relay
            .run(console, connection, keys, begin, code(client, &relay.path))
            .await
    })
}

async fn code(client: &Client, exec: &str) -> Result<i32> {
    let mut pause = Duration::from_millis(1);
    while pause <= LONGEST_PAUSE {
        let found: ExecInspect = client.get(&format!("{exec}/json"), &[]).await?;
        if let Some(code) = found.exit_code.filter(|_| !found.running) {
            return Ok(i32::try_from(code).unwrap_or(console::FAILURE));
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
    Err(Error::Transport(
        "the command is still running in the container".to_owned(),
    ))
}
