//! Steady HTTPS traffic from outside of all hosts to [`super::web::echo`]. No request is ever repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::Future;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use nix::sched::{CloneFlags, setns};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use test_support::DEADLINE;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{Message, protocol::Role};

use super::eventually;
use super::web::Browser;

/// The pause between one client's requests, which leaves the cores to the daemons.
const PAUSE: Duration = Duration::from_millis(25);
/// A request that takes this long has failed.
const PATIENCE: Duration = Duration::from_secs(20);

/// What the clients have seen.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// For each kind of client, when each successful request was sent and when it was answered.
    pub answers: BTreeMap<&'static str, Vec<(Instant, Instant)>>,
    /// The errors.
    pub failures: Vec<String>,
    /// The servers' certificates.
    pub certificates: BTreeSet<Vec<u8>>,
}

/// Clients that run until this is dropped.
pub struct Traffic {
    runtime: Runtime,
    target: Target,
}

#[derive(Clone)]
struct Target {
    address: IpAddr,
    host: &'static str,
    tls: rustls::ClientConfig,
    seen: Arc<Mutex<Seen>>,
}

impl Traffic {
    /// Prepares clients of this host name.
    pub fn new(browser: &Browser<'_>, host: &'static str) -> Result<Traffic> {
        let outside = browser.cluster.outside()?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(move || setns(&outside, CloneFlags::CLONE_NEWNET).expect("setns"))
            .enable_all()
            .build()?;
        let mut roots = rustls::RootCertStore::empty();
        for root in CertificateDer::pem_file_iter(&browser.roots)? {
            roots.add(root?)?;
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        // A resumed session would not show a renewed certificate.
        tls.resumption = rustls::client::Resumption::disabled();
        let target = Target {
            address: browser.address,
            host,
            tls,
            seen: Arc::default(),
        };
        Ok(Traffic { runtime, target })
    }

    /// Starts a POST on a new connection every 50 ms, whether or not the last has been answered.
    pub fn with_new_connections(self) -> Traffic {
        self.keep("new connections", async |target| {
            loop {
                let target = target.clone();
                tokio::spawn(async move {
                    let post = async { target.post1(&mut target.http1().await?).await };
                    target.note("new connections", post).await
                });
                sleep(2 * PAUSE).await;
            }
        });
        self
    }

    /// Starts POSTs on one connection of each HTTP version, which is replaced only after the server has announced its end.
    pub fn with_kept_connections(self) -> Traffic {
        self.keep("HTTP/1.1", async |target| {
            let mut sender = target.http1().await?;
            loop {
                if sender.ready().await.is_err() {
                    sender = target.http1().await?;
                }
                target.note("HTTP/1.1", target.post1(&mut sender)).await;
                sleep(PAUSE).await;
            }
        });
        self.keep("HTTP/2", async |target| {
            let mut sender = target.http2().await?;
            loop {
                let post = async {
                    let url = format!("https://{}/", target.host);
                    let request = || Request::post(&url).body(Full::from("order"));
                    let response = match sender.send_request(request()?).await {
                        // A GOAWAY has told that the server did not take the request, so any client sends it again.
                        Err(error) if was_not_taken(&error) => {
                            sender = target.http2().await?;
                            sender.send_request(request()?).await
                        }
                        response => response,
                    };
                    echoed(response?).await
                };
                target.note("HTTP/2", post).await;
                sleep(PAUSE).await;
            }
        });
        self
    }

    /// Opens a websocket, and a gRPC stream to the path `/grpc`. Neither reconnects.
    pub fn with_streams(self) -> Traffic {
        self.keep("websocket", async |target| {
            let request = Request::get("/")
                .header("host", target.host)
                .header("connection", "upgrade")
                .header("upgrade", "websocket")
                .header("sec-websocket-version", "13")
                .header("sec-websocket-key", "c3RhcmxpbmcgdGVzdCBrZXk=");
            let mut sender = target.http1().await?;
            let response = sender.send_request(request.body(Full::default())?).await?;
            let stream = TokioIo::new(hyper::upgrade::on(response).await?);
            let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
            loop {
                let exchange = async {
                    socket.send(Message::text("tick")).await?;
                    let answer = socket.next().await.context("closed")??;
                    ensure!(answer == Message::text("tick"), "{answer:?}");
                    Ok(())
                };
                ensure!(target.note("websocket", exchange).await, "it has ended");
                sleep(4 * PAUSE).await;
            }
        });
        self.keep("gRPC", async |target| {
            const MESSAGE: Bytes = Bytes::from_static(b"\0\0\0\0\x02\x08\x01");
            let (messages, mut queue) = tokio::sync::mpsc::channel(1);
            let frames = stream::poll_fn(move |context| queue.poll_recv(context));
            let request = Request::post(format!("https://{}/grpc/Echo", target.host))
                .header("content-type", "application/grpc")
                .header("te", "trailers")
                .body(StreamBody::new(frames))?;
            let mut sender = target.http2().await?;
            let mut answers = sender.send_request(request).await?.into_body();
            loop {
                let exchange = async {
                    let frame = Ok::<_, Infallible>(Frame::data(MESSAGE));
                    messages.send(frame).await.ok().context("closed")?;
                    let answer = answers.frame().await.context("closed")??;
                    ensure!(answer.data_ref() == Some(&MESSAGE), "{answer:?}");
                    Ok(())
                };
                ensure!(target.note("gRPC", exchange).await, "it has ended");
                sleep(4 * PAUSE).await;
            }
        });
        self
    }

    fn keep<F>(&self, kind: &'static str, client: impl FnOnce(Target) -> F)
    where
        F: Future<Output = Result<Infallible>> + Send + 'static,
    {
        let target = self.target.clone();
        target.change(|seen| seen.answers.insert(kind, Vec::new()));
        let client = client(target.clone());
        self.runtime.spawn(async move {
            let Err(error) = client.await;
            target.change(|seen| seen.failures.push(format!("{kind}: {error:#}")));
        });
    }

    /// What the clients have seen so far.
    pub fn seen(&self) -> Seen {
        self.target.change(|seen| seen.clone())
    }

    /// Waits until each client has had answers to requests sent from now on. Fails if any request has ever failed.
    pub fn flows(&self) -> Result<()> {
        let now = Instant::now();
        let failures = eventually("all clients get answers", DEADLINE, || {
            let seen = self.seen();
            for (kind, answers) in &seen.answers {
                let new = answers.iter().filter(|(sent, _)| *sent > now).count();
                ensure!(new >= 3 || !seen.failures.is_empty(), "{kind} has {new}");
            }
            Ok(seen.failures)
        })?;
        ensure!(failures.is_empty(), "requests failed: {failures:#?}");
        Ok(())
    }

    /// The time from `fault` to the first answer to a later request.
    pub fn back_after(&self, fault: Instant) -> Result<Duration> {
        eventually("requests succeed again", DEADLINE, || {
            let seen = self.seen();
            let answers = seen.answers.values().flatten();
            let later = answers.filter(|(sent, _)| *sent > fault);
            let first = later.map(|(_, answered)| *answered - fault).min();
            first.with_context(|| format!("{:?}", seen.failures.last()))
        })
    }
}

impl Target {
    fn change<T>(&self, change: impl FnOnce(&mut Seen) -> T) -> T {
        change(&mut self.seen.lock().expect("no client panics"))
    }

    /// Records the outcome of a request, and returns whether it succeeded.
    async fn note(&self, kind: &'static str, request: impl Future<Output = Result<()>>) -> bool {
        let sent = Instant::now();
        let outcome = timeout(PATIENCE, request).await;
        let outcome = outcome.unwrap_or_else(|late| Err(late.into()));
        self.change(|seen| match &outcome {
            Ok(()) => (seen.answers.entry(kind).or_default()).push((sent, Instant::now())),
            Err(error) => seen.failures.push(format!("{kind}: {error:#}")),
        });
        outcome.is_ok()
    }

    async fn connect(&self, protocol: &str) -> Result<TokioIo<TlsStream<TcpStream>>> {
        let mut tls = self.tls.clone();
        tls.alpn_protocols = vec![protocol.into()];
        let stream = TcpStream::connect((self.address, 443)).await?;
        stream.set_nodelay(true)?;
        let connector = TlsConnector::from(Arc::new(tls));
        let stream = (connector.connect(ServerName::try_from(self.host)?, stream)).await?;
        let chain = stream.get_ref().1.peer_certificates().context("no chain")?;
        self.change(|seen| seen.certificates.insert(chain[0].to_vec()));
        Ok(TokioIo::new(stream))
    }

    async fn http1(&self) -> Result<http1::SendRequest<Full<Bytes>>> {
        let (sender, connection) = http1::handshake(self.connect("http/1.1").await?).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    async fn http2<B>(&self) -> Result<http2::SendRequest<B>>
    where
        B: hyper::body::Body<Data = Bytes, Error = Infallible> + Send + Unpin + 'static,
    {
        let stream = self.connect("h2").await?;
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn post1(&self, sender: &mut http1::SendRequest<Full<Bytes>>) -> Result<()> {
        let request = Request::post("/").header("host", self.host);
        echoed(sender.send_request(request.body("order".into())?).await?).await
    }
}

fn was_not_taken(error: &hyper::Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref::<h2::Error>());
    let is_graceful = |it: &h2::Error| it.is_go_away() && it.reason() == Some(h2::Reason::NO_ERROR);
    error.is_canceled() || cause.is_some_and(is_graceful)
}

async fn echoed(response: Response<Incoming>) -> Result<()> {
    let status = response.status();
    let body = response.into_body().collect().await?.to_bytes();
    let body = String::from_utf8_lossy(&body);
    ensure!(body.contains(r#""body":"order""#), "{status} {body}");
    Ok(())
}
