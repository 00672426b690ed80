//! The receiver of a move: it pulls rounds of the volume from the source, and reports how far it is.

use super::send::socket_pair;
use super::{CONNECT_LIMIT, Key, Moves, Resumption, unreachable, with_engine};
use engine::{Engine, IncomingCopy, Transfer};
use model::volume::moves::{Image, News, Pass, Progress, Source};
use peers::VolumeConnection;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// The pause between reports of progress.
const PROGRESS_PERIOD: Duration = Duration::from_secs(1);

/// The parts of an order to receive a volume that can change during the move.
struct Ordered {
    source: Source,
    pass: Pass,
}

/// A volume that is being received. Dropping this ends the transfer but keeps the partial copy, because the daemon may only
/// be restarting.
pub(crate) struct Receiving {
    ordered: watch::Sender<Ordered>,
    transfer: Arc<Transfer>,
    _task: AbortOnDropHandle<()>,
}

impl Receiving {
    pub(crate) fn update(&self, source: Source, pass: Pass) {
        self.ordered.send_modify(|ordered| {
            // A new leader may not know the address yet.
            let addr = source.addr.or(ordered.source.addr);
            let source = Source { addr, ..source };
            *ordered = Ordered { source, pass };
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

/// Returns when the last pass is ordered.
async fn await_last(order: &watch::Receiver<Ordered>) {
    drop(order.clone().wait_for(|it| it.pass == Pass::Last).await);
}

/// Connects a socket for a blocking thread to the source. Dropping the task closes both.
pub(crate) fn relay(
    connection: VolumeConnection,
) -> io::Result<(UnixStream, AbortOnDropHandle<io::Result<()>>)> {
    let (socket, relayed) = socket_pair()?;
    let task = isolation::plain::spawn(connection.relay(relayed));
    Ok((socket, AbortOnDropHandle::new(task)))
}

impl Moves {
    /// Starts to receive a volume. If the disk becomes full, `if_full` is appended to the error that is reported.
    pub(crate) fn receiving(
        &self,
        key: &Key,
        source: Source,
        pass: Pass,
        images: Vec<Image>,
        if_full: &'static str,
    ) -> Receiving {
        let (ordered, order) = watch::channel(Ordered { source, pass });
        let transfer = Arc::<Transfer>::default();
        let (moves, key, shared) = (self.clone(), key.clone(), Arc::clone(&transfer));
        // The copy is registered before the task runs, so that what an earlier daemon has received counts as in use and is
        // not deleted.
        let copy = Arc::new(self.engine.incoming_copy(
            key.id.as_str(),
            &key.volume,
            Arc::clone(&transfer),
        ));
        let task = isolation::plain::spawn(async move {
            let received = moves.receive(&key, &order, &images, &copy, &shared).await;
            if let Err(error) = with_engine(&moves.engine, move |_| copy.discard()).await {
                tracing::warn!(volume = key.volume, %error, "cannot delete the temporary copy of a volume");
            }
            let news = match received {
                Ok(()) => copied(Pass::Last, &shared),
                Err(error) => {
                    tracing::warn!(volume = key.volume, %error, "cannot receive a volume");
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
        order: &watch::Receiver<Ordered>,
        images: &[Image],
        copy: &Arc<IncomingCopy>,
        transfer: &Arc<Transfer>,
    ) -> io::Result<()> {
        let Key { id, volume } = key.clone();
        let has_copy = move |engine: &Engine| match engine.has_copy(id.as_str(), &volume)? {
            true => Ok(true),
            // This fails if a local volume of that name cannot be retired. Doing it first avoids pulling the images in vain.
            false => engine.make_vacant(&volume).map(|()| false),
        };
        // A sealed copy is kept as it is. The previous daemon may have reported it as complete, so the claim may already be here.
        if with_engine(&self.engine, has_copy).await? {
            return Ok(());
        }
        tokio::select! {
            biased;
            // An earlier daemon has completed the first pass, and so has got the images.
            () = await_last(order) => {}
            fetched = self.prefetch(images) => fetched.map_err(io::Error::other)?,
        }
        let mut resumption = Resumption::new(CONNECT_LIMIT);
        loop {
            let source = order.borrow().source.clone();
            let attempt = match self.connect(key, &source).await {
                Ok(connection) => self.fetch(key, order, connection, copy, transfer).await,
                Err(error) => Err(error),
            };
            match attempt {
                Ok(()) => return Ok(()),
                Err(error) => resumption.pause_after(error, transfer).await?,
            }
        }
    }

    /// Fetches rounds over one connection, until the copy is sealed.
    async fn fetch(
        &self,
        key: &Key,
        order: &watch::Receiver<Ordered>,
        connection: VolumeConnection,
        copy: &Arc<IncomingCopy>,
        transfer: &Transfer,
    ) -> io::Result<()> {
        let (socket, mut relay) = relay(connection)?;
        let (copy, ordered) = (Arc::clone(copy), order.clone());
        let first = move |_: &Engine| {
            copy.copy(&socket, || ordered.borrow().pass == Pass::Last)?;
            Ok((copy, socket))
        };
        let (copy, socket) = self
            .with_progress(key, Pass::First, transfer, first)
            .await?;
        self.report_first(key, order, transfer, &mut relay).await?;
        let last = move |_: &Engine| copy.finish(&socket);
        self.with_progress(key, Pass::Last, transfer, last).await
    }

    /// Reports that the first pass is complete, until the last pass is ordered. Then resets the counters of progress for
    /// that pass.
    async fn report_first(
        &self,
        key: &Key,
        order: &watch::Receiver<Ordered>,
        transfer: &Transfer,
        relay: &mut AbortOnDropHandle<io::Result<()>>,
    ) -> io::Result<()> {
        tokio::select! {
            biased;
            () = await_last(order) => {}
            () = self.repeat(key, copied(Pass::First, transfer)) => {}
            _ = relay => {
                let text = "the connection to the source host was lost";
                return Err(io::Error::new(io::ErrorKind::ConnectionReset, text));
            }
        }
        transfer.bytes.store(0, Relaxed);
        transfer.total.store(0, Relaxed);
        Ok(())
    }

    async fn connect(
        &self,
        Key { id, volume }: &Key,
        source: &Source,
    ) -> io::Result<VolumeConnection> {
        let why = match source.addr {
            Some(addr) => {
                let to = addr.to_string();
                match self
                    .peers
                    .open_volume(&source.node, &to, id.as_str(), volume)
                    .await
                {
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
        Err(unreachable(format!(
            "cannot get the volume from {}: {why}",
            source.hostname
        )))
    }

    /// Runs `work` on a blocking thread, and reports its progress.
    pub(crate) async fn with_progress<T: Send + 'static>(
        &self,
        key: &Key,
        pass: Pass,
        transfer: &Transfer,
        work: impl FnOnce(&Engine) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let mut work = std::pin::pin!(with_engine(&self.engine, work));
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
