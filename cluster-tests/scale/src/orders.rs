//! The calls that every node keeps open beside its session, for orders about images and about volumes.

use agent::AgentStatus;
use futures_util::TryStreamExt;
use manager::Connector;
use model::volume::orders::Report;
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;
use wire::pb::image_directory::Holdings;

/// The daemon's first pause after a failed call.
const CALL_AGAIN: Duration = Duration::from_millis(500);

/// Calls each leader with which the agent has a session.
pub(crate) async fn follow(connector: Connector, mut agent: watch::Receiver<AgentStatus>) {
    loop {
        let leader = agent.borrow_and_update().leader.clone();
        let calls = async {
            let Some(leader) = &leader else {
                return std::future::pending::<()>().await;
            };
            loop {
                let _ = tokio::try_join!(images(&connector, leader), volumes(&connector, leader));
                tokio::time::sleep(CALL_AGAIN).await;
            }
        };
        let changed = async { agent.wait_for(|it| it.leader != leader).await.is_ok() };
        tokio::select! {
            () = calls => {}
            runs = changed => if !runs { return },
        }
    }
}

async fn images(connector: &Connector, leader: &str) -> Result<(), Status> {
    let (_holdings, reported) = watch::channel(Holdings::default());
    let mut orders = connector.follow_images(leader, reported).await?;
    while orders.message().await?.is_some() {}
    Ok(())
}

/// A simulated host serves no volumes, and has none.
async fn volumes(connector: &Connector, leader: &str) -> Result<(), Status> {
    let (_report, reported) = watch::channel(Report::default());
    let mut messages = (connector.report_volumes(leader, reported)).await?;
    while messages.try_next().await?.is_some() {}
    Ok(())
}
