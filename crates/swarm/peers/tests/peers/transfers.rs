//! What travels, from where, and what happens when a source fails.

use crate::support::{LAYER, LIMITS, Node, Relay, Swarm, Then, tar};
use bytes::Bytes;
use futures_util::stream;
use images::{Commit, Config, Digest, ImageId, Images, LayerSize, ReceiveError};
use peers::Limits;
use peers::channel::{Connection, listen};
use std::io::Write;
use std::time::Duration;
use test_support::{eventually, in_time};
use wire::pb::image_directory::Source;
use wire::pb::peers::{self as pb, Reply, Request, Signal, reply, request};

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn only_missing_layers_travel_compressed_and_the_receiver_becomes_a_source() {
    let swarm = Swarm::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| swarm.node(name));
    let id = a.build("xyz");
    // This node has the lowest layer from another blob.
    let compressed = gzip(&tar('x'));
    b.images.commit(&compressed[..], Commit::default()).unwrap();
    let relay = Relay::counting(&a).await;
    let sources = [&relay.source];
    let fetch = || swarm.fetch(&b, &id, &sources);
    assert_eq!(tokio::join!(fetch(), fetch()), (Ok(()), Ok(())));
    fetch().await.unwrap();
    assert_eq!(relay.layers(), 2);
    b.has(&id, "xyz");

    swarm.fetch(&c, &id, &[&b.source]).await.unwrap();
    c.images.gc().unwrap();
    c.has(&id, "xyz");
    let reopened = Images::open(c.dir.path(), Config::default()).unwrap();
    assert!(reopened.inspect(id.as_str()).unwrap().tags.is_empty());
}

#[tokio::test]
async fn after_a_cut_or_a_stall_another_source_sends_the_rest() {
    for then in [Then::Close, Then::Hold] {
        let swarm = Swarm::new();
        let [a, b] = ["a", "b"].map(|name| swarm.node(name));
        let id = a.build("xyz");
        swarm.fetch(&b, &id, &[&a.source]).await.unwrap();
        let limits = match then {
            Then::Close => LIMITS,
            Then::Hold => Limits {
                stall: Duration::from_secs(1),
                retry: LIMITS.wait,
                wait: Duration::from_secs(5),
            },
        };
        let c = swarm.node_with("c", limits);
        let first = Relay::new(&a, LAYER * 3 / 2, then).await;
        let second = Relay::counting(&b).await;
        let sources = [&first.source, &second.source];
        swarm.fetch(&c, &id, &sources).await.unwrap();
        c.has(&id, "xyz");
        // With a short time limit, a busy machine may cause further attempts.
        if matches!(then, Then::Close) {
            assert_eq!(second.layers(), 2);
        }
    }
}

#[tokio::test]
async fn a_source_that_only_says_wait_is_passed_over() {
    let swarm = Swarm::new();
    let [a, slow] = ["a", "slow"].map(|name| swarm.node(name));
    let id = a.build("x");
    let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
    let source = Source {
        addr: listener.local_addr().unwrap().to_string(),
        ..slow.source.clone()
    };
    tokio::spawn(async move {
        let kind = Some(reply::Kind::Wait(Signal {}));
        let wait = Reply { kind };
        while let Ok((tcp, _)) = listener.accept().await {
            let accepted = Connection::accept(&slow.credentials, tcp, LIMITS.stall).await;
            let mut connection = accepted.unwrap();
            while connection.send(&wait).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    });
    let limits = Limits {
        wait: Duration::from_millis(100),
        retry: LIMITS.wait,
        ..LIMITS
    };
    let b = swarm.node_with("b", limits);
    swarm.fetch(&b, &id, &[&source, &a.source]).await.unwrap();
    b.has(&id, "x");
}

/// A source that offers the image with the layer `x`, and sends `data` as that layer.
fn scripted(node: &Node, id: &ImageId, compresses: bool, data: Vec<u8>) -> Source {
    let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
    let source = Source {
        addr: listener.local_addr().unwrap().to_string(),
        ..node.source.clone()
    };
    let (credentials, config) = (node.credentials.clone(), node.images.document(id).unwrap());
    let blob = tar('x').len() as u64;
    let offer = reply::Kind::Offer(pb::Offer {
        config_size: config.len() as u64,
        layers: vec![pb::LayerSize { blob, tar: blob }],
        compresses,
    });
    tokio::spawn(async move {
        let (tcp, _) = listener.accept().await.unwrap();
        let accepted = Connection::accept(&credentials, tcp, LIMITS.stall).await;
        let mut connection = accepted.unwrap();
        for (kind, data) in [(offer, config), (reply::Kind::Blob(Signal {}), data)] {
            let asked = connection.receive::<Request>().await.unwrap().kind;
            assert!(compresses || !matches!(asked, Some(request::Kind::CompressedLayer(_))));
            connection.send(&Reply { kind: Some(kind) }).await.unwrap();
            connection.write(&data).await.unwrap();
        }
    });
    source
}

#[tokio::test]
async fn bad_frames_are_refused_and_an_older_source_is_not_asked_to_compress() {
    let swarm = Swarm::new();
    let [a, b] = ["a", "b"].map(|name| swarm.node(name));
    let id = a.build("x");
    for (data, why) in [(vec![0xff; 4], "too large"), (vec![0; 4], "is invalid")] {
        let source = scripted(&a, &id, true, data);
        let error = swarm.fetch(&b, &id, &[&source]).await.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    let older = scripted(&a, &id, false, tar('x'));
    swarm.fetch(&b, &id, &[&older]).await.unwrap();
    b.has(&id, "x");
}

#[tokio::test]
async fn a_damaged_copy_is_rejected_and_another_is_used() {
    let swarm = Swarm::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| swarm.node(name));
    let id = a.build("xy");
    swarm.fetch(&b, &id, &[&a.source]).await.unwrap();
    let mut blob = tar('y');
    let path = a.dir.path().join("blobs/sha256");
    let path = path.join(Digest::of(&blob).hex());
    blob[LAYER / 2] ^= 1;
    std::fs::write(path, blob).unwrap();

    let error = swarm.fetch(&c, &id, &[&a.source]).await.unwrap_err();
    assert!(error.starts_with("a: its copy is damaged"), "{error}");
    assert!(c.images.list().is_empty());
    let is_empty = |dir| c.dir.path().join(dir).read_dir().unwrap().count() == 0;
    eventually("no files", || is_empty("tmp") && is_empty("layers")).await;
    let sources = [&a.source, &b.source];
    swarm.fetch(&c, &id, &sources).await.unwrap();
    c.has(&id, "xy");
}

#[tokio::test]
async fn a_sender_cannot_change_the_image_or_exceed_its_sizes() {
    let swarm = Swarm::new();
    let [a, b] = ["a", "b"].map(|name| swarm.node(name));
    let (id, other) = (a.build("x"), a.build("y"));
    let config = |id| a.images.document(id).unwrap();
    let swapped = b.images.receive(&id, config(&other)).await;
    assert!(matches!(swapped, Err(ReceiveError::Invalid(_))));

    let mut incoming = b.images.receive(&id, config(&id)).await.unwrap();
    let size = tar('x').len() as u64;
    let mut add = async |bytes: Vec<u8>, tar: u64| {
        let blob = bytes.len() as u64;
        let pieces = stream::iter([Ok(Bytes::from(bytes))]);
        incoming.add(LayerSize { blob, tar }, pieces).await
    };
    let empty = flate2::GzBuilder::new().extra(vec![0; 60_000]);
    let empty = empty.write(Vec::new(), flate2::Compression::fast());
    let padding = empty.finish().unwrap().repeat(30);
    for (bytes, tar) in [
        ([gzip(&tar('x')), padding].concat(), size),
        (tar('y'), size),
        ([tar('x'), vec![0]].concat(), size),
        ([tar('x'), vec![0]].concat(), size - 1),
        (gzip(&tar('x')), size / 2),
        (Vec::new(), 0),
    ] {
        let added = add(bytes, tar).await;
        assert!(matches!(added, Err(ReceiveError::Invalid(_))), "{added:?}");
    }
    let added = add(gzip(&tar('x')), u64::MAX).await;
    assert!(matches!(added, Err(ReceiveError::NoRoom { .. })));
    add(gzip(&tar('x')), size).await.unwrap();
    incoming.finish().await.unwrap();
    b.has(&id, "x");
}

#[tokio::test]
async fn two_copies_leave_the_origin_for_ten_nodes() {
    let swarm = Swarm::new();
    let origin = swarm.node("n0");
    let id = origin.build("x");
    let relay = Relay::new(&origin, LAYER / 2, Then::Hold).await;
    swarm.leader().sources = vec![relay.source.clone()];
    let mut fetches = Vec::new();
    for number in 1..=10 {
        let node = swarm.node(&format!("n{number}"));
        swarm.grant(&node, &id);
        let (peers, image) = (node.peers.clone(), id.to_string());
        let fetch = tokio::spawn(async move { peers.fetch(&image, &|_| {}).await });
        let pair = (format!("n{}", (number - 1) / 2), format!("n{number}"));
        eventually("its parent in a binary tree", || {
            swarm.leader().asked.contains(&pair)
        })
        .await;
        let partial = Source {
            partial: true,
            ..node.source.clone()
        };
        swarm.leader().sources.insert(1, partial);
        fetches.push((node, fetch));
    }
    relay.release();
    for (node, fetch) in &mut fetches {
        in_time("the fetch", fetch).await.unwrap().unwrap();
        node.has(&id, "x");
    }
    assert_eq!(relay.layers(), 2);
}

#[tokio::test]
async fn a_third_node_leaves_the_origin_to_the_two_that_asked_before_it() {
    let swarm = Swarm::new();
    let [origin, a, b, c] = ["origin", "a", "b", "c"].map(|name| swarm.node(name));
    let id = origin.build("x");
    swarm.fetch(&a, &id, &[&origin.source]).await.unwrap();
    let relay = Relay::counting(&origin).await;
    // The leader has not yet heard that `a` has the image.
    let [a, b] = [&a, &b].map(|node| Source {
        partial: true,
        ..node.source.clone()
    });
    let sources = [&relay.source, &b, &a];
    swarm.fetch(&c, &id, &sources).await.unwrap();
    assert_eq!(relay.layers(), 0);

    let late = swarm.node("late");
    let sources = [&relay.source, &b, &b];
    swarm.fetch(&late, &id, &sources).await.unwrap();
    assert_eq!(relay.layers(), 1, "no other node could deliver");
}

#[tokio::test]
async fn errors_say_what_to_do() {
    let swarm = Swarm::new();
    let [a, b] = ["a", "b"].map(|name| swarm.node(name));
    let id = a.build("x");
    let error = swarm.fetch(&b, &id, &[]).await.unwrap_err();
    assert!(error.contains("build or load it again"), "{error}");

    // A port that is bound without listening refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let addr = closed.local_addr().unwrap();
    let source = Source {
        addr: addr.to_string(),
        ..a.source.clone()
    };
    let error = swarm.fetch(&b, &id, &[&source]).await.unwrap_err();
    let remedy = format!("open TCP port {} between all nodes", addr.port());
    assert!(error.starts_with("a: cannot connect"), "{error}");
    assert!(error.ends_with(&remedy), "{error}");
    let error = b.peers.fetch(id.as_str(), &|_| {}).await.unwrap_err();
    assert!(error.is_port_closed, "{error:?}");
}
