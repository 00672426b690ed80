//! The dashboard's server: it serves the embedded application on loopback, and passes the application's requests on to
//! the daemon with the rights of the user who started it.
//!
//! Every user of the machine and every page in the browser can reach loopback. So only the static files are public, and
//! the rest needs a token, which the page gets for a one-time code. There is no cookie, because browsers send cookies
//! to every port of a host.
//!
//! Only the embedded files are pages, and only they are public. Headers pass between the browser and the daemon by
//! allow-lists.
#![forbid(unsafe_code)]

mod answer;
mod assets;
pub mod command;
mod daemon;
mod guard;
mod passes;
mod routes;
mod websocket;

use client::Host;
use daemon::Daemon;
use http::Uri;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use passes::Passes;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long a printed address works: long enough to forward a port, and over before others read the terminal's history.
const CODE_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// How long a ticket works. The page opens its websocket at once.
const TICKET_LIFETIME: Duration = Duration::from_secs(30);
/// A pause after the process ran out of file descriptors, so that accepting does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The dashboard of one daemon.
pub struct Dashboard {
    listener: TcpListener,
    address: SocketAddr,
    state: Arc<State>,
}

/// What all connections share.
struct State {
    daemon: Daemon,
    codes: Passes<()>,
    tokens: Passes<()>,
    /// A browser cannot send a header with a websocket, so a ticket in the URL stands for one request.
    tickets: Passes<Uri>,
}

impl Dashboard {
    /// Listens on `port` of 127.0.0.1, or on any free port for 0.
    pub async fn bind(host: Host, port: u16) -> io::Result<Dashboard> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        Ok(Dashboard {
            address: listener.local_addr()?,
            listener,
            state: Arc::new(State {
                daemon: Daemon::new(host),
                codes: Passes::new(CODE_LIFETIME),
                tokens: Passes::new(Duration::MAX),
                tickets: Passes::new(TICKET_LIFETIME),
            }),
        })
    }

    /// Returns an address that signs one browser in. Its code is in the fragment, which browsers do not send.
    pub fn new_address(&self) -> String {
        let code = self.state.codes.issue(());
        format!("http://{}/#code={code}", self.address)
    }

    /// Serves until the future is dropped.
    pub async fn serve(&self) -> Infallible {
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            // Without it, a terminal only echoes more slowly.
            let _ = stream.set_nodelay(true);
            let state = Arc::clone(&self.state);
            let service = service_fn(move |request| {
                let state = Arc::clone(&state);
                async move { Ok::<_, Infallible>(routes::answer(state, request).await) }
            });
            // With a timer, hyper closes connections that send no request.
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .serve_connection(TokioIo::new(stream), service);
            isolation::plain::spawn(connection.with_upgrades());
        }
    }
}
