//! Receives a volume from a source of 0.3.0 or 0.4.0, which knows no rounds. Such a move fails if its connection breaks.

use super::receive::{Ordered, await_last, relay};
use super::{Key, Moves};
use engine::{Engine, Transfer};
use model::volume::moves::Pass;
use peers::VolumeConnection;
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// Runs a step of the first pass, and fails if the last pass is ordered before the step ends. That order means that an
/// earlier daemon has reported the first pass as complete. That daemon's copy is gone, and the tasks must not stay stopped
/// while the whole volume is copied again.
async fn unless_last<T>(
    order: &watch::Receiver<Ordered>,
    step: impl Future<Output = T>,
) -> io::Result<T> {
    tokio::select! {
        biased;
        () = await_last(order) => Err(io::Error::other(
            "the daemon was restarted and has lost the first copy: start the move again",
        )),
        done = step => Ok(done),
    }
}

impl Moves {
    /// Returns when the copy is sealed.
    pub(super) async fn receive_from_older(
        &self,
        key: &Key,
        order: &watch::Receiver<Ordered>,
        connection: VolumeConnection,
        transfer: &Arc<Transfer>,
    ) -> io::Result<()> {
        let (socket, mut relay) = relay(connection)?;
        let (Key { id, volume }, shared) = (key.clone(), Arc::clone(transfer));
        let begin = move |engine: &Engine| {
            let incoming = engine.receive_volume(id.as_str(), &volume, socket, shared)?;
            incoming.copy()
        };
        let first = self.with_progress(key, Pass::First, transfer, begin);
        let incoming = unless_last(order, first).await??;
        self.report_first(key, order, transfer, &mut relay).await?;
        let finish = move |_: &Engine| incoming.finish();
        self.with_progress(key, Pass::Last, transfer, finish).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::volume::moves::Source;

    #[tokio::test]
    async fn the_first_pass_never_runs_while_the_last_one_is_ordered() {
        let source = Source {
            node: "a".into(),
            hostname: "a".into(),
            addr: None,
        };
        let (ordered, order) = watch::channel(Ordered {
            source,
            pass: Pass::First,
        });
        assert_eq!(unless_last(&order, async { 1 }).await.unwrap(), 1);
        let overtaken = async {
            ordered.send_modify(|it| it.pass = Pass::Last);
            std::future::pending::<()>().await;
        };
        assert!(unless_last(&order, overtaken).await.is_err());
        assert!(unless_last(&order, async {}).await.is_err());
    }
}
