//! The task that keeps this host's routers as the table requires.

use super::{DIR, Shared};
use engine::Engine;
use isolation::lock;
use model::routing::RouterUpdate;
use router_process::{Routers, Source};
use std::sync::Arc;
use std::time::Duration;

struct NodeSource {
    shared: Arc<Shared>,
    engine: Engine,
}

impl Source for NodeSource {
    fn is_wanted(&self) -> Option<bool> {
        lock(&self.shared.known).table.is_wanted()
    }

    fn is_leaving(&self) -> bool {
        lock(&self.shared.known).is_leaving()
    }

    fn changes(&self) -> Option<RouterUpdate> {
        lock(&self.shared.known).table.changes()
    }

    fn all(&self) -> Option<RouterUpdate> {
        lock(&self.shared.known).table.all()
    }

    fn absence_limit(&self) -> Duration {
        self.engine.absence_limit()
    }
}

pub(super) async fn run(shared: Arc<Shared>, engine: Engine) {
    let mut routers = Routers::new(shared.exec_root.join(DIR), shared.access_log.clone());
    let mut asked = shared.asked.subscribe();
    let source = NodeSource { shared, engine };
    let shared = &source.shared;
    // The wait cannot fail, because `shared` has the sender.
    drop(asked.wait_for(|asked| asked.pass > 0).await);
    loop {
        let now = *asked.borrow_and_update();
        routers.forward(&source).await;
        shared.progress.send_modify(|progress| {
            progress.forwarded = now.pass;
            let has_processes = progress.health.has_processes;
            progress.health = routers.health();
            // The last router counts as gone only after `maintain` below has removed its firewall rules.
            progress.health.has_processes |= has_processes;
        });
        let orders = lock(&shared.handover).take();
        routers.ignore(&orders.paused);
        if orders.renews {
            routers.renew();
        }
        routers.maintain(&source).await;
        if !orders.waiting.is_empty() {
            let is_finishing = routers.is_finishing(source.absence_limit()).await;
            for waiting in orders.waiting {
                // The caller may have stopped waiting.
                let _ = waiting.send(is_finishing);
            }
        }
        shared.progress.send_modify(|progress| {
            (progress.routers, progress.health) = (now, routers.health());
        });
        let readers = std::mem::take(&mut *lock(&shared.readers));
        if !readers.is_empty() {
            let counters = routers.counters().await;
            for reader in readers {
                // The reader may have given up.
                drop(reader.send(counters.clone()));
            }
        }
        tokio::select! {
            _ = asked.changed() => {}
            () = routers.needs_attention() => {}
        }
    }
}
