//! Measures DNS throughput and latency over UDP on loopback, for names in the zone and for forwarded names.
//!
//! `cargo run --release -p network --example dns_load`

use network::dns::{Names, Resolver, Sockets, Upstreams, Zone};
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;

const CLIENTS: usize = 32;
const TIME: Duration = Duration::from_secs(3);
/// `web A`
const QUESTION: &[u8] = b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x03web\0\0\x01\0\x01";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut names = Names::default();
    let addresses = (1..=5).map(|last| [10, 0, 1, last].into());
    let addresses = addresses.collect();
    names.addresses.insert("web".to_owned(), addresses);
    let (_server, server) = start(Zone(vec![names.into()]), Upstreams::given([]))?;
    let (_forwarder, forwarder) = start(Zone::default(), Upstreams::given([server]))?;
    measure("known", server).await?;
    measure("forwarded", forwarder).await
}

fn start(
    zone: Zone,
    upstreams: Upstreams,
) -> Result<(Resolver, SocketAddr), Box<dyn Error + Send + Sync>> {
    let sockets = Sockets::open(Ipv4Addr::LOCALHOST.into())?;
    let at = (Ipv4Addr::LOCALHOST, sockets.port()).into();
    let (_, zone) = watch::channel(Arc::new(zone));
    Ok((Resolver::start(sockets, zone, upstreams)?, at))
}

async fn measure(what: &str, at: SocketAddr) -> Result<(), Box<dyn Error + Send + Sync>> {
    let start = Instant::now();
    let clients: JoinSet<_> = (0..CLIENTS).map(|_| client(at, start + TIME)).collect();
    let mut times = Vec::new();
    for client in clients.join_all().await {
        times.extend(client?);
    }
    let rate = times.len() as f64 / start.elapsed().as_secs_f64();
    times.sort();
    let part = |percent: usize| times[(times.len() - 1) * percent / 100];
    println!(
        "{what}: {rate:.0}/s, half within {:?}, 99 % within {:?}",
        part(50),
        part(99)
    );
    Ok(())
}

async fn client(at: SocketAddr, end: Instant) -> std::io::Result<Vec<Duration>> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    socket.connect(at).await?;
    let (mut times, mut reply) = (Vec::new(), [0; 512]);
    while Instant::now() < end {
        let start = Instant::now();
        socket.send(QUESTION).await?;
        let length = socket.recv(&mut reply).await?;
        assert!(length > QUESTION.len(), "a reply with addresses");
        times.push(start.elapsed());
    }
    Ok(times)
}
