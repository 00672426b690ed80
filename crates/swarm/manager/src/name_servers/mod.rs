//! Asks the name servers of a zone what they have, as an ACME server or a client's resolver would.
//!
//! The host's resolvers only tell who those are. Asked for a record too early, they would remember its absence.

mod message;
#[cfg(test)]
mod tests;

pub(crate) use message::{A, AAAA};

use futures_util::future::join_all;
use message::{Data, MAX_REPLY_BYTES, NS, Reply, TXT};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout};

const PORT: u16 = 53;
/// The time for one reply, and how often a query is sent.
const REPLY_LIMIT: Duration = Duration::from_millis(1500);
const ATTEMPTS: usize = 2;
/// As many as the C library uses.
const MAX_RESOLVERS: usize = 3;
/// The name servers of a zone that are asked, and the addresses of each in each family. Few have more.
const MAX_SERVERS: usize = 8;
const MAX_ADDRESSES: usize = 2;
/// The pause between two questions to a server that lacks a record.
const POLL: Duration = Duration::from_secs(1);

/// The name servers of a zone. It has none if they could not be found.
pub(crate) struct Zone {
    apex: String,
    /// Each address, with its server's name.
    servers: Vec<(String, SocketAddr)>,
}

async fn ask(server: SocketAddr, name: &str, kind: u16, recurses: bool) -> Option<Reply> {
    let id = pki::random::bytes();
    let query = message::query(id, name, kind, recurses)?;
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    socket.connect(server).await.ok()?;
    let mut buffer = vec![0; MAX_REPLY_BYTES.into()];
    for _ in 0..ATTEMPTS {
        socket.send(&query).await.ok()?;
        if let Ok(length) = timeout(REPLY_LIMIT, socket.recv(&mut buffer)).await {
            return message::reply(&buffer[..length.ok()?], id, name, kind);
        }
    }
    None
}

fn addresses_in(reply: Option<Reply>) -> impl Iterator<Item = IpAddr> {
    let answers = reply.unwrap_or_default().answers.into_iter();
    answers.filter_map(|(_, data)| match data {
        Data::Address(address) => Some(address),
        _ => None,
    })
}

impl Zone {
    /// Finds them through the host's resolvers.
    pub(crate) async fn find(apex: &str) -> Zone {
        let text = tokio::fs::read_to_string("/etc/resolv.conf").await;
        let text = text.unwrap_or_default();
        let resolvers = text.lines().filter_map(|line| {
            let mut words = line.split_whitespace();
            words.next().filter(|it| *it == "nameserver")?;
            Some(SocketAddr::new(words.next()?.parse().ok()?, PORT))
        });
        let resolvers = Vec::from_iter(resolvers.take(MAX_RESOLVERS));
        Zone::find_through(&resolvers, apex, PORT).await
    }

    /// Finds those of the zone that has this host name, unless that is a top-level domain.
    pub(crate) async fn around(mut name: &str) -> Option<Zone> {
        loop {
            let (_, parent) = name.split_once('.')?;
            let zone = Zone::find(name).await;
            if !zone.servers.is_empty() {
                return Some(zone);
            }
            name = parent;
        }
    }

    async fn find_through(resolvers: &[SocketAddr], apex: &str, port: u16) -> Zone {
        let mut servers = Vec::new();
        for resolver in resolvers.iter().copied() {
            let reply = ask(resolver, apex, NS, true).await.unwrap_or_default();
            let mut questions = Vec::new();
            for (owner, data) in reply.answers {
                if let Data::Server(name) = data
                    && owner == apex
                    && questions.len() < 2 * MAX_SERVERS
                {
                    questions.extend([(name.clone(), A), (name, AAAA)]);
                }
            }
            let replies = questions.iter().map(|it| ask(resolver, &it.0, it.1, true));
            let replies = join_all(Vec::from_iter(replies)).await;
            for ((name, _), reply) in questions.into_iter().zip(replies) {
                let addresses = addresses_in(reply).take(MAX_ADDRESSES);
                servers.extend(addresses.map(|it| (name.clone(), SocketAddr::new(it, port))));
            }
            if !servers.is_empty() {
                break;
            }
        }
        let apex = apex.to_owned();
        Zone { apex, servers }
    }

    /// The reply of each server, if it gives one.
    async fn ask_all(&self, name: &str, kind: u16) -> Vec<Option<Reply>> {
        let replies = self.servers.iter().map(|it| ask(it.1, name, kind, false));
        join_all(Vec::from_iter(replies)).await
    }

    /// The addresses that any server has for a name, or `None` if no server answers for the zone.
    pub(crate) async fn addresses(&self, name: &str, kind: u16) -> Option<Vec<IpAddr>> {
        let mut replies = self.ask_all(name, kind).await;
        replies.retain(|it| it.as_ref().is_some_and(|it| it.is_authoritative));
        (!replies.is_empty()).then(|| replies.into_iter().flat_map(addresses_in).collect())
    }

    /// Why nobody would see a record with this name in the zone, if the servers say so.
    pub(crate) async fn hides(&self, name: &str) -> Option<String> {
        let is_alias = |reply: &Reply, name: &str| {
            (reply.answers.iter()).any(|it| it.0 == name && matches!(it.1, Data::Alias(_)))
        };
        let replies = Vec::from_iter(self.ask_all(name, TXT).await.into_iter().flatten());
        if replies.iter().any(|it| is_alias(it, name)) {
            // The alias of a wildcard gives way to a record, and answers for other names too.
            let sibling = format!("_{name}");
            let others = self.ask_all(&sibling, TXT).await;
            let mut others = others.iter().flatten().peekable();
            return (others.peek().is_some() && !others.any(|it| is_alias(it, &sibling)))
                .then(|| format!("{name} is a CNAME, which is not followed"));
        }
        let below = format!(".{}", self.apex);
        let mut authorities = replies.iter().flat_map(|it| &it.authorities);
        let (zone, _) = authorities.find(|(owner, data)| {
            owner.ends_with(&below) && matches!(data, Data::Server(_) | Data::Apex)
        })?;
        Some(format!("{name} is in the zone {zone}, which is delegated"))
    }

    /// Waits until no server lacks this TXT record. One that never answers for the zone does not count.
    ///
    /// # Errors
    /// Names the servers that still lack it after `limit`.
    pub(crate) async fn shows(
        &self,
        name: &str,
        text: &str,
        limit: Duration,
    ) -> Result<(), String> {
        let (until, wanted) = (Instant::now() + limit, Data::Text(text.into()));
        let mut lacks = vec![false; self.servers.len()];
        loop {
            for (lacks, reply) in lacks.iter_mut().zip(self.ask_all(name, TXT).await) {
                if let Some(reply) = reply.filter(|it| it.is_authoritative) {
                    *lacks = reply.answers.iter().all(|it| it.1 != wanted);
                }
            }
            if !lacks.contains(&true) {
                return Ok(());
            }
            if Instant::now() >= until {
                let late = self.servers.iter().zip(lacks).filter(|it| it.1);
                let mut late = Vec::from_iter(late.map(|(server, _)| server.0.as_str()));
                late.dedup();
                return Err(format!(
                    "{name} has not reached the name server {}",
                    late.join(", ")
                ));
            }
            sleep(POLL).await;
        }
    }
}
