//! TCP sockets of the API.

use crate::config::{TcpConfig, TlsFiles};
use anyhow::{Context, ensure};
use api::{Api, Peer, Quota, serve_connections};
use futures_util::{Stream, StreamExt, TryStreamExt};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use socket2::{SockRef, TcpKeepalive};
use std::future::ready;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::sync::CancellationToken;

/// The maximum number of concurrent handshakes per socket. It bounds the descriptors that unauthenticated clients hold.
const MAX_HANDSHAKES: usize = 1024;
/// The handshakes of one source, so that it cannot use up the slots. All clients of a TCP load balancer share them.
const MAX_HANDSHAKES_PER_SOURCE: usize = 128;
/// The handshake timeout, which keeps silent connections from using up the handshake slots.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The idle time before a TCP keep-alive probe. Event and log streams have no other way to detect a dead client.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// The first byte of a TLS handshake.
const HANDSHAKE_RECORD: u8 = 0x16;
/// The response to a client that forgot TLS. It matches Go's net/http, so a web search finds the cause.
const NOT_TLS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// Sockets that are listening but not yet served.
pub(crate) struct TcpSockets {
    listeners: Vec<TcpListener>,
    tls: Option<TlsAcceptor>,
}

impl TcpSockets {
    pub(crate) async fn listen(config: &TcpConfig) -> anyhow::Result<TcpSockets> {
        let tls = config.tls.as_ref().map(acceptor).transpose()?;
        let mut listeners = Vec::new();
        for address in &config.addresses {
            let listener = TcpListener::bind(address).await;
            listeners.push(listener.with_context(|| format!("cannot listen on tcp://{address}"))?);
            tracing::info!(address, tls = tls.is_some(), "the API listens on TCP");
        }
        Ok(TcpSockets { listeners, tls })
    }

    /// Serves each socket in a task that runs until `stop`.
    pub(crate) fn serve(self, api: &Api, stop: &CancellationToken) -> Vec<JoinHandle<()>> {
        let serve = |listener| {
            let plain = TcpListenerStream::new(listener).inspect_ok(set_socket_options);
            let (api, stop) = (api.clone(), stop.clone());
            match self.tls.clone() {
                Some(tls) => isolation::plain::spawn(serve_connections(
                    api,
                    handshakes(plain, move |tcp| accept(tcp, tls.clone())),
                    Peer::Client,
                    stop,
                )),
                None => isolation::plain::spawn(serve_connections(api, plain, Peer::Client, stop)),
            }
        };
        self.listeners.into_iter().map(serve).collect()
    }
}

/// Sets socket options. They can only fail on a closed connection, so errors are ignored.
pub(crate) fn set_socket_options(tcp: &TcpStream) {
    let _ = tcp.set_nodelay(true);
    let _ = SockRef::from(tcp).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEP_ALIVE));
}

/// The result of a TLS handshake. A failure returns the connection if it is still open.
pub(crate) type Handshake<S> = Result<S, (io::Error, Option<TcpStream>)>;

async fn accept(tcp: TcpStream, tls: TlsAcceptor) -> Handshake<TlsStream<TcpStream>> {
    let accepted = tls.accept(tcp).into_fallible().await;
    accepted.map_err(|(error, tcp)| (error, Some(tcp)))
}

/// The connections that completed the TLS handshake that `accept` runs.
pub(crate) fn handshakes<S, F: Future<Output = Handshake<S>>>(
    plain: impl Stream<Item = io::Result<TcpStream>>,
    accept: impl Fn(TcpStream) -> F + Clone,
) -> impl Stream<Item = io::Result<S>> {
    let mut quota = Quota::new(MAX_HANDSHAKES_PER_SOURCE);
    let admitted = plain.try_filter_map(move |tcp| {
        let client = tcp.peer_addr().ok();
        let share = client.and_then(|client| quota.take(source(client.ip())));
        ready(Ok(share.map(|share| (tcp, share))))
    });
    let handshakes = admitted.map(move |accepted| {
        let accept = accept.clone();
        async move {
            let (tcp, _share) = accepted?;
            let result = timeout(HANDSHAKE_TIMEOUT, handshake(tcp, accept)).await;
            Ok(result.ok().flatten())
        }
    });
    let completed = handshakes.buffer_unordered(MAX_HANDSHAKES);
    completed.filter_map(|result: io::Result<_>| ready(result.transpose()))
}

/// What counts as one source: an IPv4 address, or the IPv6 /64 from which a host picks its addresses.
fn source(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

async fn handshake<S, F: Future<Output = Handshake<S>>>(
    mut tcp: TcpStream,
    accept: impl Fn(TcpStream) -> F,
) -> Option<S> {
    let client = tcp.peer_addr().ok()?;
    let mut first = [0];
    tcp.peek(&mut first).await.ok()?;
    if first == [HANDSHAKE_RECORD] {
        match accept(tcp).await {
            Ok(tls_stream) => return Some(tls_stream),
            Err((error, stream)) => {
                tracing::info!(%client, %error, "a client of the API was refused");
                tcp = stream?;
            }
        }
    } else {
        tcp.write_all(NOT_TLS).await.ok()?;
    }
    // Drain the request. Closing with unread data would give the client a reset instead of the reason.
    tcp.shutdown().await.ok()?;
    tokio::io::copy(&mut tcp, &mut tokio::io::sink())
        .await
        .ok()?;
    None
}

fn acceptor(files: &TlsFiles) -> anyhow::Result<TlsAcceptor> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_safe_default_protocol_versions()?;
    let builder = match &files.authority {
        Some(path) => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(pem::<CertificateDer>(
                "tlscacert",
                "certificate",
                path,
            )?);
            let verifier =
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build();
            builder.with_client_cert_verifier(verifier.context("tlscacert cannot be used")?)
        }
        None => builder.with_no_client_auth(),
    };
    let chain = pem("tlscert", "certificate", &files.certificate)?;
    let key = pem::<PrivateKeyDer>("tlskey", "key without a password", &files.key)?.remove(0);
    let config = builder.with_single_cert(chain, key);
    let mut config = config.context("tlscert and tlskey cannot be used together")?;
    config.alpn_protocols = node::swarm::api_protocols();
    Ok(Arc::new(config).into())
}

/// Reads at least one PEM object. The parser's error is omitted, because it may quote a key.
fn pem<T: PemObject>(setting: &str, what: &str, path: &Path) -> anyhow::Result<Vec<T>> {
    let unreadable = || format!("cannot read {setting} {}", path.display());
    let bytes = std::fs::read(path).with_context(unreadable)?;
    let text = notation::text::decode(&bytes)
        .map_err(anyhow::Error::msg)
        .with_context(unreadable)?;
    let found: Result<Vec<T>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    let found = found.unwrap_or_default();
    ensure!(
        !found.is_empty(),
        "{}: it has no {what} in PEM",
        unreadable()
    );
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpSocket;

    #[tokio::test]
    async fn silent_connections_use_only_the_slots_of_their_source() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let completed = tokio::spawn(async {
            let plain = TcpListenerStream::new(listener);
            pin!(handshakes(plain, |tcp| ready(Ok(tcp)))).next().await
        });
        let mut silent = Vec::new();
        for _ in 0..MAX_HANDSHAKES_PER_SOURCE {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut surplus = TcpStream::connect(address).await.unwrap();
        let closed = timeout(HANDSHAKE_TIMEOUT / 2, surplus.read_u8()).await;
        assert!(closed.unwrap().is_err());
        let other = TcpSocket::new_v4().unwrap();
        other.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let mut other = other.connect(address).await.unwrap();
        other.write_u8(HANDSHAKE_RECORD).await.unwrap();
        let completed = timeout(HANDSHAKE_TIMEOUT, completed).await.unwrap();
        let completed = completed.unwrap().unwrap().unwrap();
        assert_eq!(completed.peer_addr().unwrap(), other.local_addr().unwrap());
    }

    #[test]
    fn an_ipv6_prefix_is_one_source() {
        let of = |text: &str| source(text.parse().unwrap());
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:2"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
        assert_ne!(of("::ffff:192.0.2.1"), of("::ffff:192.0.2.2"));
    }
}
