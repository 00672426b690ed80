//! Nodes on loopback, a directory that the test controls, and a relay that counts and interrupts.

use async_trait::async_trait;
use images::{Commit, Config, ImageId, Images};
use model::cluster::RootCa;
use model::{NodeId, Role};
use peers::{Directory, Limits, Peers};
use pki::{CertificateAuthority, Credentials, Identity, Issued};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tempfile::TempDir;
use test_support::{DEADLINE, in_time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tonic::Status;
use wire::pb::image_directory::{Source, Sources};

/// The bytes of each layer that do not compress, which are half of it.
pub(crate) const LAYER: usize = 400_000;
/// Nothing times out on a busy machine, and a fetch ends after one pass without a source.
pub(crate) const LIMITS: Limits = Limits {
    stall: DEADLINE,
    retry: Duration::ZERO,
    wait: DEADLINE,
};

/// What the leader knows.
#[derive(Default)]
pub(crate) struct Leader {
    pub(crate) sources: Vec<Source>,
    /// Nodes and images.
    pub(crate) granted: BTreeSet<(String, String)>,
    pub(crate) is_down: bool,
    /// Each holder and receiver that it was asked about.
    pub(crate) asked: Vec<(String, String)>,
}

struct AskedBy(String, Arc<Mutex<Leader>>);

#[async_trait]
impl Directory for AskedBy {
    async fn find(&self, image: &str) -> Result<Sources, Status> {
        if image.contains('@') {
            return Err(Status::permission_denied("no service has run it"));
        }
        let sources = self.1.lock().unwrap().sources.clone();
        let id = image.to_owned();
        Ok(Sources { id, sources })
    }

    async fn may_fetch(&self, node: &NodeId, id: &str) -> Result<bool, Status> {
        let mut leader = self.1.lock().unwrap();
        leader.asked.push((self.0.clone(), node.to_string()));
        match leader.is_down {
            true => Err(Status::unavailable("an election")),
            false => Ok(leader.granted.contains(&(node.to_string(), id.into()))),
        }
    }
}

pub(crate) fn identity(ca: &RootCa, roots: &str, cluster: &str, node: &str) -> Identity {
    let key = pki::new_key().unwrap();
    let issued = Issued {
        node: &node.into(),
        role: Role::Worker,
        cluster: &cluster.into(),
        validity: Duration::from_secs(3600),
    };
    let request = pki::signing_request(&key).unwrap();
    let signer = CertificateAuthority::load(ca).unwrap();
    Identity::new(roots.into(), signer.issue(&request, &issued).unwrap(), key).unwrap()
}

pub(crate) struct Swarm {
    pub(crate) ca: RootCa,
    leader: Arc<Mutex<Leader>>,
}

impl Swarm {
    pub(crate) fn new() -> Swarm {
        Swarm {
            ca: CertificateAuthority::create().unwrap(),
            leader: Arc::default(),
        }
    }

    pub(crate) fn leader(&self) -> MutexGuard<'_, Leader> {
        self.leader.lock().unwrap()
    }

    pub(crate) fn node(&self, name: &str) -> Node {
        self.node_with(name, LIMITS)
    }

    pub(crate) fn node_with(&self, name: &str, limits: Limits) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let images = Images::open(dir.path(), Config::default()).unwrap();
        let identity = identity(&self.ca, &self.ca.cert_pem, "swarm", name);
        let credentials = Arc::new(Credentials::new(identity).unwrap());
        let directory = Arc::new(AskedBy(name.into(), self.leader.clone()));
        let peers = Peers::new(images.clone(), credentials.clone(), directory, limits);
        let listener = peers::channel::listen(([127, 0, 0, 1], 0).into()).unwrap();
        let source = Source {
            node: name.into(),
            addr: listener.local_addr().unwrap().to_string(),
            hostname: name.into(),
            partial: false,
        };
        tokio::spawn(peers.clone().serve(listener));
        Node {
            dir,
            images,
            credentials,
            peers,
            source,
        }
    }

    pub(crate) fn grant(&self, node: &Node, id: &ImageId) {
        let right = (node.source.node.clone(), id.to_string());
        self.leader().granted.insert(right);
    }

    /// Lets `node` fetch the image from these sources.
    pub(crate) async fn fetch(
        &self,
        node: &Node,
        id: &ImageId,
        sources: &[&Source],
    ) -> Result<(), String> {
        self.grant(node, id);
        self.leader().sources = sources.iter().copied().cloned().collect();
        let fetched = in_time("the fetch", node.peers.fetch(id.as_str(), &|_| {})).await;
        let fetched = fetched.map_err(|error| {
            let names_port = error.text.contains("open TCP port");
            assert!(names_port || !error.is_port_closed, "{error:?}");
            error.text
        })?;
        assert_eq!(fetched.as_ref(), Some(id));
        Ok(())
    }
}

pub(crate) struct Node {
    pub(crate) dir: TempDir,
    pub(crate) images: Images,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) peers: Peers,
    pub(crate) source: Source,
}

/// Random bytes that depend only on the name, and then as many zeros.
fn content(name: char) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    let mut bytes = vec![0; 2 * LAYER];
    for word in bytes[..LAYER].chunks_mut(size_of::<u64>()) {
        hasher.write_u32(name.into());
        word.copy_from_slice(&hasher.finish().to_le_bytes());
    }
    bytes
}

/// A layer with one file of this name.
pub(crate) fn tar(name: char) -> Vec<u8> {
    let mut header = tar::Header::new_ustar();
    header.set_size(2 * LAYER as u64);
    header.set_mode(0o644);
    header.set_uid(rustix::process::getuid().as_raw().into());
    header.set_gid(rustix::process::getgid().as_raw().into());
    header.set_mtime(0);
    let (mut tar, content) = (tar::Builder::new(Vec::new()), content(name));
    tar.append_data(&mut header, name.to_string(), &content[..])
        .unwrap();
    tar.into_inner().unwrap()
}

impl Node {
    /// Creates an image with a layer for each letter.
    pub(crate) fn build(&self, layers: &str) -> ImageId {
        let commit = |parent, name| {
            let commit = Commit {
                parent,
                reference: Some(layers.into()),
                ..Commit::default()
            };
            Some(self.images.commit(&tar(name)[..], commit).unwrap())
        };
        layers.chars().fold(None, commit).unwrap()
    }

    /// Asserts that the image has exactly the files of [`Node::build`].
    pub(crate) fn has(&self, id: &ImageId, layers: &str) {
        let lower = self.images.rootfs(id).unwrap().lower;
        assert_eq!(lower.len(), layers.len());
        for (dir, name) in lower.iter().rev().zip(layers.chars()) {
            let found = std::fs::read(dir.join(name.to_string())).unwrap();
            assert!(found == content(name), "{name}");
        }
    }
}

/// What a relay does once a connection has carried its limit.
#[derive(Clone, Copy)]
pub(crate) enum Then {
    Close,
    /// It passes nothing on until [`Relay::release`].
    Hold,
}

/// Stands between receivers and a source.
pub(crate) struct Relay {
    pub(crate) source: Source,
    sent: Arc<AtomicUsize>,
    released: watch::Sender<bool>,
}

impl Relay {
    pub(crate) async fn counting(node: &Node) -> Relay {
        Relay::new(node, usize::MAX, Then::Close).await
    }

    pub(crate) async fn new(node: &Node, limit: usize, then: Then) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = Relay {
            source: Source {
                addr: listener.local_addr().unwrap().to_string(),
                ..node.source.clone()
            },
            sent: Arc::default(),
            released: watch::Sender::new(false),
        };
        let (sent, released) = (relay.sent.clone(), relay.released.subscribe());
        let target = node.source.addr.clone();
        tokio::spawn(async move {
            while let Ok((receiver, _)) = listener.accept().await {
                let source = TcpStream::connect(&target).await.unwrap();
                let (mut requests, mut to_receiver) = receiver.into_split();
                let (mut answers, mut to_source) = source.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_source).await });
                let (sent, mut released) = (sent.clone(), released.clone());
                tokio::spawn(async move {
                    let (mut buffer, mut total) = (vec![0; 16 << 10], 0);
                    while let Ok(count @ 1..) = answers.read(&mut buffer).await {
                        total += count;
                        let passes = match then {
                            _ if total <= limit => true,
                            Then::Close => false,
                            Then::Hold => released.wait_for(|it| *it).await.is_ok(),
                        };
                        sent.fetch_add(count, Ordering::Relaxed);
                        if !passes || to_receiver.write_all(&buffer[..count]).await.is_err() {
                            break;
                        }
                    }
                });
            }
        });
        relay
    }

    pub(crate) fn release(&self) {
        self.released.send_replace(true);
    }

    /// The number of layers that the source has sent. One that travels uncompressed counts twice.
    pub(crate) fn layers(&self) -> usize {
        self.sent.load(Ordering::Relaxed) / LAYER
    }
}
