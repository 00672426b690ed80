//! Tests the resolver on 127.0.0.1, with mock upstream servers.

use super::{question, text, zone};
use crate::dns::answer::Transport;
use crate::dns::message::{Code, Question};
use crate::dns::resolver::Limits;
use crate::dns::sockets::{read_message, write_message};
use crate::dns::{Resolver, Sockets, Upstreams, Zone};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A timeout that is long enough for a busy machine.
const LONG: Duration = Duration::from_secs(20);

/// How a mock server behaves.
#[derive(Clone, Copy)]
enum Behavior {
    /// Resolves every name, with long replies.
    Knows,
    Answers(Code),
    /// Replies that the name does not exist.
    Denies,
    Silent,
}

/// A resolver with its zone, and the servers behind it.
struct Lab {
    at: SocketAddr,
    zone: watch::Sender<Arc<Zone>>,
    resolver: Resolver,
    _servers: JoinSet<()>,
}

fn lab(behaviors: &[Behavior]) -> Lab {
    let limits = Limits {
        sockets: 4,
        waiting: 8,
        patience: Duration::from_millis(300),
        idle: Duration::from_millis(600),
    };
    lab_with(behaviors, limits)
}

fn lab_with(behaviors: &[Behavior], limits: Limits) -> Lab {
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
    Lab {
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
        Behavior::Denies => {
            let mut reply = question.reply(Code::Done, &[], 512);
            reply[3] |= 3;
            Some(reply)
        }
        Behavior::Knows if datagram => Some(question.truncated()),
        Behavior::Knows => {
            let address = crate::dns::message::Record::Address([192, 0, 2, 1].into());
            Some(question.reply(Code::Done, &[address], 512))
        }
    }
}

impl Lab {
    async fn by_udp(&self, asked: &str) -> String {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        socket.send_to(&question(asked), self.at).await.unwrap();
        let mut reply = [0; 4096];
        let length = timeout(LONG, socket.recv(&mut reply)).await;
        text(&reply[..length.expect("a reply").unwrap()])
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.at).await.unwrap()
    }
}

/// Returns `None` if the connection is closed.
async fn ask(stream: &mut TcpStream, asked: &str) -> Option<String> {
    write_message(stream, &question(asked)).await.ok()?;
    next(stream).await
}

async fn next(stream: &mut TcpStream) -> Option<String> {
    let reply = timeout(LONG, read_message(stream, u16::MAX)).await;
    reply.expect("a reply or an end").ok().map(|it| text(&it))
}

#[tokio::test]
async fn answers_over_both_transports() {
    let lab = lab(&[Behavior::Knows]);
    assert_eq!(lab.by_udp("web A").await, "NOERROR 10.0.1.2");
    let mut stream = lab.connect().await;
    for (asked, expected) in [
        ("web A", "NOERROR 10.0.1.2"),
        ("web AAAA", "NOERROR"),
        ("example.org A", "NOERROR 192.0.2.1"),
        ("web A", "NOERROR 10.0.1.2"),
    ] {
        let answered = ask(&mut stream, asked).await;
        assert_eq!(answered.as_deref(), Some(expected), "{asked}");
    }
    // The client sees that the reply is truncated, and retries over TCP.
    assert_eq!(lab.by_udp("example.org A").await, "NOERROR TC");
}

#[tokio::test]
async fn the_next_server_is_asked() {
    let next = Behavior::Answers(Code::Done);
    for first in [
        Behavior::Silent,
        Behavior::Answers(Code::Failed),
        Behavior::Answers(Code::Refused),
    ] {
        let lab = lab(&[first, next]);
        assert_eq!(lab.by_udp("example.org A").await, "NOERROR");
        let answered = ask(&mut lab.connect().await, "example.org A").await;
        assert_eq!(answered.as_deref(), Some("NOERROR"));
    }
}

#[tokio::test]
async fn a_server_that_refuses_costs_no_time() {
    // A socket connected to another address holds the port, and the kernel refuses datagrams sent to it.
    let closed = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let server = closed.local_addr().unwrap();
    closed.connect(server).await.unwrap();
    let (upstreams, question) = (Upstreams::given([server]), question("example.org A"));
    let asked = timeout(LONG, upstreams.ask(server, &question, Transport::Udp)).await;
    let error = asked.expect("it is not waited for").unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn a_silent_server_is_asked_last_and_tried_again_by_one_question() {
    let mut tasks = JoinSet::new();
    let [silent, other] =
        [Behavior::Silent, Behavior::Denies].map(|behavior| serve(behavior, &mut tasks));
    let (upstreams, question) = (Upstreams::given([silent, other]), question("example.org A"));
    upstreams
        .ask(other, &question, Transport::Udp)
        .await
        .unwrap();
    let start = tokio::time::Instant::now();
    let asked = upstreams.ask(silent, &question, Transport::Udp);
    timeout(Duration::from_millis(1), asked).await.unwrap_err();
    for (seconds, first) in [(0, silent), (10, other), (60, silent), (60, other)] {
        let now = start + Duration::from_secs(seconds);
        assert_eq!(upstreams.in_order(now)[0], first, "after {seconds} s");
    }
}

#[tokio::test]
async fn nxdomain_from_a_server_is_final() {
    let lab = lab(&[Behavior::Denies, Behavior::Answers(Code::Done)]);
    assert_eq!(lab.by_udp("example.org A").await, "NXDOMAIN");
}

#[tokio::test]
async fn without_a_server_that_answers_it_fails() {
    for behaviors in [
        &[][..],
        &[Behavior::Silent; 2],
        &[Behavior::Answers(Code::Refused)],
    ] {
        let lab = lab(behaviors);
        assert_eq!(lab.by_udp("example.org A").await, "SERVFAIL");
        assert_eq!(lab.by_udp("web A").await, "NOERROR 10.0.1.2");
    }
}

#[tokio::test]
async fn a_zone_changes_between_two_questions() {
    let lab = lab(&[]);
    assert_eq!(lab.by_udp("web A").await, "NOERROR 10.0.1.2");
    lab.zone.send_replace(Arc::new(zone("web 10.0.1.3")));
    assert_eq!(lab.by_udp("web A").await, "NOERROR 10.0.1.3");
}

#[tokio::test]
async fn many_open_questions_hold_up_no_known_name() {
    let lab = lab(&[Behavior::Silent]);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    for _ in 0..20 {
        let message = question("example.org A");
        socket.send_to(&message, lab.at).await.unwrap();
    }
    assert_eq!(lab.by_udp("web A").await, "NOERROR 10.0.1.2");
    let mut codes = Vec::new();
    for _ in 0..20 {
        let mut reply = [0; 512];
        let length = timeout(LONG, socket.recv(&mut reply)).await;
        codes.push(text(&reply[..length.unwrap().unwrap()]));
    }
    // Eight queries may wait. The others are refused immediately.
    for code in ["REFUSED", "SERVFAIL"] {
        assert!(codes.iter().any(|it| it == code), "{codes:?}");
    }
}

#[tokio::test]
async fn idle_connections_are_closed_and_block_no_client() {
    let lab = lab(&[]);
    let mut idle = Vec::new();
    for _ in 0..8 {
        idle.push(lab.connect().await);
    }
    let answered = ask(&mut lab.connect().await, "web A").await;
    assert_eq!(answered.as_deref(), Some("NOERROR 10.0.1.2"));
    for mut stream in idle {
        assert_eq!(next(&mut stream).await, None);
    }
}

#[tokio::test]
async fn an_invalid_message_closes_the_connection() {
    let lab = lab(&[]);
    for nonsense in [&[][..], &[0; 5], &[0xff; 100], &[0; 5000]] {
        let mut stream = lab.connect().await;
        write_message(&mut stream, nonsense).await.unwrap();
        assert_eq!(next(&mut stream).await, None);
    }
}

#[tokio::test]
async fn it_ends_when_dropped() {
    let lab = lab(&[]);
    let mut stream = lab.connect().await;
    assert!(ask(&mut stream, "web A").await.is_some());
    drop(lab.resolver);
    assert_eq!(next(&mut stream).await, None);
    let free = async {
        while UdpSocket::bind(lab.at).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(LONG, free).await.expect("the port is free again");
}
