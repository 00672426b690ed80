//! `attach`.

use super::detach::DetachFlag;
use super::life::Waiting;
use super::relay::Relay;
use super::{given, inspect_container, on, path, terminal};
use crate::parse::flag;
use clap::Args;
use client::{BoxedFuture, Client, Error, Hijacked, Result};
use console::Console;
use console::session::Session;

/// Flags of `attach`.
#[derive(Debug, Clone, Args)]
pub struct AttachArgs {
    /// Container name or ID
    #[arg(value_name = "CONTAINER")]
    container: String,
    #[command(flatten)]
    flags: AttachFlags,
}

/// How to attach.
#[derive(Debug, Clone, Default, Args)]
pub struct AttachFlags {
    /// Do not attach STDIN
    #[arg(long)]
    pub no_stdin: bool,
    /// Proxy received signals to the container (default true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub sig_proxy: Option<bool>,
    /// The detach keys.
    #[command(flatten)]
    pub keys: DetachFlag,
}

pub(super) async fn run(session: &mut Session, args: &AttachArgs) -> Result<i32> {
    let flags = AttachFlags {
        keys: args.flags.keys.or_configured(session),
        ..args.flags
    };
    attach(
        &session.client,
        &mut session.console,
        &args.container,
        &flags,
    )
    .await
}

/// Attaches to a running container until it exits. Returns its exit code, or 0 if the user detaches.
pub fn attach<'a>(
    client: &'a Client,
    console: &'a mut Console,
    container: &'a str,
    flags: &'a AttachFlags,
) -> BoxedFuture<'a, i32> {
    Box::pin(async move {
        let keys = flags.keys.parse()?;
        // Start waiting first, so that the exit is not missed.
        let waiting = Waiting::begin(client, container, "next-exit").await?;
        let found = inspect_container(client, container).await?;
        let (state, config) = (
            found.state.unwrap_or_default(),
            found.config.unwrap_or_default(),
        );
        let obstacles = [
            (!state.running, "stopped container, start it first"),
            (state.paused, "paused container, unpause it first"),
            (
                state.restarting,
                "restarting container, wait until it is running",
            ),
        ];
        if let Some((_, what)) = obstacles.iter().find(|(is, _)| *is) {
            return Err(Error::Failed(format!("You cannot attach to a {what}")));
        }
        let relay = Relay {
            client,
            path: path(&found.id, "")?,
            tty: config.tty,
            stdin: config.open_stdin && !flags.no_stdin,
            output: true,
            proxy: flags.sig_proxy != Some(false) && !config.tty,
        };
        terminal::check(relay.stdin, relay.tty)?;
        let connection = connect(&relay, [true, true], &flags.keys).await?;
        // Full-screen applications redraw only when the terminal size changes.
        let redraw = async {
            relay.resize(1).await;
            relay.resize(0).await;
            Ok(())
        };
        relay
            .run(console, connection, keys, redraw, waiting.code())
            .await
    })
}

pub(crate) async fn connect(
    relay: &Relay<'_>,
    [stdout, stderr]: [bool; 2],
    keys: &DetachFlag,
) -> Result<Hijacked> {
    let query = given([
        ("stream", on(true)),
        ("stdin", on(relay.stdin)),
        ("stdout", on(stdout)),
        ("stderr", on(stderr)),
        ("detachKeys", keys.keys.as_deref()),
    ]);
    relay
        .client
        .hijack(&format!("{}/attach", relay.path), &query, None::<&()>)
        .await
}
