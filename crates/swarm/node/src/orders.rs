//! Receives lists of orders from whichever manager leads. Each list replaces the one before.

use crate::copies::back_off;
use agent::AgentStatus;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, TryStreamExt};
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;

/// The first pause before the leader is called again after an error. Tasks may be stopped meanwhile.
pub(crate) const CALL_AGAIN: Duration = Duration::from_millis(200);
/// The time limit of a report, which is enough for an entry on a slow disk.
pub(crate) const REPORT_LIMIT: Duration = Duration::from_secs(10);

/// A call to a leader, which yields its lists.
pub(crate) type Call<'a, T> = BoxFuture<'a, Result<BoxStream<'static, Result<T, Status>>, Status>>;

/// Calls each leader until the agent stops, and passes on each list unless its `index` is lower than the last one's.
/// The last list stays while there is no leader.
pub(crate) async fn listen<'a, T>(
    mut agent: watch::Receiver<AgentStatus>,
    call: impl Fn(String) -> Call<'a, T>,
    index: fn(&T) -> u64,
    orders: watch::Sender<T>,
) {
    loop {
        let leader = agent.borrow_and_update().leader.clone();
        let calls = async {
            let Some(leader) = &leader else {
                return std::future::pending::<()>().await;
            };
            let mut pause = CALL_AGAIN;
            loop {
                let receive = async {
                    let mut incoming = call(leader.clone()).await?;
                    while let Some(next) = incoming.try_next().await? {
                        pause = CALL_AGAIN;
                        if index(&next) >= index(&orders.borrow()) {
                            orders.send_replace(next);
                        }
                    }
                    Ok::<(), Status>(())
                };
                let ended = receive.await;
                tracing::debug!(?ended, "the leader sends no orders about volumes");
                back_off(&mut pause).await;
            }
        };
        let changed = async { agent.wait_for(|it| it.leader != leader).await.is_ok() };
        tokio::select! {
            () = calls => {}
            runs = changed => if !runs { return },
        }
    }
}
