use crate::{Limits, Server};
use model::route::Route;
use model::routing::{
    Backends, RoutedService, RouterSettings, RouterUpdate, RoutingItem, ServedCertificate,
};
use model::secret_or_config::SecretOrConfigData;
use model::site_certificate::PrivateKey;
use model::{SecretOrConfig, SecretOrConfigKind, SecretOrConfigSpec};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use test_support::{DEADLINE, Output, in_time};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;

/// A limit that a test waits for.
pub(super) const SHORT: Duration = Duration::from_millis(200);
/// A limit that no test reaches.
const NEVER: Duration = DEADLINE.saturating_mul(2);
pub(super) const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

pub(super) struct Router {
    pub(super) server: Server,
    pub(super) http: SocketAddr,
    pub(super) https: SocketAddr,
    pub(super) log: Output,
    pub(super) ca: CertifiedIssuer<'static, KeyPair>,
}

pub(super) fn authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Router {
    pub(super) fn new() -> Router {
        Router::with(|_| {})
    }

    pub(super) fn with(change: impl FnOnce(&mut Limits)) -> Router {
        let mut limits = Limits {
            threads: 1,
            connections: 100,
            client_requests: usize::MAX,
            encoders: 100,
            guesses: 100,
            handshake: NEVER,
            head: NEVER,
            idle: NEVER,
            stall: NEVER,
            hedge: NEVER,
            connect: NEVER,
            silence: NEVER,
            avoid: NEVER,
            fresh: NEVER,
            queue: NEVER,
            gap: NEVER,
            queued: 100,
        };
        change(&mut limits);
        let [plain, tls] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let (http, https, log) = (
            plain.local_addr().unwrap(),
            tls.local_addr().unwrap(),
            Output::default(),
        );
        let server =
            Server::with_limits(vec![plain], vec![tls], Box::new(log.clone()), limits).unwrap();
        let ca =
            CertifiedIssuer::self_signed(authority("root"), KeyPair::generate().unwrap()).unwrap();
        Router {
            server,
            http,
            https,
            log,
            ca,
        }
    }

    pub(super) fn put(&self, item: RoutingItem) -> Vec<String> {
        let mut update = RouterUpdate::default();
        update.routing.put.push(item);
        self.server.apply(update)
    }

    /// Sets the routes and the tasks of the service `web`. The routes get the tasks' port.
    pub(super) fn serve(&self, routes: &[&str], tasks: &[&Task]) -> Vec<String> {
        self.server.apply(web(routes, tasks, &[]))
    }

    pub(super) fn trust_loopback(&self) {
        let trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()];
        self.put(RoutingItem::Router(Arc::new(RouterSettings {
            trusted_proxies,
            ..RouterSettings::default()
        })));
    }

    pub(super) fn secret(&self, name: &str, data: &str) -> Vec<String> {
        let spec = SecretOrConfigSpec {
            data: SecretOrConfigData(data.as_bytes().into()),
            ..SecretOrConfigSpec::default()
        };
        let (kind, meta) = (SecretOrConfigKind::Secret, model::Meta::default());
        self.put(RoutingItem::Secret(Arc::new(SecretOrConfig {
            id: name.into(),
            kind,
            meta,
            spec: Arc::new(spec),
        })))
    }

    pub(super) fn certify(&self, host: &str) {
        let key = KeyPair::generate().unwrap();
        let chain_pem = CertificateParams::new([host.into()])
            .unwrap()
            .signed_by(&key, &self.ca)
            .unwrap()
            .pem();
        let served = ServedCertificate {
            host: host.into(),
            chain_pem,
            key: PrivateKey(key.serialize_pem()),
        };
        self.put(RoutingItem::Certificate(Arc::new(served)));
    }

    pub(super) async fn connect(&self) -> Peer {
        Peer::new(TcpStream::connect(self.http).await.unwrap())
    }

    pub(super) async fn send(&self, text: &str) -> Peer {
        let mut client = self.connect().await;
        client.send(text).await;
        client
    }

    /// The response to one request on a new connection.
    pub(super) async fn ask(&self, text: &str) -> Message {
        self.send(text).await.message().await
    }

    pub(super) fn connector(&self, protocol: &str) -> tokio_rustls::TlsConnector {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.ca.der().clone()).unwrap();
        let builder = rustls::ClientConfig::builder_with_provider(Arc::new(
            rustls::crypto::ring::default_provider(),
        ));
        let mut config = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        Arc::new(config).into()
    }

    pub(super) async fn tls(
        &self,
        name: &'static str,
        protocol: &str,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.https).await?;
        in_time(
            "a handshake",
            self.connector(protocol)
                .connect(name.try_into().unwrap(), stream),
        )
        .await
    }
}

pub(super) fn web(routes: &[&str], tasks: &[&Task], canaries: &[&Task]) -> RouterUpdate {
    let port = tasks.first().map_or(1, |it| it.address.port());
    let route = |text: &&str| {
        let with_port = format!("{text},port={port}");
        let mut route = Route::parse(
            "",
            if text.contains("redirect=") {
                text
            } else {
                &with_port
            },
        )
        .unwrap();
        for secret in route.auth.iter_mut().chain(&mut route.cert) {
            secret.id = Some(secret.name.as_str().into());
        }
        route
    };
    let (routes, canaries) = (
        routes.iter().map(route).collect(),
        canaries.iter().map(|it| it.id.as_str().into()).collect(),
    );
    let mut update = RouterUpdate::default();
    update
        .routing
        .put
        .push(RoutingItem::Service(Arc::new(RoutedService {
            stack: String::new(),
            id: "web".into(),
            name: "web".into(),
            routes,
            canaries,
            upstreams: Vec::new(),
        })));
    let tasks = tasks
        .iter()
        .map(|it| (it.id.as_str().into(), it.address.ip()))
        .collect();
    update.backends.push(Backends {
        service: "web".into(),
        tasks,
        expects_task: false,
    });
    update
}

/// A request for `a.test`. Each of `fields` ends with a line break.
pub(super) fn get(path: &str, fields: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: a.test\r\n{fields}\r\n")
}

pub(super) const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\n\r\ndata";
pub(super) const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n";

/// Tasks with one port and different addresses. Each refuses connections until it listens.
pub(super) fn closed_tasks<const N: usize>() -> [Task; N] {
    let bind = |number: usize, port| {
        let socket = TcpSocket::new_v4().ok()?;
        socket
            .bind((Ipv4Addr::new(127, 0, 35, number as u8 + 1), port).into())
            .ok()?;
        Some(Task {
            id: format!("task{number}"),
            address: socket.local_addr().ok()?,
            bound: Some(socket),
            listener: None,
        })
    };
    let attempt = |_| {
        let first = bind(0, 0)?;
        let port = first.address.port();
        let all = [Some(first)]
            .into_iter()
            .chain((1..N).map(|number| bind(number, port)));
        all.collect::<Option<Vec<_>>>()?.try_into().ok()
    };
    (0..100).find_map(attempt).expect("a free port")
}

pub(super) fn tasks<const N: usize>() -> [Task; N] {
    closed_tasks().map(Task::listening)
}

pub(super) struct Task {
    pub(super) id: String,
    pub(super) address: SocketAddr,
    bound: Option<TcpSocket>,
    listener: Option<Arc<TcpListener>>,
}

impl Task {
    pub(super) fn listening(mut self) -> Task {
        self.listener = Some(Arc::new(self.bound.take().unwrap().listen(64).unwrap()));
        self
    }

    pub(super) fn listener(&self) -> Arc<TcpListener> {
        self.listener.clone().unwrap()
    }

    /// Fills the queue of the listener, after which the kernel answers no SYN, like a dead host.
    pub(super) async fn fall_silent(&self) -> TcpStream {
        socket2::SockRef::from(&*self.listener()).listen(0).unwrap();
        TcpStream::connect(self.address).await.unwrap()
    }

    pub(super) async fn accept(&self) -> Peer {
        Peer::new(
            in_time("a connection", self.listener().accept())
                .await
                .unwrap()
                .0,
        )
    }

    /// Answers each request with the task's ID and then the request.
    pub(super) fn echo(&self) {
        let (listener, id) = (self.listener(), self.id.clone());
        isolation::plain::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut peer, id) = (Peer::new(stream), id.clone());
                isolation::plain::spawn(async move {
                    while !peer.is_closed().await {
                        let request = peer.message().await;
                        let body = format!("{}{}", request.head, request.text());
                        let fields = format!(
                            "task: {id}\r\nserver: echo\r\ncontent-length: {}",
                            body.len()
                        );
                        peer.send(&format!("HTTP/1.1 200 OK\r\n{fields}\r\n\r\n{body}"))
                            .await;
                    }
                });
            }
        });
    }
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

impl Message {
    pub(super) fn status(&self) -> u16 {
        self.head[9..12].parse().unwrap()
    }

    /// The values of the fields with this name, joined by `|`.
    pub(super) fn field(&self, name: &str) -> String {
        let values = self
            .head
            .lines()
            .filter_map(|it| it.strip_prefix(name)?.strip_prefix(": "));
        values.collect::<Vec<_>>().join("|")
    }

    pub(super) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    /// The request that [`Task::echo`] got.
    pub(super) fn echoed(&self) -> Message {
        let (head, body) = self
            .text()
            .split_once("\r\n\r\n")
            .unwrap_or_else(|| panic!("{}", self.head));
        Message {
            head: head.into(),
            body: body.into(),
        }
    }
}

/// One end of an HTTP/1 connection.
pub(super) struct Peer<S = TcpStream>(pub(super) BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Peer<S> {
    pub(super) fn new(stream: S) -> Peer<S> {
        Peer(BufReader::new(stream))
    }

    pub(super) async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub(super) async fn ask(&mut self, text: &str) -> Message {
        self.send(text).await;
        self.message().await
    }

    pub(super) async fn line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(
            in_time("a line", self.0.read_line(&mut line))
                .await
                .unwrap(),
            0,
            "closed"
        );
        line
    }

    pub(super) async fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        in_time("bytes", self.0.read_exact(&mut bytes))
            .await
            .unwrap();
        bytes
    }

    pub(super) async fn head(&mut self) -> Message {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head += &self.line().await;
        }
        Message {
            head,
            body: Vec::new(),
        }
    }

    pub(super) async fn chunk(&mut self) -> Vec<u8> {
        let size = usize::from_str_radix(self.line().await.trim(), 16).unwrap();
        let chunk = self.bytes(size).await;
        assert_eq!(self.line().await, "\r\n");
        chunk
    }

    pub(super) async fn message(&mut self) -> Message {
        let mut message = self.head().await;
        message.body = self
            .bytes(message.field("content-length").parse().unwrap_or(0))
            .await;
        while message.field("transfer-encoding") == "chunked"
            && let chunk @ [_, ..] = &self.chunk().await[..]
        {
            message.body.extend(chunk);
        }
        message
    }

    /// Waits for the next byte or the end.
    pub(super) async fn is_closed(&mut self) -> bool {
        in_time("a byte or the end", self.0.fill_buf())
            .await
            .map_or(true, <[u8]>::is_empty)
    }
}
