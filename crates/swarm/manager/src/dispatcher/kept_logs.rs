//! Receives the lists of the logs that nodes keep of removed tasks.

use super::DispatcherService;
use crate::logs::{KeptLogs, returned};
use model::NodeId;
use model::logs::KeptLog;
use std::collections::BTreeSet;
use tonic::Status;
use wire::pb::dispatcher as pb;

impl DispatcherService {
    /// Records a node's list, and returns those of its services that certainly no longer exist and
    /// explain no failed deploy.
    pub(super) async fn take_kept_logs(
        &self,
        node: NodeId,
        list: pb::KeptLogs,
    ) -> Result<pb::RemovedServices, Status> {
        let limit = KeptLogs::limit(&self.machine.view());
        let logs = list.logs.into_iter().take(limit).map(KeptLog::from);
        let logs: Vec<KeptLog> = logs.filter(KeptLog::is_valid).collect();
        let mut services = BTreeSet::from_iter(logs.iter().map(|log| log.service.clone()));
        self.logs.kept.set(&self.sessions, node, logs.clone());
        services.retain(|id| self.machine.view().service(id).is_none());
        if !services.is_empty() {
            let current = self.raft.read_barrier().await;
            current.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        let view = self.machine.view();
        // A restored swarm may still learn of a service from another node.
        let learns = view.recovery().is_some_and(|it| !it.awaited.is_empty());
        services.retain(|id| !learns && view.service(id).is_none());
        if !services.is_empty() {
            let failed = BTreeSet::from_iter(returned::failed_tasks(&view).map(|it| it.0));
            for log in logs.iter().filter(|it| failed.contains(&it.task)) {
                services.remove(&log.service);
            }
        }
        Ok(pb::RemovedServices {
            services: services.iter().map(ToString::to_string).collect(),
        })
    }
}
