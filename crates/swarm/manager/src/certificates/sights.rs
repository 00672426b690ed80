//! Finds out where a name leads, by fetching the answer to a challenge as an ACME server would.

use crate::control::LocalControl;
use crate::name_servers::{A, AAAA, Zone};
use futures_util::future::{join, join_all};
use leader::certificates::{CHALLENGES, Sight};
use reqwest::{Client, redirect};
use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::timeout;

/// The time for a name's addresses, and that for its answer. A first order waits for both.
const LIMIT: Duration = Duration::from_secs(3);
/// The addresses of a name that are asked. Few have more.
const MAX_ADDRESSES: usize = 8;
const HTTP_PORT: u16 = 80;

pub(super) async fn look(
    here: &LocalControl,
    hosts: Vec<String>,
    thumbprint: &str,
) -> Vec<(String, Sight)> {
    let own = {
        let view = here.machine.view();
        let floating = view
            .cluster()
            .into_iter()
            .flat_map(|it| &it.routing.addresses);
        let nodes = view.nodes().filter_map(|it| it.status.addr.parse().ok());
        BTreeSet::<IpAddr>::from_iter(nodes.chain(floating.map(|it| it.spec.address.addr())))
    };
    let own = &own;
    let sights = hosts.into_iter().map(|host| async move {
        let addresses = addresses(&host)
            .await
            .into_iter()
            .filter(is_remote)
            .take(MAX_ADDRESSES);
        let answers = addresses.map(|it| fetch(&host, SocketAddr::new(it, HTTP_PORT), thumbprint));
        let answers = join_all(Vec::from_iter(answers)).await;
        (host, combined(&answers, own))
    });
    join_all(Vec::from_iter(sights)).await
}

/// A route's name must not send the leader to its own servers, or to those of its link.
fn is_remote(address: &IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(it) => !(it.is_loopback() || it.is_link_local() || it.is_unspecified()),
        IpAddr::V6(it) => !(it.is_loopback() || it.is_unicast_link_local() || it.is_unspecified()),
    }
}

/// The server may ask any address. One of the swarm's own is not elsewhere, since its router may still be starting.
fn combined(answers: &[Sight], own: &BTreeSet<IpAddr>) -> Sight {
    let mut wrong = answers
        .iter()
        .filter(|it| matches!(it, Sight::Elsewhere(_)))
        .peekable();
    if wrong.peek().is_none() && answers.contains(&Sight::Here) {
        return Sight::Here;
    }
    let foreign = wrong.find(|it| !matches!(it, Sight::Elsewhere(at) if own.contains(at)));
    foreign.copied().unwrap_or_default()
}

/// The addresses at the zone's name servers, since the host's resolver remembers the former ones. That resolver answers
/// for an alias, and where those servers cannot be reached.
async fn addresses(host: &str) -> BTreeSet<IpAddr> {
    let of_zone = async {
        let zone = Zone::around(host).await?;
        let (v4, v6) = join(zone.addresses(host, A), zone.addresses(host, AAAA)).await;
        Some(BTreeSet::from_iter(v4.into_iter().chain(v6).flatten()))
    };
    if let Ok(Some(all)) = timeout(LIMIT, of_zone).await
        && !all.is_empty()
    {
        return all;
    }
    match timeout(LIMIT, tokio::net::lookup_host((host, HTTP_PORT))).await {
        Ok(Ok(all)) => all.map(|it| it.ip()).collect(),
        _ => BTreeSet::new(),
    }
}

/// What one address of the name answers.
async fn fetch(host: &str, address: SocketAddr, thumbprint: &str) -> Sight {
    let token = format!("starling-{}", pki::random::number());
    let (path, expected) = (
        format!("{CHALLENGES}/{token}"),
        format!("{token}.{thumbprint}"),
    );
    let secure = format!("https://{host}{path}");
    // A CDN may redirect to HTTPS, where a server checks no certificate either. Nothing else is followed.
    let redirects = redirect::Policy::custom(move |attempt| {
        match attempt.previous().len() == 1 && attempt.url().as_str() == secure {
            true => attempt.follow(),
            false => attempt.stop(),
        }
    });
    // An error means that rustls has a cryptography provider already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = Client::builder()
        .no_proxy()
        .resolve(host, SocketAddr::new(address.ip(), 0))
        .redirect(redirects)
        .tls_danger_accept_invalid_certs(true)
        .timeout(LIMIT);
    let is_ours = async {
        let url = format!("http://{host}:{}{path}", address.port());
        let (mut answer, mut body) = (client.build()?.get(url).send().await?, Vec::new());
        while body.len() <= expected.len()
            && let Some(chunk) = answer.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok::<_, reqwest::Error>(body == expected.as_bytes())
    };
    match is_ours.await {
        Ok(true) => Sight::Here,
        Err(error) if !is_refusal(&error) => Sight::Unknown,
        _ => Sight::Elsewhere(address.ip()),
    }
}

/// Whether nothing listens there, as on a former server whose site was stopped.
fn is_refusal(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |it| (*it).source());
    causes.any(|it| {
        it.downcast_ref()
            .is_some_and(|it: &io::Error| it.kind() == ErrorKind::ConnectionRefused)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn only_the_answer_of_the_own_account_is_here() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let elsewhere = Sight::Elsewhere(address.ip());
        for (thumbprint, expected) in [("ours", Sight::Here), ("theirs", elsewhere)] {
            let serve = async {
                let (mut stream, mut head) = (
                    BufReader::new(listener.accept().await.unwrap().0),
                    String::new(),
                );
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                assert!(head.contains("host: shop.test"), "{head}");
                let token = head.split(' ').nth(1).unwrap().rsplit('/').next().unwrap();
                let answer = format!("HTTP/1.0 200 OK\r\n\r\n{token}.{thumbprint}");
                stream.write_all(answer.as_bytes()).await.unwrap();
            };
            assert_eq!(
                join(fetch("shop.test", address, "ours"), serve).await.0,
                expected
            );
        }
        drop(listener);
        assert_eq!(fetch("shop.test", address, "ours").await, elsewhere);
    }

    #[test]
    fn a_name_is_here_once_no_address_leads_elsewhere() {
        let [old, node] = [1, 2].map(|it| IpAddr::from([192, 0, 2, it]));
        let seen = |answers: &[Sight]| combined(answers, &[node].into());
        assert_eq!(seen(&[Sight::Here, Sight::Unknown]), Sight::Here);
        assert_eq!(
            seen(&[Sight::Here, Sight::Elsewhere(old)]),
            Sight::Elsewhere(old)
        );
        assert_eq!(seen(&[Sight::Here, Sight::Elsewhere(node)]), Sight::Unknown);
        assert_eq!(seen(&[]), Sight::Unknown);
        for address in ["127.0.0.1", "169.254.0.1", "::ffff:127.0.0.1", "fe80::1"] {
            assert!(!is_remote(&address.parse().unwrap()), "{address}");
        }
    }
}
