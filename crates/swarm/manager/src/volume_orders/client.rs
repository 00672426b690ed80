//! The node's end of its call to the leader about volumes.

use crate::Connector;
use crate::connector::MAX_MESSAGE_BYTES;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use model::volume::orders::{FromLeader, Report};
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use wire::pb::volume_orders::volume_orders_client::VolumeOrdersClient;

/// What one leader sends to this node. Dropping it ends the call.
pub type LeaderMessages = BoxStream<'static, Result<FromLeader, Status>>;

impl Connector {
    /// Sends the leader this node's report about volumes and each change of it, and returns the stream of orders and
    /// answers.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead.
    pub fn report_volumes<'a>(
        &'a self,
        leader: &'a str,
        reports: watch::Receiver<Report>,
    ) -> BoxFuture<'a, Result<LeaderMessages, Status>> {
        Box::pin(async move {
            let channel = self.leader_channel(leader).await;
            let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
            // The stream of reports is ended when the caller drops the answers. Otherwise the connection would go on
            // sending reports.
            let (ended, mut last) = (CancellationToken::new(), Report::default());
            let outgoing = WatchStream::new(reports).map(move |report| {
                let message = wire::volume_orders::encode_report(&report, &last);
                last = report;
                message
            });
            let outgoing = outgoing.take_until(ended.clone().cancelled_owned());
            let end_on_drop = ended.drop_guard();
            let mut client =
                VolumeOrdersClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let incoming = client.exchange(outgoing).await?.into_inner();
            let messages = incoming.map(move |message| {
                let _held = &end_on_drop;
                FromLeader::try_from(message?).map_err(|error| Status::internal(error.to_string()))
            });
            Ok(messages.boxed())
        })
    }
}
