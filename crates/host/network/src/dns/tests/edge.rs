//! Tests the resolver on 127.0.0.1, with mock upstream servers.

use super::{question, text, zone};
use crate::dns::answer::Transport;
use crate::dns::message::{Code, Question};
use crate::dns::resolver::Limits;
use crate::dns::sockets::{read_message, write_message};
use crate::dns::{Resolver, Sockets, Upstreams, Zone};
use crate::plane::parts::Names;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A timeout that is long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// How a mock server behaves.
#[derive(Clone, Copy)]
enum Behavior {
    /// Resolves every name, with long replies.
    Resolves,
    Answers(Code),
    /// Replies that the name does not exist.
    NxDomain,
    Silent,
}

/// A resolver with its zone, and the servers behind it.
struct Fixture {
    at: SocketAddr,
    zone: watch::Sender<Arc<Zone>>,
    resolver: Resolver,
    _servers: JoinSet<()>,
}

fn fixture(behaviors: &[Behavior]) -> Fixture {
    let limits = Limits {
        sockets: 4,
        waiting: 8,
        patience: Duration::from_millis(300),
        idle: Duration::from_millis(600),
    };
    fixture_with(behaviors, limits)
}

fn fixture_with(behaviors: &[Behavior], limits: Limits) -> Fixture {
    let mut servers = JoinSet::new();
    let addresses: Vec<_> = behaviors
        .iter()
        .map(|behavior| serve(*behavior, &mut servers))
        .collect();
    let (sender, zone) = watch::channel(Arc::new(zone("web 10.0.1.2")));
    let sockets = sockets();
    let at = (Ipv4Addr::LOCALHOST, sockets.port()).into();
    let upstreams = Upstreams::given(addresses);
    let resolver = Resolver::start_with(sockets, zone, upstreams, limits).unwrap();
    Fixture {
        at,
        zone: sender,
        resolver,
        _servers: servers,
    }
}

fn sockets() -> Sockets {
    Sockets::open(Ipv4Addr::LOCALHOST.into()).unwrap()
}

fn serve(behavior: Behavior, tasks: &mut JoinSet<()>) -> SocketAddr {
    let sockets = sockets();
    let at = (Ipv4Addr::LOCALHOST, sockets.port()).into();
    let udp = UdpSocket::from_std(sockets.udp).unwrap();
    let tcp = TcpListener::from_std(sockets.tcp).unwrap();
    tasks.spawn(async move {
        let mut buffer = [0; 4096];
        loop {
            let (length, client) = udp.recv_from(&mut buffer).await.unwrap();
            if let Some(reply) = reply(behavior, &buffer[..length], true) {
                // A forged reply must be ignored.
                let mut forged = reply.clone();
                forged[0] ^= 1;
                udp.send_to(&forged, client).await.unwrap();
                udp.send_to(&reply, client).await.unwrap();
            }
        }
    });
    tasks.spawn(async move {
        loop {
            let (mut stream, _) = tcp.accept().await.unwrap();
            let message = read_message(&mut stream, u16::MAX).await.unwrap();
            if let Some(reply) = reply(behavior, &message, false) {
                write_message(&mut stream, &reply).await.unwrap();
            }
        }
    });
    at
}

fn reply(behavior: Behavior, message: &[u8], datagram: bool) -> Option<Vec<u8>> {
    let question = Question::read(message).unwrap();
    match behavior {
        Behavior::Silent => None,
        Behavior::Answers(code) => Some(question.reply(code, &[], 512)),
        Behavior::NxDomain => {
            let mut reply = question.reply(Code::Done, &[], 512);
            reply[3] |= 3;
            Some(reply)
        }
        Behavior::Resolves if datagram => Some(question.truncated()),
        Behavior::Resolves => {
            let address = crate::dns::message::Record::Address([192, 0, 2, 1].into());
            Some(question.reply(Code::Done, &[address], 512))
        }
    }
}

impl Fixture {
    async fn query_udp(&self, query: &str) -> String {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        socket.send_to(&question(query), self.at).await.unwrap();
        let mut reply = [0; 4096];
        let length = timeout(TIMEOUT, socket.recv(&mut reply)).await;
        text(&reply[..length.expect("a reply").unwrap()])
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.at).await.unwrap()
    }
}

/// Returns `None` if the connection is closed.
async fn ask(stream: &mut TcpStream, query: &str) -> Option<String> {
    write_message(stream, &question(query)).await.ok()?;
    next(stream).await
}

async fn next(stream: &mut TcpStream) -> Option<String> {
    let reply = timeout(TIMEOUT, read_message(stream, u16::MAX)).await;
    reply.expect("a reply or EOF").ok().map(|it| text(&it))
}

#[tokio::test]
async fn answers_over_both_transports() {
    let fixture = fixture(&[Behavior::Resolves]);
    assert_eq!(fixture.query_udp("web A").await, "NOERROR 10.0.1.2");
    let mut stream = fixture.connect().await;
    for (query, expected) in [
        ("web A", "NOERROR 10.0.1.2"),
        ("web AAAA", "NOERROR"),
        ("example.org A", "NOERROR 192.0.2.1"),
        ("web A", "NOERROR 10.0.1.2"),
    ] {
        let response = ask(&mut stream, query).await;
        assert_eq!(response.as_deref(), Some(expected), "{query}");
    }
    // The client sees that the reply is truncated, and retries over TCP.
    assert_eq!(fixture.query_udp("example.org A").await, "NOERROR TC");
}

#[tokio::test]
async fn a_query_that_has_waited_for_the_resolver_is_answered_from_its_zone() {
    let sockets = sockets();
    let at = (Ipv4Addr::LOCALHOST, sockets.port());
    let mut stream = TcpStream::connect(at).await.unwrap();
    let query = question("web A");
    write_message(&mut stream, &query).await.unwrap();
    let zone = Arc::new(zone("web 10.0.1.2"));
    let _names = Names::start(sockets, &zone, Upstreams::given([])).unwrap();
    assert_eq!(next(&mut stream).await.unwrap(), "NOERROR 10.0.1.2");
}

#[tokio::test]
async fn a_failed_query_goes_to_the_next_server() {
    let next = Behavior::Answers(Code::Done);
    for first in [
        Behavior::Silent,
        Behavior::Answers(Code::Failed),
        Behavior::Answers(Code::Refused),
    ] {
        let fixture = fixture(&[first, next]);
        assert_eq!(fixture.query_udp("example.org A").await, "NOERROR");
        let response = ask(&mut fixture.connect().await, "example.org A").await;
        assert_eq!(response.as_deref(), Some("NOERROR"));
    }
}

#[tokio::test]
async fn a_closed_upstream_port_fails_without_a_timeout() {
    // A socket connected to another address holds the port, and the kernel refuses datagrams sent to it.
    let closed = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let server = closed.local_addr().unwrap();
    closed.connect(server).await.unwrap();
    let (upstreams, question) = (Upstreams::given([server]), question("example.org A"));
    let query = timeout(TIMEOUT, upstreams.ask(server, &question, Transport::Udp)).await;
    let error = query
        .expect("the query fails before the timeout")
        .unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn a_silent_server_is_queried_last_and_retried_by_one_query() {
    let mut tasks = JoinSet::new();
    let [silent, other] =
        [Behavior::Silent, Behavior::NxDomain].map(|behavior| serve(behavior, &mut tasks));
    let (upstreams, question) = (Upstreams::given([silent, other]), question("example.org A"));
    upstreams
        .ask(other, &question, Transport::Udp)
        .await
        .unwrap();
    let start = tokio::time::Instant::now();
    let query = upstreams.ask(silent, &question, Transport::Udp);
    timeout(Duration::from_millis(1), query).await.unwrap_err();
    for (seconds, first) in [(0, silent), (10, other), (60, silent), (60, other)] {
        let now = start + Duration::from_secs(seconds);
        assert_eq!(upstreams.in_order(now)[0], first, "after {seconds} s");
    }
}

#[tokio::test]
async fn nxdomain_from_a_server_is_final() {
    let fixture = fixture(&[Behavior::NxDomain, Behavior::Answers(Code::Done)]);
    assert_eq!(fixture.query_udp("example.org A").await, "NXDOMAIN");
}

#[tokio::test]
async fn servfail_is_returned_if_no_server_answers() {
    for behaviors in [
        &[][..],
        &[Behavior::Silent; 2],
        &[Behavior::Answers(Code::Refused)],
    ] {
        let fixture = fixture(behaviors);
        assert_eq!(fixture.query_udp("example.org A").await, "SERVFAIL");
        assert_eq!(fixture.query_udp("web A").await, "NOERROR 10.0.1.2");
    }
}

#[tokio::test]
async fn zone_updates_apply_to_the_next_query() {
    let fixture = fixture(&[]);
    assert_eq!(fixture.query_udp("web A").await, "NOERROR 10.0.1.2");
    fixture.zone.send_replace(Arc::new(zone("web 10.0.1.3")));
    assert_eq!(fixture.query_udp("web A").await, "NOERROR 10.0.1.3");
}

#[tokio::test]
async fn pending_upstream_queries_do_not_block_local_names() {
    let fixture = fixture(&[Behavior::Silent]);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    for _ in 0..20 {
        let message = question("example.org A");
        socket.send_to(&message, fixture.at).await.unwrap();
    }
    assert_eq!(fixture.query_udp("web A").await, "NOERROR 10.0.1.2");
    let mut codes = Vec::new();
    for _ in 0..20 {
        let mut reply = [0; 512];
        let length = timeout(TIMEOUT, socket.recv(&mut reply)).await;
        codes.push(text(&reply[..length.unwrap().unwrap()]));
    }
    // Eight queries may wait. The others are refused immediately.
    for code in ["REFUSED", "SERVFAIL"] {
        assert!(codes.iter().any(|it| it == code), "{codes:?}");
    }
}

#[tokio::test]
async fn idle_connections_are_closed_and_block_no_client() {
    let fixture = fixture(&[]);
    let mut idle = Vec::new();
    for _ in 0..8 {
        idle.push(fixture.connect().await);
    }
    let response = ask(&mut fixture.connect().await, "web A").await;
    assert_eq!(response.as_deref(), Some("NOERROR 10.0.1.2"));
    for mut stream in idle {
        assert_eq!(next(&mut stream).await, None);
    }
}

#[tokio::test]
async fn an_invalid_message_closes_the_connection() {
    let fixture = fixture(&[]);
    for invalid in [&[][..], &[0; 5], &[0xff; 100], &[0; 5000]] {
        let mut stream = fixture.connect().await;
        write_message(&mut stream, invalid).await.unwrap();
        assert_eq!(next(&mut stream).await, None);
    }
}

#[tokio::test]
async fn dropping_the_resolver_closes_its_sockets() {
    let fixture = fixture(&[]);
    let mut stream = fixture.connect().await;
    assert!(ask(&mut stream, "web A").await.is_some());
    drop(fixture.resolver);
    assert_eq!(next(&mut stream).await, None);
    let free = async {
        while UdpSocket::bind(fixture.at).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, free)
        .await
        .expect("the port is free again");
}
