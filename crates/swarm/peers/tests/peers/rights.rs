//! Who can connect, and what a connection reaches.

use crate::support::{LAYER, LIMITS, Node, Relay, Swarm, Then, identity, tar};
use images::Digest;
use peers::channel::Connection;
use pki::{CertificateAuthority, Credentials};
use std::io;
use test_support::eventually;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use wire::pb::peers::reply::Kind as Answer;
use wire::pb::peers::request::Kind as Asked;
use wire::pb::peers::{Reply, Request};

async fn connect(from: &Credentials, to: &Node) -> io::Result<Connection> {
    Connection::open(from, &to.source.node, &to.source.addr, LIMITS.stall).await
}

async fn ask(connection: &mut Connection, asked: Asked) -> io::Result<Answer> {
    connection.send(&Request { kind: Some(asked) }).await?;
    loop {
        match connection.receive::<Reply>().await?.kind.unwrap() {
            Answer::Wait(_) => {}
            answer => return Ok(answer),
        }
    }
}

#[tokio::test]
async fn a_node_gets_only_the_image_that_it_was_granted() {
    let swarm = Swarm::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| swarm.node(name));
    let (granted, private) = (a.build("x"), a.build("y"));
    swarm.grant(&b, &granted);
    let refusal = async |from: &Node, asked: Asked| {
        let mut connection = connect(&from.credentials, &a).await.unwrap();
        match ask(&mut connection, asked).await.unwrap() {
            Answer::Refused(why) => why,
            answer => panic!("{answer:?}"),
        }
    };
    let image = |id: &str| Asked::Image(id.into());
    let layer = |name| Asked::Layer(Digest::of(&tar(name)).to_string());
    let absent = refusal(&b, image(Digest::of(b"absent").as_str())).await;
    assert_eq!(refusal(&b, image(private.as_str())).await, absent);
    assert_eq!(refusal(&c, image(granted.as_str())).await, absent);
    for name in ["", "x", granted.short()] {
        refusal(&b, image(name)).await;
    }
    refusal(&b, layer('x')).await;

    for (asked, is_served) in [
        (layer('x'), true),
        (layer('y'), false),
        (
            Asked::CompressedLayer(Digest::of(&tar('y')).to_string()),
            false,
        ),
        (image(private.as_str()), false),
    ] {
        let mut connection = connect(&b.credentials, &a).await.unwrap();
        let answer = ask(&mut connection, image(granted.as_str())).await.unwrap();
        let Answer::Offer(offer) = answer else {
            panic!("{answer:?}");
        };
        connection.read_exact(offer.config_size).await.unwrap();
        match ask(&mut connection, asked).await.unwrap() {
            Answer::Blob(_) if is_served => {
                let blob = connection.read_exact(offer.layers[0].blob).await.unwrap();
                assert!(blob == tar('x'));
            }
            answer => assert!(!is_served && matches!(answer, Answer::Refused(_))),
        }
    }

    swarm.leader().is_down = true;
    let why = refusal(&b, image(granted.as_str())).await;
    assert!(why.contains("cannot ask the leader"), "{why}");
}

#[tokio::test]
async fn a_busy_node_does_not_ask_the_leader() {
    let swarm = Swarm::new();
    let [a, b] = ["a", "b"].map(|name| swarm.node(name));
    let id = a.build("x");
    swarm.grant(&b, &id);
    let mut open = Vec::new();
    for is_busy in [false, false, true] {
        let mut connection = connect(&b.credentials, &a).await.unwrap();
        let answer = ask(&mut connection, Asked::Image(id.to_string())).await;
        assert_eq!(matches!(answer.unwrap(), Answer::Busy(_)), is_busy);
        open.push(connection);
    }
    assert_eq!(swarm.leader().asked.len(), 2);
}

#[tokio::test]
async fn two_nodes_do_not_wait_for_each_other() {
    let swarm = Swarm::new();
    let [a, b] = ["a", "b"].map(|name| swarm.node(name));
    let id = a.build("x");
    swarm.grant(&a, &id);
    let relay = Relay::new(&a, LAYER / 2, Then::Hold).await;
    let sources = [&relay.source];
    let in_return = async {
        eventually("b asks a", || !swarm.leader().asked.is_empty()).await;
        let mut connection = connect(&a.credentials, &b).await.unwrap();
        let answer = ask(&mut connection, Asked::Image(id.to_string())).await;
        assert!(matches!(answer, Ok(Answer::Busy(_))), "{answer:?}");
        relay.release();
    };
    let (fetched, ()) = tokio::join!(swarm.fetch(&b, &id, &sources), in_return);
    fetched.unwrap();
}

#[tokio::test]
async fn a_reference_that_is_not_shared_is_unknown() {
    let swarm = Swarm::new();
    let (node, image) = (swarm.node("a"), format!("web@{}", Digest::of(b"web")));
    assert_eq!(node.peers.fetch(&image, &|_| {}).await, Ok(None));
}

#[tokio::test]
async fn only_nodes_of_this_swarm_connect() {
    let swarm = Swarm::new();
    let [a, b] = ["a", "b"].map(|name| swarm.node(name));
    let id = a.build("x");
    swarm.grant(&b, &id);
    let foreign = CertificateAuthority::create().unwrap();
    let roots = swarm.ca.cert_pem.clone() + &foreign.cert_pem;
    for (ca, cluster) in [(&foreign, "swarm"), (&swarm.ca, "other")] {
        let stranger = Credentials::new(identity(ca, &roots, cluster, "b")).unwrap();
        let attempt = async {
            let mut connection = connect(&stranger, &a).await?;
            ask(&mut connection, Asked::Image(id.to_string())).await
        };
        attempt.await.unwrap_err();
    }

    let mut anonymous = (*pki::tls::anonymous(&roots).unwrap()).clone();
    anonymous.alpn_protocols.clear();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(anonymous));
    let tcp = TcpStream::connect(&a.source.addr).await.unwrap();
    let mut tls = connector
        .connect("a".try_into().unwrap(), tcp)
        .await
        .unwrap();
    let closed = tokio::time::timeout(LIMITS.stall / 2, tls.read_u8()).await;
    closed.expect("it waits for a request").unwrap_err();
    assert!(swarm.leader().asked.is_empty());

    let as_another = Connection::open(&b.credentials, "c", &a.source.addr, LIMITS.stall);
    assert!(as_another.await.is_err());
}

#[tokio::test]
async fn connections_follow_a_rotation_of_the_ca() {
    let swarm = Swarm::new();
    let [a, b, left_behind] = ["a", "b", "c"].map(|name| swarm.node(name));
    let (old, new) = (&swarm.ca, &CertificateAuthority::create().unwrap());
    let both = old.cert_pem.clone() + &new.cert_pem;
    let renew = |node: &Node, ca, roots: &str| {
        let renewed = identity(ca, roots, "swarm", &node.source.node);
        node.credentials.replace(renewed).unwrap();
    };
    renew(&a, old, &both);
    renew(&b, new, &both);
    swarm.fetch(&b, &a.build("x"), &[&a.source]).await.unwrap();

    renew(&a, new, &new.cert_pem);
    renew(&left_behind, old, &both);
    let id = a.build("y");
    swarm.fetch(&b, &id, &[&a.source]).await.unwrap();
    let refused = swarm.fetch(&left_behind, &id, &[&a.source]).await;
    refused.unwrap_err();
}
