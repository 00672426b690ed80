//! The target of a move: it pulls the volume from the source, and reports how far it is.

use super::send::socket_pair;
use super::{Key, Moves, blocking};
use engine::{Engine, Transfer};
use model::moves::{Image, News, Pass, Progress, Source};
use peers::VolumeConnection;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// How long the source is tried, whose daemon may be restarting, and the pause between attempts.
const CONNECT_LIMIT: Duration = Duration::from_secs(20);
const CONNECT_AGAIN: Duration = Duration::from_millis(250);
/// The pause between reports of progress.
const PROGRESS_PERIOD: Duration = Duration::from_secs(1);

/// The parts of the order that change.
type Ordered = (Source, Pass);

/// Dropping it ends the transfer and deletes the copy, unless that is sealed.
pub(crate) struct Receiving {
    ordered: watch::Sender<Ordered>,
    transfer: Arc<Transfer>,
    _task: AbortOnDropHandle<()>,
}

impl Receiving {
    pub(crate) fn update(&self, source: Source, pass: Pass) {
        self.ordered.send_modify(|ordered| {
            // A new leader may not know the address yet.
            let addr = source.addr.or(ordered.0.addr);
            *ordered = (Source { addr, ..source }, pass);
        });
    }
}

impl Drop for Receiving {
    fn drop(&mut self) {
        self.transfer.is_canceled.store(true, SeqCst);
    }
}

fn progress(transfer: &Transfer) -> Progress {
    let (bytes, total) = (transfer.bytes.load(Relaxed), transfer.total.load(Relaxed));
    Progress {
        bytes,
        // Blocks that change are received more than once.
        total: if total == 0 { 0 } else { total.max(bytes) },
        checked: transfer.steps.load(Relaxed),
    }
}

pub(crate) fn copied(pass: Pass, transfer: &Transfer) -> News {
    let mut progress = progress(transfer);
    progress.total = progress.bytes;
    News::Copied { pass, progress }
}

/// Runs a step of the first pass. If the last pass is ordered meanwhile, an earlier daemon has reported the first one.
/// Its copy is gone, and the tasks must not stay stopped while the whole volume is copied again.
async fn unless_last<T>(
    order: &watch::Receiver<Ordered>,
    step: impl Future<Output = T>,
) -> io::Result<T> {
    let mut order = order.clone();
    let last = async { drop(order.wait_for(|it| it.1 == Pass::Last).await) };
    tokio::select! {
        biased;
        () = last => Err(io::Error::other(
            "the daemon was restarted and has lost the first copy: start the move again",
        )),
        done = step => Ok(done),
    }
}

impl Moves {
    /// `if_full` is added to the error of a full disk.
    pub(crate) fn receiving(
        &self,
        key: &Key,
        source: Source,
        pass: Pass,
        images: Vec<Image>,
        if_full: &'static str,
    ) -> Receiving {
        let (ordered, order) = watch::channel((source, pass));
        let transfer = Arc::<Transfer>::default();
        let (moves, key, shared) = (self.clone(), key.clone(), Arc::clone(&transfer));
        let task = isolation::plain::spawn(async move {
            let news = match moves.receive(&key, order, &images, &shared).await {
                Ok(()) => copied(Pass::Last, &shared),
                Err(error) => {
                    tracing::warn!(volume = key.1, %error, "cannot receive a volume");
                    let is_full = error.kind() == io::ErrorKind::StorageFull;
                    News::Failed(format!("{error}{}", if is_full { if_full } else { "" }))
                }
            };
            moves.repeat(&key, news).await;
        });
        Receiving {
            ordered,
            transfer,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Returns when the copy is sealed.
    async fn receive(
        &self,
        key: &Key,
        mut order: watch::Receiver<Ordered>,
        images: &[Image],
        transfer: &Arc<Transfer>,
    ) -> io::Result<()> {
        let (id, volume) = key.clone();
        let has_copy = move |engine: &Engine| match engine.has_copy(id.as_str(), &volume)? {
            true => Ok(true),
            // Before images are pulled in vain.
            false => engine.make_vacant(&volume).map(|()| false),
        };
        // The previous daemon may have reported it, so the claim may already be here.
        if blocking(&self.engine, has_copy).await? {
            return Ok(());
        }
        let fetched = unless_last(&order, self.copies.prefetch(images)).await?;
        fetched.map_err(io::Error::other)?;
        let connection = unless_last(&order, self.connect(key, &order)).await??;
        let (socket, relayed) = socket_pair()?;
        let mut relay = AbortOnDropHandle::new(isolation::plain::spawn(connection.relay(relayed)));
        let ((id, volume), shared) = (key.clone(), Arc::clone(transfer));
        let begin = move |engine: &Engine| {
            let incoming = engine.receive_volume(id.as_str(), &volume, socket, shared)?;
            incoming.copy()
        };
        let first = self.with_progress(key, Pass::First, transfer, begin);
        let incoming = unless_last(&order, first).await??;
        let last = async { drop(order.wait_for(|it| it.1 == Pass::Last).await) };
        tokio::select! {
            biased;
            () = last => {}
            () = self.repeat(key, copied(Pass::First, transfer)) => {}
            _ = &mut relay => return Err(io::Error::other("the connection to the source host was lost")),
        }
        transfer.bytes.store(0, Relaxed);
        transfer.total.store(0, Relaxed);
        let finish = move |_: &Engine| incoming.finish();
        self.with_progress(key, Pass::Last, transfer, finish).await
    }

    async fn connect(
        &self,
        (id, volume): &Key,
        order: &watch::Receiver<Ordered>,
    ) -> io::Result<VolumeConnection> {
        let began = Instant::now();
        loop {
            let source = order.borrow().0.clone();
            let why = match source.addr {
                Some(addr) => {
                    let to = addr.to_string();
                    let opening = self
                        .peers
                        .open_volume(&source.node, &to, id.as_str(), volume);
                    match opening.await {
                        Ok(connection) => return Ok(connection),
                        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                            error.to_string()
                        }
                        Err(error) => {
                            format!("{error}: open TCP port {} between the nodes", addr.port())
                        }
                    }
                }
                None => "it does not listen for other nodes: see 'starling swarm doctor'".into(),
            };
            if began.elapsed() > CONNECT_LIMIT {
                let text = format!("cannot get the volume from {}: {why}", source.hostname);
                return Err(io::Error::other(text));
            }
            sleep(CONNECT_AGAIN).await;
        }
    }

    /// Runs `work` on a blocking thread, and reports its progress.
    pub(crate) async fn with_progress<T: Send + 'static>(
        &self,
        key: &Key,
        pass: Pass,
        transfer: &Transfer,
        work: impl FnOnce(&Engine) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let mut work = std::pin::pin!(blocking(&self.engine, work));
        let mut reported = Progress::default();
        loop {
            let report = async {
                sleep(PROGRESS_PERIOD).await;
                let progress = progress(transfer);
                let news = News::Progress { pass, progress };
                if progress != reported && self.report(key, news).await {
                    reported = progress;
                }
            };
            tokio::select! {
                done = &mut work => return done,
                () = report => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_pass_never_runs_while_the_last_one_is_ordered() {
        let source = Source {
            node: "a".into(),
            hostname: "a".into(),
            addr: None,
        };
        let (ordered, order) = watch::channel((source, Pass::First));
        assert_eq!(unless_last(&order, async { 1 }).await.unwrap(), 1);
        let overtaken = async {
            ordered.send_modify(|it| it.1 = Pass::Last);
            std::future::pending::<()>().await;
        };
        assert!(unless_last(&order, overtaken).await.is_err());
        assert!(unless_last(&order, async {}).await.is_err());
    }
}
