//! Enumerations. Each value is named on both sides: a new one on either side does not compile or is refused.

use super::Wire;
use crate::DecodeError;
use crate::pb::objects as pb;

macro_rules! enumerations {
    ($($what:literal: $model:ty, $pb:ty { $($ours:ident = $theirs:ident),+ $(,)? })+) => {$(
        impl Wire<i32> for $model {
            fn to_wire(&self) -> i32 {
                match self {
                    $(<$model>::$ours => <$pb>::$theirs as i32,)+
                }
            }
            fn from_wire(value: i32) -> Result<Self, DecodeError> {
                match <$pb>::try_from(value) {
                    $(Ok(<$pb>::$theirs) => Ok(<$model>::$ours),)+
                    _ => Err(DecodeError::UnknownEnum { what: $what, value }),
                }
            }
        }
    )+};
}

enumerations! {
    "the stage of encryption": model::encryption::Encryption, pb::Encryption {
        Off = Off, Accepting = Accepting, Sending = Sending, On = On,
    }
    "the purpose of a call": model::provider::Purpose, pb::CallPurpose {
        Address = Address, Record = Record, Challenge = Challenge, Cleanup = Cleanup, Zone = Zone,
    }
    "the state of a claim": model::ClaimState, pb::ClaimState {
        New = New, Adopted = Adopted, Marked = Marked,
    }
    "the phase of a move": model::volume::moves::Phase, pb::MovePhase {
        Waiting = Waiting, Copying = Copying, Stopping = Stopping, Finishing = Finishing, Starting = Starting,
        Done = Done, Failed = Failed,
    }
    "the fault of a move": model::volume::moves::Fault, pb::MoveFault {
        Source = Source, Receiver = Target, Canceled = Canceled, Other = Other,
    }
    "the cause of a failover or move": model::volume::relocation::Cause, pb::RelocationCause {
        Request = Request, Reboot = Reboot, Undo = Undo, FullDisk = FullDisk, Shutdown = Shutdown, DaemonAway = DaemonAway,
        Silent = Silent, Broken = Broken, Drain = Drain, Stack = Stack,
    }
    "the pass of a move": model::volume::moves::Pass, pb::MovePass { First = First, Last = Last }
    "the format of a receiver": model::notify::Format, pb::ReceiverFormat {
        Json = Json, Slack = Slack, Ntfy = Ntfy, Ping = Ping,
    }
    "the effect of a lost host": model::what_if::EffectKind, crate::pb::control::EffectKind {
        Quorum = Quorum, Volume = Volume, Service = Service, Replicas = Replicas, Address = Address, Route = Route,
    }
    "the reply of a registry": model::start::Registry, crate::pb::dispatcher::RegistryReply {
        NotAsked = NotAsked, Has = Has, Refuses = Refuses, Fails = Fails, Slow = Slow,
    }
    "the step of a reboot": model::reboot::Step, pb::RebootStep {
        Checking = Checking, Moving = Moving, Draining = Draining, Stopping = Stopping, Rebooting = Rebooting,
        Resuming = Resuming, Rebalancing = Rebalancing, Done = Done, Canceled = Canceled, Failed = Failed,
    }
    "the stage of a notice": model::notify::Stage, pb::NoticeStage { Waiting = Waiting, Due = Due, Told = Told }
    "the phase of a backup": model::volume::backup::Phase, pb::BackupPhase {
        Preparing = Preparing, Stopping = Stopping, Snapshot = Snapshot, Saving = Saving, Pruning = Pruning, Checking = Checking,
    }
    "what stretches the interval of backups": model::volume::backup::StretchedBy, pb::StretchedBy {
        Cpu = Cpu, Pause = Pause, Traffic = Uploads, Untracked = Untracked,
    }
    "the cause of a stack's revision": model::stack::StackCause, pb::StackCause {
        Deploy = Deploy, Found = Found, Rollback = Rollback, Return = Return,
    }
    "the phase of a stack's restore": model::stack::RestorePhase, pb::RestorePhase {
        Copying = Copying, Stopping = Stopping, Switching = Switching, Succeeded = Succeeded, Failed = Failed,
    }
    "the outcome of a stack's revision": model::stack::StackOutcome, pb::StackOutcome {
        Running = Running, AwaitingPromotion = AwaitingPromotion, Succeeded = Succeeded, Failed = Failed,
        Returned = Returned, Superseded = Superseded, Unpromoted = Unpromoted,
    }
    "the role of a user": model::actor::UserRole, pb::UserRole {
        Monitor = Monitor, Viewer = Viewer, Deployer = Deployer, Admin = Admin,
    }
    "the role of a node": model::Role, pb::Role { Worker = Worker, Manager = Manager }
    "the availability of a node": model::Availability, pb::Availability {
        Active = Active, Pause = Pause, Drain = Drain,
    }
    "the state of a node": model::NodeState, pb::NodeState {
        Unknown = Unknown, Down = Down, Ready = Ready, Disconnected = Disconnected,
    }
    "the failure action": model::service::FailureAction, pb::FailureAction {
        Pause = Pause, Continue = Continue, Rollback = Rollback,
    }
    "the update order": model::service::UpdateOrder, pb::UpdateOrder {
        StopFirst = StopFirst, StartFirst = StartFirst,
    }
    "the condition of a dependency": model::dependency::Condition, pb::DependencyCondition {
        Started = Started, Healthy = Healthy, Completed = Completed,
    }
    "the overlap of a schedule": model::schedule::Overlap, pb::Overlap { Forbid = Forbid, Replace = Replace }
    "the state of a run": model::schedule::RunState, pb::RunState {
        Running = Running, Succeeded = Succeeded, Failed = Failed, TimedOut = TimedOut, Stopped = Stopped,
        Unknown = Unknown,
    }
    "the reason of a skipped run": model::schedule::SkipReason, pb::SkipReason { Missed = Missed, Overlap = Overlap }
    "the endpoint mode": model::service::EndpointMode, pb::EndpointMode { Vip = Vip, DnsRr = Dnsrr }
    "the state of an update": model::service::UpdateState, pb::UpdateState {
        Updating = Updating, Paused = Paused, Completed = Completed, RollbackStarted = RollbackStarted,
        RollbackPaused = RollbackPaused, RollbackCompleted = RollbackCompleted, AwaitingPromotion = AwaitingPromotion,
    }
    "the state of a task": model::TaskState, pb::TaskState {
        New = New, Pending = Pending, Assigned = Assigned, Accepted = Accepted, Preparing = Preparing,
        Ready = Ready, Starting = Starting, Running = Running, Complete = Complete, Shutdown = Shutdown,
        Failed = Failed, Rejected = Rejected, Orphaned = Orphaned,
    }
    "the desired state of a task": model::DesiredState, pb::DesiredState {
        Ready = Ready, Running = Running, Complete = Complete, Shutdown = Shutdown, Remove = Remove,
    }
    "the reason of a replacement": model::task::ReplaceReason, pb::ReplaceReason {
        Restart = Restart, Rebalance = Rebalance,
    }
    "the kind of a secret or config": model::SecretOrConfigKind, pb::SecretOrConfigKind { Secret = Secret, Config = Config }
    "the AppArmor mode": model::container::AppArmorMode, pb::AppArmorMode {
        Default = Default, Disabled = Disabled,
    }
    "the restart condition": model::task::RestartCondition, pb::RestartCondition {
        None = None, OnFailure = OnFailure, Any = Any,
    }
    "the protocol of a port": model::network::Protocol, pb::Protocol { Tcp = Tcp, Udp = Udp, Sctp = Sctp }
    "the publish mode of a port": model::network::PublishMode, pb::PublishMode { Ingress = Ingress, Host = Host }
    "the severity of a problem": model::problem::Severity, crate::pb::control::Severity {
        Error = Severe, Warning = Warning, Note = Note,
    }
    "the outcome of a connection": model::doctor::Reached, crate::pb::dispatcher::Reached {
        Answered = Answered, Refused = Refused, Silent = Silent,
    }
    "the source of a certificate": model::site_certificate::CertificateSource, crate::pb::routing::CertificateSource {
        Internal = Internal, Acme = Acme, Secret = Secret,
    }
    "the stream of a log line": model::logs::LogStream, pb::LogStream { Stdout = Stdout, Stderr = Stderr }
}
