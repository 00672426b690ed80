//! Checks a new task as this host's router would reach it.

use super::{Networks, lock};
use model::TaskId;
use model::route::Route;

impl Networks {
    /// A route that routers do not have passes: it was removed meanwhile.
    pub(crate) async fn reach(&self, task: &TaskId, route: &Route) -> Result<(), String> {
        let Some(address) = lock(&self.known).routed_address(task, route.port) else {
            return Ok(());
        };
        let egress = self.plane.egress().await;
        let egress = egress.ok_or("this host has no address on the ingress network yet")?;
        router_process::reach(&egress, address, route).await
    }
}
