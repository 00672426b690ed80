//! Changes.

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::{Boxed, Required};
use crate::pb::log as pb;
use model::{Change, NewTask, NodeId};

const SERVICE_SPEC: Required = Required("the spec of a service");
const TASK_STATUS: Required = Required("the status of a task");

wrappers! {
    Change = pb::Change { change: Required("a change (or it is unknown)") }
}

exported!(Change = pb::Change);

oneof! {
    Change = pb::change::Change;
    messages {
        UpdateCluster = UpdateCluster(pb::UpdateCluster) {
            if_version, spec: Required("the spec of the cluster"), worker_token, manager_token,
        }
        SetTokens = SetTokens(pb::SetTokens) { if_version, tokens }
        SetUsers = Users(pb::SetUsers) { if_version, users: Required("the users") }
        SetTrust = SetTrust(pb::SetTrust) { trust: Required("the trust of the cluster"), ca, secrets }

        CreateService = CreateService(pb::CreateService) { id, spec: SERVICE_SPEC }
        UpdateService = UpdateService(pb::UpdateService) {
            id, if_version, spec: SERVICE_SPEC, cause: Required("the cause of an update"), status,
        }
        SetUpdateStatus = SetUpdateStatus(pb::SetUpdateStatus) { id, if_spec_version, status }
        PromoteService = PromoteService(pb::PromoteService) { id, if_version }
        ReleaseService = ReleaseService(pb::ReleaseService) { id, if_spec_version }
        SetScheduleStatus = SetScheduleStatus(pb::SetScheduleStatus) {
            id, if_spec_version, status: Required("the status of a schedule"), starts_run,
        }
        SetEndpoint = SetEndpoint(pb::SetEndpoint) { id, if_spec_version, endpoint: Required("the endpoint of a service") }

        SetDesired = SetDesired(pb::SetDesired) { id, desired }
        SetReplace = SetReplace(pb::SetReplace) { id, reason }
        SetStopDelayed = SetStopDelayed(pb::SetStopDelayed) { id, at }
        SetPredecessor = SetPredecessor(pb::SetPredecessor) { id, predecessor }
        AttachTask = AttachTask(pb::AttachTask) { id, attachments, status: TASK_STATUS }
        AssignTask = AssignTask(pb::AssignTask) { id, node, generic, status: TASK_STATUS }
        SetTaskStatus = SetTaskStatus(pb::SetTaskStatus) { id, status: TASK_STATUS }

        UpdateNodeSpec = UpdateNodeSpec(pb::UpdateNodeSpec) { id, if_version, spec: Required("the spec of a node") }
        SetNodeDescription = SetNodeDescription(pb::SetNodeDescription) {
            id, description: Required("the description of a node"),
        }
        SetNodeStatus = SetNodeStatus(pb::SetNodeStatus) { id, status: Required("the status of a node") }
        SetNodeCertificate = SetNodeCertificate(pb::SetNodeCertificate) {
            id, record: Required("the record of a certificate"),
        }
        SetNodeRole = SetNodeRole(pb::SetNodeRole) { id, role }
        SetNodeManager = SetNodeManager(pb::SetNodeManager) { id, manager }
        SetNodeCopies = SetNodeCopies(pb::SetNodeCopies) { id, copies: Required("the copies of a node") }

        UpdateSecretOrConfig = UpdateSecretOrConfig(pb::UpdateSecretOrConfig) { id, if_version, labels }

        SetNetworkHosts = SetNetworkHosts(pb::SetNetworkHosts) { id, hosts }
        PutStandaloneContainer = PutStandaloneContainer(pb::PutStandaloneContainer) {
            network, standalone_container: Required("a standalone container"),
        }
        RemoveStandaloneContainer = RemoveStandaloneContainer(pb::RemoveStandaloneContainer) { network, container }

        MarkClaim = MarkClaim(pb::MarkClaim) { volume, mark = task }
        SettleCopies = SettleCopies(pb::SettleCopies) { volume, copies }
    }
    values {
        CreateCluster.0 = CreateCluster: Boxed,
        Backup.0 = Backup: Boxed,
        Recovery.0 = Recovery: Boxed,
        Audit.0 = Audit,
        RaiseFormat.format = RaiseFormat,
        RemoveService.id = RemoveService,
        Stack.0 = Stack: Boxed,
        CreateTask.0 = CreateTask,
        SetFailureCounted.id = SetFailureCounted,
        RemoveTask.id = RemoveTask,
        CreateNode.0 = CreateNode: Boxed,
        RemoveNode.id = RemoveNode,
        CreateSecretOrConfig.0 = CreateSecretOrConfig,
        RemoveSecretOrConfig.id = RemoveSecretOrConfig,
        CreateNetwork.0 = CreateNetwork: Boxed,
        RemoveNetwork.id = RemoveNetwork,
        CreateClaim.0 = CreateClaim: Boxed,
        RemoveClaim.volume = RemoveClaim,
        Move.0 = VolumeMove: Boxed,
        VolumeBackups.0 = VolumeBackups: Boxed,
        Receivers.0 = Receivers: Boxed,
        SetReboots.0 = SetReboots: Boxed,
        SetEncryption.0 = SetEncryption,
        SetWeights.0 = SetWeights,
        ExplainFailover.0 = ExplainFailover,
        Standbys.0 = Standbys: Boxed,
        Routing.0 = Routing: Boxed,
    }
    units { ClampTimes = ClampTimes(true) }
}

messages! {
    NewTask = pb::NewTask { id, service, spec_version, slot, node, desired, start_after, restarts }
}

impl Wire<pb::SettledCopy> for (NodeId, String) {
    fn to_wire(&self) -> pb::SettledCopy {
        let (node, name) = (self.0.to_wire(), self.1.clone());
        pb::SettledCopy { node, name }
    }
    fn from_wire(copy: pb::SettledCopy) -> Result<Self, DecodeError> {
        Ok((copy.node.into(), copy.name))
    }
}
