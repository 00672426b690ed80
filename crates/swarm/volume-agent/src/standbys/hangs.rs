//! Reports a fault when the disk of a volume with a server hangs. Nothing else would show it, because the pings on the
//! volume's streams and this node's calls to the leader go on meanwhile.

use super::Standbys;
use crate::moves::with_engine;
use engine::DiskWatches;
use isolation::lock;
use model::volume::standby::{Fault, Primary};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::time::sleep;

/// The volumes whose disks hang.
#[derive(Clone, Default)]
pub(super) struct Hangs(Arc<Mutex<BTreeSet<String>>>);

impl Hangs {
    pub(super) fn fault(&self, group: &Primary) -> Option<Fault> {
        let hanging = lock(&self.0);
        let volume = group.volumes.iter().find(|it| hanging.contains(&it.name))?;
        Some(Fault {
            term: group.term.clone(),
            error: format!("the disk of its volume {} does not answer", volume.name),
        })
    }
}

impl Standbys {
    /// Keeps the set of hanging volumes up to date. This has its own loop, because all others may be waiting for such a disk.
    pub(super) async fn keep_watching_disks(&self) {
        let (mut served, mut watches) = (self.served.subscribe(), DiskWatches::default());
        loop {
            let names = Vec::from_iter(
                served
                    .borrow_and_update()
                    .iter()
                    .map(|it| it.volume.clone()),
            );
            let is_idle = names.is_empty();
            let looked = with_engine(&self.moves.engine, move |engine| {
                Ok((watches.look(engine, &names), watches))
            });
            let hanging;
            (hanging, watches) = looked.await.unwrap_or_default();
            let before = std::mem::replace(&mut *lock(&self.hangs.0), hanging.clone());
            if before != hanging {
                self.state.news.notify_one();
            }
            for volume in hanging.difference(&before) {
                tracing::error!(volume, "the disk of a volume does not answer");
            }
            match is_idle {
                true => drop(served.wait_for(|it| !it.is_empty()).await),
                false => sleep(DiskWatches::PERIOD).await,
            }
        }
    }
}
