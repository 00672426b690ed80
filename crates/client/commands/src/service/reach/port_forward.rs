//! `service port-forward`.

use super::target;
use crate::container::path;
use clap::Args;
use client::{Error, Hijacked, Result};
use console::session::Session;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::net::Ipv4Addr;
use tokio::net::{TcpListener, TcpStream};

/// The connections that are forwarded at a time; further ones wait. Each needs two of the 256 descriptors of macOS.
const MAX_CONNECTIONS: usize = 100;
/// The bytes that are copied at a time: the size of one message of a tunnel.
const CHUNK_BYTES: usize = 64 << 10;

/// Flags of `service port-forward`.
#[derive(Debug, Clone, Args)]
pub struct PortForwardArgs {
    /// SERVICE.SLOT, SERVICE.NODE, a task ID, or a service (its first task that accepts the connection)
    #[arg(value_name = "SERVICE|TASK")]
    name: String,
    /// The task's TCP port, and the one on 127.0.0.1 if that differs; LOCAL 0 chooses a free one
    #[arg(value_name = "[LOCAL:]PORT", value_parser = ports)]
    ports: (u16, u16),
}

fn ports(text: &str) -> std::result::Result<(u16, u16), String> {
    let (local, port) = text.split_once(':').unwrap_or((text, text));
    match (local.parse(), port.parse::<u16>()) {
        (Ok(local), Ok(port @ 1..)) => Ok((local, port)),
        _ => Err("give a port from 1 to 65535, as in 5432 or 15432:5432".into()),
    }
}

pub(super) async fn run(session: &mut Session, args: &PortForwardArgs) -> Result<()> {
    let (name, (local, port)) = (&args.name, args.ports);
    target::all(session, name).await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await.map_err(|error| {
        Error::Failed(format!(
            "cannot listen on 127.0.0.1:{local}: {error}; choose another local port, or a free one with 0:{port}"
        ))
    })?;
    let address = listener
        .local_addr()
        .map_err(Error::file("cannot listen"))?;
    (session.console).line(format!("Forwarding {address} to port {port} of {name}"))?;
    let (session, mut open) = (&*session, FuturesUnordered::new());
    loop {
        tokio::select! {
            accepted = listener.accept(), if open.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => open.push(forward(session, name, port, stream)),
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => {}
                Err(error) => return Err(Error::file("cannot accept a connection")(error)),
            },
            Some(ended) = open.next() => match ended {
                Ok(()) => {}
                // No later connection would get further.
                Err(error @ Error::Api { status: 401 | 403, .. }) => return Err(error),
                Err(error) => session.console.line_err(error.to_string()),
            },
        }
    }
}

async fn forward(session: &Session, name: &str, port: u16, mut local: TcpStream) -> Result<()> {
    let mut remote = connect(session, name, port).await?;
    // Without it, small requests are only slower.
    let _ = local.set_nodelay(true);
    // Programs end connections with a reset too, and the local one reports what matters to it.
    let _ =
        tokio::io::copy_bidirectional_with_sizes(&mut local, &mut remote, CHUNK_BYTES, CHUNK_BYTES)
            .await;
    Ok(())
}

/// Connects to the first task that accepts, as the swarm is now. The error is that of the first task.
async fn connect(session: &Session, name: &str, port: u16) -> Result<Hijacked> {
    let (port, mut first_error) = (port.to_string(), None);
    for task in target::all(session, name).await? {
        let path = path(&task.container, "/forward")?;
        match task
            .client
            .hijack(&path, &[("port", &port)], None::<&()>)
            .await
        {
            Ok(connection) => return Ok(connection),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or(Error::Silent))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_local_port_is_optional_and_has_no_address() {
        let parsed = ["5432", "15432:5432", "0:80"].map(|it| super::ports(it).unwrap());
        assert_eq!(parsed, [(5432, 5432), (15432, 5432), (0, 80)]);
        for wrong in ["", "0", "80:0", ":80", "65536", "0.0.0.0:80:80", "53/udp"] {
            assert!(super::ports(wrong).is_err(), "{wrong}");
        }
    }
}
