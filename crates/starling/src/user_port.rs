//! The port on which a manager serves users. It follows the cluster's setting and this node's role.

use crate::tcp::{self, handshakes};
use api::Api;
use futures_util::TryStreamExt;
use model::user::Fingerprint;
use node::Swarm;
use node::swarm::{UserPort, fingerprint};
use rustls::server::Acceptor;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::sync::CancellationToken;

/// The pause between attempts to listen on a port that another program uses.
const RETRY: Duration = Duration::from_secs(2);

type Setting = watch::Receiver<Option<UserPort>>;

/// Serves users until `stop`, whenever this node is a manager of a cluster that has an API port.
pub(crate) async fn serve(api: Api, swarm: Swarm, stop: CancellationToken) {
    let mut setting = swarm.watch_user_port();
    let address = |port: &Option<UserPort>| port.as_ref().map(|port| port.listen);
    while !stop.is_cancelled() {
        let wanted = address(&setting.borrow());
        let (ended, changes) = (stop.child_token(), setting.clone());
        let end = async {
            let moved = async { drop(setting.wait_for(|port| address(port) != wanted).await) };
            ended.run_until_cancelled(moved).await;
            ended.cancel();
        };
        let serve = async {
            if let Some(wanted) = wanted
                && let Some(listener) = ended.run_until_cancelled(listen(wanted, &swarm)).await
            {
                let plain = TcpListenerStream::new(listener).inspect_ok(tcp::set_socket_options);
                let current = changes.clone();
                let users = handshakes(plain, move |tcp| accept(tcp, current.clone()));
                api::serve_users(api.clone(), users, changes, ended.clone()).await;
            }
        };
        tokio::join!(end, serve);
        swarm.note_user_port(None);
    }
}

async fn listen(address: SocketAddr, swarm: &Swarm) -> TcpListener {
    let mut reported = false;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "the API listens for users");
                swarm.note_user_port(None);
                return listener;
            }
            Err(error) if !std::mem::replace(&mut reported, true) => {
                tracing::error!(%address, %error, "cannot listen for users; retrying");
                swarm.note_user_port(Some(format!(
                    "cannot listen for users on {address}: {error}"
                )));
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Runs the TLS handshake with a certificate for the name and address that the client has used.
async fn accept(
    tcp: TcpStream,
    setting: Setting,
) -> tcp::Handshake<(TlsStream<TcpStream>, Fingerprint)> {
    let local = tcp.local_addr().map_err(|error| (error, None))?;
    let start = LazyConfigAcceptor::new(Acceptor::default(), tcp).await;
    let start = start.map_err(|error| (error, None))?;
    let mut reached = vec![local.ip().to_canonical().to_string()];
    reached.extend(start.client_hello().server_name().map(str::to_owned));
    let failed = |text: String| (io::Error::other(text), None);
    let port = setting.borrow().clone();
    let port = port.ok_or_else(|| failed("the API port is closing".into()))?;
    let config = port
        .tls(reached)
        .map_err(|error| failed(error.to_string()))?;
    let stream = start.into_stream(config).into_fallible().await;
    let stream = stream.map_err(|(error, tcp)| (error, Some(tcp)))?;
    let chain = stream.get_ref().1.peer_certificates();
    let user = chain.and_then(<[_]>::first).map(|der| fingerprint(der));
    let user = user.ok_or_else(|| failed("the client has no certificate".into()))?;
    Ok((stream, user))
}
