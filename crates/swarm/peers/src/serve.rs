//! Serves images. A connection reaches the layers of one image, and only if the leader grants it to that node.

use crate::channel::{Connection, PIECE};
use crate::{Peers, compressed};
use images::{ImageId, Outgoing};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use wire::pb::peers::reply::Kind as Answer;
use wire::pb::peers::request::Kind as Asked;
use wire::pb::peers::{LayerSize, Offer, Reply, Request, Signal};

/// The nodes that get one image from this node at a time, or wait for it. More would only share the same link.
pub(crate) const RECEIVERS_PER_IMAGE: usize = 2;
/// The uploads of all images at a time. With two, one large image would hold up all others.
const MAX_UPLOADS: usize = 4;
/// The connections at a time, which bounds memory and descriptors. Further ones wait in the kernel's queue.
const MAX_CONNECTIONS: usize = 256;
/// The pause after `accept` fails, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How often a waiting receiver hears from this node within its time limit.
const SIGNALS_PER_STALL: u32 = 10;

/// Limits the uploads.
pub(crate) struct Uploads {
    /// Counts waiting receivers too. They do not count in `all`: two nodes that fetch from each other would deadlock.
    by_image: Mutex<BTreeMap<ImageId, Arc<Semaphore>>>,
    all: Semaphore,
}

impl Default for Uploads {
    fn default() -> Uploads {
        Uploads {
            by_image: Mutex::default(),
            all: Semaphore::new(MAX_UPLOADS),
        }
    }
}

impl Uploads {
    fn is_full(&self, id: &ImageId) -> bool {
        let by_image = isolation::lock(&self.by_image);
        by_image
            .get(id)
            .is_some_and(|it| it.available_permits() == 0)
    }

    fn admit(&self, id: &ImageId) -> Option<OwnedSemaphorePermit> {
        let mut by_image = isolation::lock(&self.by_image);
        by_image.retain(|_, receivers| Arc::strong_count(receivers) > 1);
        let receivers = by_image.entry(id.clone());
        let receivers = receivers.or_insert_with(|| Arc::new(Semaphore::new(RECEIVERS_PER_IMAGE)));
        Arc::clone(receivers).try_acquire_owned().ok()
    }
}

/// An image that a node is allowed to get now.
struct Upload<'a> {
    image: Outgoing,
    _permits: (OwnedSemaphorePermit, SemaphorePermit<'a>),
}

fn refused(why: impl ToString) -> Answer {
    Answer::Refused(why.to_string())
}

async fn reply(connection: &mut Connection, answer: Answer) -> io::Result<()> {
    connection.send(&Reply { kind: Some(answer) }).await
}

impl Peers {
    /// Serves other nodes until the future is dropped, which closes the port and all connections.
    pub async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                Some(_) = connections.join_next() => continue,
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
            };
            let (tcp, addr) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection from another node");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let peers = self.clone();
            connections.spawn(isolation::plain::boxed(async move {
                let served = async {
                    let stall = peers.limits.stall;
                    let connection = Connection::accept(&peers.credentials, tcp, stall).await?;
                    peers.answer(connection).await
                };
                if let Err(error) = served.await {
                    tracing::debug!(%addr, %error, "a connection from another node ended");
                }
            }));
        }
    }

    async fn answer(&self, mut connection: Connection) -> io::Result<()> {
        let id = match connection.receive::<Request>().await?.kind {
            Some(Asked::Image(id)) => id,
            Some(Asked::Round(request)) => return self.serve_round(connection, request).await,
            Some(Asked::Lease(copy)) => {
                return self
                    .serve_primary(connection, copy.into(), crate::StandbyHost::grant)
                    .await;
            }
            Some(Asked::LastRound(copy)) => {
                let decide = crate::StandbyHost::fetch_last_round;
                return self.serve_primary(connection, copy.into(), decide).await;
            }
            Some(Asked::Volume(request)) => return self.serve_volume(connection, request).await,
            _ => return reply(&mut connection, refused("it expects an image's ID")).await,
        };
        let node = connection.peer().clone();
        let mut admission = std::pin::pin!(self.admit(&node, &id));
        let pause = self.limits.stall / SIGNALS_PER_STALL;
        let upload = loop {
            match tokio::time::timeout(pause, &mut admission).await {
                Ok(Ok(upload)) => break upload,
                Ok(Err(answer)) => return reply(&mut connection, answer).await,
                Err(_) => reply(&mut connection, Answer::Wait(Signal {})).await?,
            }
        };
        // The receiver syncs each layer before it asks for the next, and the image before it closes the connection.
        connection.set_stall(self.limits.wait);
        let mut bytes = 0;
        let sent = send(&mut connection, &upload.image, &mut bytes).await;
        tracing::info!(image = %id, %node, bytes, "sent layers to another node");
        sent
    }

    /// Waits until the image can be sent. A node that the leader does not name learns at most that this one is busy.
    async fn admit(&self, node: &model::NodeId, id: &str) -> Result<Upload<'_>, Answer> {
        let id: ImageId = id
            .parse()
            .map_err(|_| refused("it expects an image's ID"))?;
        // Waiting nodes ask often, which must not load the leader. Two nodes must not wait for each other.
        if self.uploads.is_full(&id) || self.flights.is_asking(node.as_str(), &id) {
            return Err(Answer::Busy(Signal {}));
        }
        match self.ask(self.directory.may_fetch(node, id.as_str())).await {
            Ok(true) => {}
            Ok(false) => return Err(refused("the leader does not grant the image to this node")),
            Err(status) => {
                let why = status.message();
                return Err(refused(format!("it cannot ask the leader: {why}")));
            }
        }
        let of_image = self.uploads.admit(&id).ok_or(Answer::Busy(Signal {}))?;
        self.flights.ended(&id).await;
        let images = self.images.clone();
        let image = isolation::plain::spawn_blocking(move || images.send(&id)).await;
        let image = image.map_err(refused)?.map_err(refused)?;
        let image = image.ok_or_else(|| refused("it does not have the image"))?;
        let of_all = self.uploads.all.acquire().await.map_err(refused)?;
        Ok(Upload {
            image,
            _permits: (of_image, of_all),
        })
    }
}

/// Sends the offer, and then the requested layers until the connection ends. Adds their sizes to `bytes`.
async fn send(connection: &mut Connection, image: &Outgoing, bytes: &mut u64) -> io::Result<()> {
    let sizes = image.sizes().map(|size| LayerSize {
        blob: size.blob,
        tar: size.tar,
    });
    let offer = Offer {
        config_size: image.config.len() as u64,
        layers: sizes.collect(),
        compresses: true,
    };
    reply(connection, Answer::Offer(offer)).await?;
    connection.write(&image.config).await?;
    let mut piece = vec![0; PIECE];
    loop {
        let (opened, compresses) = match connection.receive::<Request>().await?.kind {
            Some(Asked::Layer(diff_id)) => (image.open(&diff_id), false),
            Some(Asked::CompressedLayer(diff_id)) => (image.open(&diff_id), true),
            _ => (Ok(None), false),
        };
        let (file, mut left) = match opened {
            Ok(Some((file, size))) => (file, size),
            Ok(None) => return reply(connection, refused("the image has no such layer")).await,
            Err(error) => return reply(connection, refused(error)).await,
        };
        reply(connection, Answer::Blob(Signal {})).await?;
        if compresses {
            compressed::send(connection, file, left, bytes).await?;
            continue;
        }
        let mut file = tokio::fs::File::from_std(file);
        while left > 0 {
            let piece = &mut piece[..left.min(PIECE as u64) as usize];
            file.read_exact(piece).await?;
            connection.write(piece).await?;
            left -= piece.len() as u64;
            *bytes += piece.len() as u64;
        }
    }
}
