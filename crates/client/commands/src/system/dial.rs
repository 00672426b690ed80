//! `system dial-stdio`: connects stdin and stdout to the daemon. `ssh://` runs it on the remote host.

use client::{Error, Result};
use console::session::Session;
use tokio::io::{AsyncWriteExt, copy, split, stdin, stdout};

/// Relays data until the daemon closes its side of the connection.
pub async fn dial_stdio(session: &Session) -> Result<()> {
    let (mut from_daemon, mut to_daemon) = split(session.client.host().connect().await?);
    let input = async {
        // A daemon that has stopped reading may still respond.
        let _ = copy(&mut stdin(), &mut to_daemon).await;
        let _ = to_daemon.shutdown().await;
        std::future::pending().await
    };
    let mut output = stdout();
    let copied = tokio::select! {
        copied = copy(&mut from_daemon, &mut output) => copied,
        never = input => never,
    };
    output.flush().await?;
    copied
        .map(drop)
        .map_err(|err| Error::Transport(err.to_string()))
}
