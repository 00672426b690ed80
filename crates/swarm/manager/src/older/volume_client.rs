//! Gives a node its one call with an older leader.

use crate::LeaderMessages;
use crate::volume_orders::answers::{Outbound, Queue, Take};
use futures_util::stream::StreamExt;
use model::volume::orders::{Answer, FromLeader, Orders, Part, Report, STANDBY_ANSWER_LIMIT};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};
use wire::older::JoinedLists;
use wire::pb::objects::VolumeCopies;
use wire::pb::volume_backups as backups_pb;
use wire::pb::volume_moves as pb;
use wire::pb::volume_moves::volume_moves_client::VolumeMovesClient;

/// As [`crate::Connector::report_volumes`], by the calls of 0.3.0 and 0.4.0.
///
/// # Errors
/// `Unavailable` if the manager does not lead, and `Unimplemented` if it is older than 0.3.0.
pub async fn report_volumes(
    channel: Channel,
    reports: watch::Receiver<Report>,
    known: Orders,
) -> Result<LeaderMessages, Status> {
    let (mut client, port) = (VolumeMovesClient::new(channel), reports.borrow().port);
    let moves = client.follow(pb::Hello { port: port.into() }).await?;
    let backups = match client.follow_backups(backups_pb::Hello {}).await {
        // 0.3.0 makes no backups.
        Err(status) if status.code() == Code::Unimplemented => None,
        response => Some(response?.into_inner()),
    };
    let take: Box<Take> = Box::new(move |part| {
        let client = client.clone();
        Box::pin(async move { tell(client, &part).await })
    });
    let (outbound, messages) = mpsc::channel(1);
    isolation::plain::spawn(async move {
        tokio::select! {
            biased;
            () = outbound.closed() => {}
            ended = join_lists(moves.into_inner(), backups, known, &outbound) => {
                if let Err(status) = ended {
                    let _ = outbound.send(Err(status)).await;
                }
            }
            () = Queue::Quorum.answer_all(reports.clone(), &*take, &outbound) => {}
            () = Queue::Log.answer_all(reports.clone(), &*take, &outbound) => {}
        }
    });
    Ok(ReceiverStream::new(messages).boxed())
}

/// Returns once the manager no longer leads.
async fn join_lists(
    mut moves: Streaming<pb::Orders>,
    mut backups: Option<Streaming<backups_pb::Orders>>,
    known: Orders,
    outbound: &Outbound,
) -> Result<(), Status> {
    // A node takes its first list as complete, and deletes the temporary copies of the moves that it lacks.
    let (mut joined, mut has_moves) = (JoinedLists::new(known), false);
    loop {
        let of_backups = async {
            match &mut backups {
                Some(backups) => backups.message().await,
                None => std::future::pending().await,
            }
        };
        let orders = tokio::select! {
            list = moves.message() => list?.map(|list| joined.take_moves(list)),
            list = of_backups, if has_moves => list?.map(|list| joined.take_backups(list)),
        };
        let Some(orders) = orders else {
            return Ok(());
        };
        has_moves = true;
        let orders = orders.map_err(|error| Status::internal(error.to_string()))?;
        // The caller ends this once the node has hung up.
        let _ = outbound.send(Ok(FromLeader::Orders(orders))).await;
    }
}

async fn tell(mut client: VolumeMovesClient<Channel>, part: &Part) -> Option<Answer> {
    let told = match part {
        Part::Move(report) => client.tell(pb::Report::from(report)).await,
        Part::Backup(report) => client.report_backup(backups_pb::Report::from(report)).await,
        Part::Copies(copies) => client.tell_copies(VolumeCopies::from(copies)).await,
        Part::Standbys(report) => {
            let call = client.tell_standbys(pb::StandbyReport::from(report));
            let response = timeout(STANDBY_ANSWER_LIMIT, call).await.ok();
            let orders = response.and_then(|it| it.ok()?.into_inner().try_into().ok());
            // Its ages are too old for a second attempt.
            return Some(orders.map_or(Answer::Refused, Answer::Standbys));
        }
    };
    match told.map_err(|status| status.code()) {
        Ok(_) => Some(Answer::Recorded),
        Err(Code::FailedPrecondition) => Some(Answer::Refused),
        Err(_) => None,
    }
}
