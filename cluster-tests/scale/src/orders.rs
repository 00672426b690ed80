//! The calls that every node keeps open beside its session, for orders about images and about moves of volumes.

use agent::AgentStatus;
use manager::Connector;
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;
use wire::pb::image_directory::Holdings;

/// The daemon's first pause after a failed call.
const CALL_AGAIN: Duration = Duration::from_millis(500);
/// A simulated host serves neither images nor volumes.
const NO_PORT: u16 = 0;

/// Calls each leader with which the agent has a session.
pub(crate) async fn follow(connector: Connector, mut agent: watch::Receiver<AgentStatus>) {
    loop {
        let leader = agent.borrow_and_update().leader.clone();
        let calls = async {
            let Some(leader) = &leader else {
                return std::future::pending::<()>().await;
            };
            loop {
                let _ = tokio::try_join!(images(&connector, leader), moves(&connector, leader));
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

async fn moves(connector: &Connector, leader: &str) -> Result<(), Status> {
    let mut orders = connector.follow_moves(leader, NO_PORT).await?;
    while orders.next().await?.is_some() {}
    Ok(())
}
