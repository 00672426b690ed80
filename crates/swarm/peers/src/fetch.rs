//! Fetches an image: asks the leader for sources, and tries them in turn. Complete layers are kept between sources.

use crate::channel::Connection;
use crate::flights::Stage;
use crate::serve::RECEIVERS_PER_IMAGE;
use crate::{Peers, compressed};
use backoff::Backoff;
use images::{ImageId, Incoming, LayerSize, ReceiveError};
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tonic::Code;
use wire::pb::image_directory::{Source, Sources};
use wire::pb::peers::reply::Kind as Answer;
use wire::pb::peers::request::Kind as Asked;
use wire::pb::peers::{Offer, Reply, Request};

/// The first pause before the sources are tried again. It doubles, so that waiting nodes do not load the leader.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The longest such pause, before jitter.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The number of failed sources that an error names.
const NAMED_SOURCES: usize = 3;
/// The most characters of a source's reason that are passed on to a task's status.
const MAX_REASON: usize = 300;

/// No node sent the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchError {
    /// Names the nodes, and says what to do.
    pub text: String,
    /// Whether nodes with a session have the image, and none of them accepts connections.
    pub is_port_closed: bool,
}

impl From<String> for FetchError {
    fn from(text: String) -> FetchError {
        let is_port_closed = false;
        FetchError {
            text,
            is_port_closed,
        }
    }
}

/// Why a source did not deliver.
enum Setback {
    /// It serves other nodes.
    Busy,
    /// It let this node wait for too long.
    Slow,
    /// It may work later.
    Failed(String),
    /// It accepts no connection.
    Closed(String),
    /// Another attempt would transfer the same data again, and fail again.
    Useless(String),
    /// This host cannot store the image, whichever source sends it.
    Local(String),
}

impl From<io::Error> for Setback {
    fn from(error: io::Error) -> Setback {
        Setback::Failed(format!("the transfer failed: {error}"))
    }
}

impl From<ReceiveError> for Setback {
    fn from(error: ReceiveError) -> Setback {
        match error {
            ReceiveError::Broken(error) => error.into(),
            ReceiveError::Invalid(why) => damaged(&why),
            ReceiveError::NoRoom { .. } => Setback::Useless(error.to_string()),
            ReceiveError::Store(error) => Setback::Local(error.to_string()),
        }
    }
}

fn damaged(why: &str) -> Setback {
    Setback::Useless(format!(
        "its copy is damaged ({why}); remove the image there, then build or load it again"
    ))
}

/// The last failure of a source.
struct Failure {
    text: String,
    is_final: bool,
    is_closed: bool,
    /// The source was only slow, or fetching the image itself, so its failure says little.
    is_secondary: bool,
    at: Instant,
}

struct Fetch {
    peers: Peers,
    stage: watch::Sender<Stage>,
    incoming: Option<Incoming>,
    /// By node ID.
    failures: BTreeMap<String, Failure>,
    /// Whether a holder has been busy. The nodes that it serves are then about to become sources.
    was_turned_away: bool,
    started: Instant,
    /// Since when no holder has been busy or has delivered a layer.
    idle_since: Instant,
}

/// The work of [`Peers::fetch`].
pub(crate) async fn run(
    peers: Peers,
    image: String,
    stage: watch::Sender<Stage>,
) -> Result<Option<ImageId>, FetchError> {
    let fetch = Fetch {
        peers,
        stage,
        incoming: None,
        failures: BTreeMap::new(),
        was_turned_away: false,
        started: Instant::now(),
        idle_since: Instant::now(),
    };
    fetch.run(&image).await
}

impl Fetch {
    async fn run(mut self, image: &str) -> Result<Option<ImageId>, FetchError> {
        let limits = self.peers.limits;
        let requested = image.parse::<ImageId>().ok();
        let mut pauses = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        let (mut is_first, mut answered) = (true, Instant::now());
        loop {
            if requested.as_ref().is_some_and(|id| self.has(id)) {
                return Ok(requested);
            }
            let found = self.peers.ask(self.peers.directory.find(image)).await;
            let mut is_port_closed = false;
            let obstacle = match found {
                Ok(Sources { id, sources }) => {
                    let id = requested.clone().or(id.parse().ok());
                    let id = id.ok_or_else(|| "the leader sent an invalid image ID".to_owned())?;
                    let holders = sources.iter().filter(|it| !it.partial);
                    let holders: Vec<String> = holders.map(|it| it.node.clone()).collect();
                    if self.try_sources(&id, sources).await? {
                        return Ok(Some(id));
                    }
                    let is_closed = |node| self.failures.get(node).is_some_and(|it| it.is_closed);
                    is_port_closed = !holders.is_empty() && holders.iter().all(is_closed);
                    answered = Instant::now();
                    Some(self.explain())
                }
                Err(status) => match status.code() {
                    // After the first pass over the sources there may have been an election, and nodes have yet to report.
                    Code::NotFound if is_first => return Ok(None),
                    Code::NotFound => Some(self.explain()),
                    // A reference is shared only once its service has run it, which waiting does not bring about.
                    Code::PermissionDenied if requested.is_none() => return Ok(None),
                    Code::PermissionDenied => Some(status.message().to_owned()),
                    _ if answered.elapsed() >= limits.wait => {
                        return Err(format!("cannot ask the leader: {}", status.message()).into());
                    }
                    _ => None,
                },
            };
            match obstacle {
                Some(text) if self.idle_since.elapsed() >= limits.retry => {
                    return Err(FetchError {
                        text,
                        is_port_closed,
                    });
                }
                Some(_) => {}
                None => {
                    self.say("waiting for a leader to locate the image".into());
                    self.idle_since = Instant::now();
                }
            }
            let pause = pauses.next_pause();
            // Nodes that began together must not ask together.
            tokio::time::sleep(pause + backoff::jitter(pause)).await;
            is_first = false;
        }
    }

    fn has(&self, id: &ImageId) -> bool {
        self.peers.images.inspect(id.as_str()).is_ok()
    }

    fn say(&self, text: String) {
        self.stage.send_modify(|stage| stage.text = text);
    }

    fn note_source(&self, node: Option<String>) {
        self.stage.send_modify(|stage| stage.source = node);
    }

    /// Tries each source once, and the one that failed last at the end. Returns whether this node now has the image.
    async fn try_sources(&mut self, id: &ImageId, sources: Vec<Source>) -> Result<bool, String> {
        if self.stage.borrow().id.as_ref() != Some(id) {
            // A reference may come to mean another image.
            self.incoming = None;
            self.failures.clear();
            self.stage.send_modify(|stage| stage.id = Some(id.clone()));
        }
        let is_patient = self.started.elapsed() < self.peers.limits.wait;
        let has_copies = sources.iter().filter(|it| !it.partial).count() > 1;
        // Nodes that asked earlier have the origin's uploads. One that was overtaken there would take a third copy.
        let is_late = sources.len() > RECEIVERS_PER_IMAGE || self.was_turned_away;
        let spares_origin = is_patient && (has_copies || is_late);
        let (mut sources, spared) = in_order(sources, spares_origin);
        sources.retain(|it| !self.failures.get(&it.node).is_some_and(|it| it.is_final));
        sources.sort_by_key(|source| self.failures.get(&source.node).map(|it| it.at));
        // A busy source that is only fetching does not show that any node can deliver.
        let (mut is_busy, mut is_any_busy) = (false, false);
        for source in sources {
            if self.has(id) {
                break;
            }
            if is_any_busy && spared.as_ref() == Some(&source.node) {
                is_busy = true;
                continue;
            }
            self.note_source(Some(source.node.clone()));
            let attempted = self.attempt(id, &source).await;
            self.note_source(None);
            let is_closed = matches!(attempted, Err(Setback::Closed(_)));
            let (why, is_final) = match attempted {
                Ok(()) => return Ok(true),
                Err(Setback::Local(why)) => return Err(why),
                Err(Setback::Busy) => {
                    is_any_busy = true;
                    is_busy |= !source.partial;
                    self.was_turned_away |= !source.partial;
                    continue;
                }
                Err(Setback::Slow) => {
                    let failure = Failure {
                        text: format!("{}: it is too slow", source.hostname),
                        is_final: false,
                        is_closed,
                        is_secondary: true,
                        at: Instant::now(),
                    };
                    self.failures.insert(source.node, failure);
                    // The list of sources is outdated by now.
                    is_busy = true;
                    break;
                }
                Err(Setback::Failed(why) | Setback::Closed(why)) => (why, false),
                Err(Setback::Useless(why)) => (why, true),
            };
            let text = format!("{}: {why}", source.hostname);
            let failure = Failure {
                text,
                is_final,
                is_closed,
                is_secondary: source.partial && !is_final,
                at: Instant::now(),
            };
            if self.failures.insert(source.node, failure).is_none() {
                tracing::warn!(image = %id, source = source.hostname, why, "cannot fetch an image from a node");
            }
        }
        if is_busy {
            self.idle_since = Instant::now();
        }
        Ok(self.has(id))
    }

    async fn attempt(&mut self, id: &ImageId, source: &Source) -> Result<(), Setback> {
        let (limits, Source { node, addr, .. }) = (self.peers.limits, source);
        let opened = Connection::open(&self.peers.credentials, node, addr, limits.stall).await;
        let mut connection = opened.map_err(|error| unreachable(addr, &error))?;
        let request = Asked::Image(id.to_string());
        let Answer::Offer(offer) = self.request(&mut connection, request).await? else {
            return Err(unexpected());
        };
        let name = &source.hostname;
        self.say(format!("fetching image {} from {name}", id.short()));
        let received = self.receive(id, &mut connection, &offer).await;
        // A long transfer that breaks for the first time must not use up the time for retries.
        if !self.failures.contains_key(node) {
            self.idle_since = Instant::now();
        }
        received
    }

    /// The connection stays open until the image is recorded, so the source takes no new receiver before this node can.
    async fn receive(
        &mut self,
        id: &ImageId,
        connection: &mut Connection,
        offer: &Offer,
    ) -> Result<(), Setback> {
        if offer.config_size > Incoming::MAX_CONFIG {
            return Err(damaged("the configuration is too large"));
        }
        let config = connection.read_exact(offer.config_size).await?;
        let mut incoming = match self.incoming.take() {
            Some(incoming) => incoming,
            None => self.peers.images.receive(id, config).await?,
        };
        match self.layers(&mut incoming, connection, offer).await {
            Ok(()) => Ok(incoming.finish().await?),
            Err(setback) => {
                self.incoming = Some(incoming);
                Err(setback)
            }
        }
    }

    async fn layers(
        &mut self,
        incoming: &mut Incoming,
        connection: &mut Connection,
        offer: &Offer,
    ) -> Result<(), Setback> {
        while let Some((position, diff_id)) = incoming.next_missing() {
            let size = offer.layers.get(position);
            let size = size.ok_or_else(|| damaged("a layer is missing"))?;
            let (blob, tar) = (size.blob, size.tar);
            // A blob of another size than its tar is compressed already.
            let compresses = offer.compresses && blob == tar;
            let request = match compresses {
                true => Asked::CompressedLayer(diff_id.to_string()),
                false => Asked::Layer(diff_id.to_string()),
            };
            let Answer::Blob(_) = self.request(connection, request).await? else {
                return Err(unexpected());
            };
            let pieces = match compresses {
                true => compressed::pieces(connection, blob),
                false => connection.pieces(blob),
            };
            incoming.add(LayerSize { blob, tar }, pieces).await?;
            self.idle_since = Instant::now();
        }
        Ok(())
    }

    /// Sends a request, and waits for an answer that grants it.
    async fn request(&self, connection: &mut Connection, asked: Asked) -> Result<Answer, Setback> {
        connection.send(&Request { kind: Some(asked) }).await?;
        let sent = Instant::now();
        loop {
            let answer = connection.receive::<Reply>().await?.kind;
            if matches!(answer, Some(Answer::Wait(_) | Answer::Busy(_))) {
                self.say("waiting for other nodes to pass on the image".into());
            }
            return match answer.ok_or_else(unexpected)? {
                Answer::Wait(_) if sent.elapsed() < self.peers.limits.wait => continue,
                Answer::Wait(_) => Err(Setback::Slow),
                Answer::Busy(_) => Err(Setback::Busy),
                Answer::Refused(why) => {
                    let printable = why.chars().filter(|letter| !letter.is_control());
                    Err(Setback::Failed(printable.take(MAX_REASON).collect()))
                }
                answer => Ok(answer),
            };
        }
    }

    /// Why no source has delivered.
    fn explain(&self) -> String {
        let mut failures: Vec<&Failure> = self.failures.values().collect();
        failures.retain(|failure| !failure.is_secondary);
        failures.sort_by_key(|failure| (!failure.is_final, failure.text.clone()));
        let mut texts: Vec<String> = failures.iter().map(|it| it.text.clone()).collect();
        if texts.is_empty() {
            return "no connected node serves it; start a node that has it, or build or load it again on a manager and \
                    update the service"
                .into();
        }
        if texts.len() > NAMED_SOURCES {
            let more = texts.split_off(NAMED_SOURCES).len();
            texts.push(format!("and {more} more nodes"));
        }
        texts.join("; ")
    }
}

fn unexpected() -> Setback {
    Setback::Failed("it sent an answer that this version does not know".into())
}

fn unreachable(addr: &str, error: &io::Error) -> Setback {
    let port = addr.rsplit(':').next().unwrap_or_default();
    let text = format!("cannot connect to {addr} ({error})");
    match error.kind() {
        // This is how TLS fails.
        io::ErrorKind::InvalidData => {
            Setback::Failed(format!("{text}: run 'starling swarm doctor'"))
        }
        _ => Setback::Closed(format!("{text}: open TCP port {port} between all nodes")),
    }
}

/// Orders the sources, which the leader lists with the complete ones first, and the latest of each kind first.
///
/// Nodes that are still fetching are tried earliest first: that one is this node's parent in the tree. An origin that
/// is spared, so that few copies leave it, comes last, and its ID is returned.
fn in_order(sources: Vec<Source>, spares_origin: bool) -> (Vec<Source>, Option<String>) {
    let (partial, mut ordered): (Vec<_>, Vec<_>) = sources.into_iter().partition(|it| it.partial);
    let origin = ordered.pop_if(|_| spares_origin);
    let spared = origin.as_ref().map(|origin| origin.node.clone());
    ordered.extend(partial.into_iter().rev().chain(origin));
    (ordered, spared)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Capital letters are complete sources.
    fn order(listed: &str, spares_origin: bool) -> String {
        let source = |name: char| Source {
            node: name.into(),
            partial: name.is_lowercase(),
            ..Source::default()
        };
        let (sources, _) = in_order(listed.chars().map(source).collect(), spares_origin);
        sources.into_iter().map(|source| source.node).collect()
    }

    #[test]
    fn holders_come_first_except_for_a_spared_origin() {
        assert_eq!(order("Acb", true), "bcA");
        assert_eq!(order("BAdc", true), "BcdA");
        assert_eq!(order("BAdc", false), "BAcd");
        assert_eq!(order("", true), "");
    }
}
