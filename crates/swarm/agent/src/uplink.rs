//! A separate connection for logs, so that queued logs do not delay heartbeats on a slow link.

use crate::session::{ConnectError, Connector};
use std::sync::Arc;
use tokio::sync::OnceCell;
use tonic::transport::Channel;

/// Opened when it is first needed; clones share it.
#[derive(Clone)]
pub(crate) struct Uplink {
    connector: Arc<dyn Connector>,
    addr: String,
    channel: Arc<OnceCell<Channel>>,
}

impl Uplink {
    /// Creates an uplink to the manager at `addr`.
    pub(crate) fn new(connector: Arc<dyn Connector>, addr: &str) -> Uplink {
        Uplink {
            connector,
            addr: addr.to_owned(),
            channel: Arc::default(),
        }
    }

    pub(crate) async fn channel(&self) -> Result<Channel, ConnectError> {
        let open = || self.connector.connect_for_bulk(&self.addr);
        self.channel.get_or_try_init(open).await.cloned()
    }
}
