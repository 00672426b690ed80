//! The control interface: the requests that a follower forwards to the leader.

mod found;
mod query;

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::{Boxed, Required, Rule};
use crate::error::need;
use crate::pb::control::{self as pb, write_request};
use model::control::{ControlError, Outage, Write, WriteRequest, Written};
use model::reason::Field;
use model::{NodeId, ServiceId, TaskId};
use std::sync::Arc;

const SECRET_OR_CONFIG_SPEC: Required = Required("the spec of a secret or config");

impl From<&WriteRequest> for pb::WriteRequest {
    fn from(request: &WriteRequest) -> Self {
        pb::WriteRequest {
            id: Some(request.id.to_wire()),
            actor: Some(request.actor.as_ref().into()),
            write: Some(write_write(&request.write)),
            retry_after: request.retry_after.to_wire(),
        }
    }
}

impl TryFrom<pb::WriteRequest> for WriteRequest {
    type Error = DecodeError;
    fn try_from(request: pb::WriteRequest) -> Result<Self, DecodeError> {
        Ok(WriteRequest {
            write: read_write(request.write)?,
            actor: Arc::new(Option::from_wire(request.actor)?.unwrap_or_else(model::Actor::root)),
            id: Required("the id of a request").read(request.id)?,
            retry_after: Wire::from_wire(request.retry_after)?,
        })
    }
}

/// The size of a request in bytes, for callers that keep messages below a limit.
pub fn encoded_len(request: &pb::WriteRequest) -> usize {
    prost::Message::encoded_len(request)
}

oneof! {
    Write = write_request::Write;
    messages {
        UpdateService = UpdateService(pb::UpdateService) { id, version, spec: Required("the spec of a service") }
        RollbackService = RollbackService(pb::RollbackService) { id, version, to }
        RollbackCode = RollbackCode(pb::RollbackService) { id, version, to }
        PromoteService = PromoteService(pb::PromoteService) { id, version }
        RunOneOff = RunOneOff(pb::RunOneOff) { id, asked: Required("the command of a one-off task") }
        Record = Record(pb::Record) { action, object }
        CreateSecretOrConfig = CreateSecretOrConfig(pb::CreateSecretOrConfig) { kind, spec: SECRET_OR_CONFIG_SPEC }
        UpdateSecretOrConfig = UpdateSecretOrConfig(pb::UpdateSecretOrConfig) {
            id, kind, version, spec: SECRET_OR_CONFIG_SPEC,
        }
        RemoveSecretOrConfig = RemoveSecretOrConfig(pb::RemoveSecretOrConfig) { id, kind }
        UpdateNode = UpdateNode(pb::UpdateNode) { id, version, spec: Required("the spec of a node") }
        RemoveNode = RemoveNode(pb::RemoveNode) { id, force }
        UpdateCluster = UpdateCluster(pb::UpdateCluster) {
            version, spec: Required("the spec of the cluster"), rotate_worker_token, rotate_manager_token,
        }
        RotateCa = RotateCa(pb::RotateCa) {
            version, change: Required("a change of the CA (or it is unknown)"), skip_absent,
        }
        CreateToken = CreateToken(pb::CreateToken) { name, role, labels }
        ClaimVolume = ClaimVolume(pb::ClaimVolume) { volume, node, mark, replace }
        GiveUpUnused = ReleaseUnused(pb::ReleaseUnused) { volume, node, force }
        MoveVolume = MoveVolume(pb::MoveVolume) { volume, receiver = target, avoid }
        FailOver = FailOver(pb::FailOver) { volume, to = target, force, is_impaired }
    }
    values {
        CreateService.0 = CreateService,
        RemoveService.0 = RemoveService,
        Stack.0 = Stack,
        RestartTasks.0 = RestartTasks,
        Rebalance.0 = Rebalance,
        CreateNetwork.0 = CreateNetwork,
        RemoveNetwork.0 = RemoveNetwork,
        Backup.0 = Backup,
        User.0 = User,
        RemoveToken.name = RemoveToken,
        GiveUpClaim.0 = ReleaseClaim,
        CancelMove.0 = CancelMove,
        Receivers.0 = Receivers: Boxed,
        Reboots.0 = Reboots,
        VolumeBackups.0 = VolumeBackups,
        Routing.0 = Routing: Boxed,
    }
}

messages! {
    model::one_off::OneOff = pb::OneOff { entrypoint, args, env, user, dir, tty, stdin, with_data }
}

wrappers! {
    Vec<NodeId> = pb::Ids { ids }
    Vec<ServiceId> = pb::Ids { ids }
    Vec<TaskId> = pb::Ids { ids }
}

/// Encodes a write.
pub(crate) fn write_write(write: &Write) -> write_request::Write {
    write.to_wire()
}

fn read_write(write: Option<write_request::Write>) -> Result<Write, DecodeError> {
    Required("what to write (or it is unknown)").read(write)
}

impl From<&Result<Written, ControlError>> for pb::WriteReply {
    fn from(result: &Result<Written, ControlError>) -> Self {
        use pb::write_reply::Reply;
        let reply = match result {
            Ok(Written::Done) => Reply::Done(pb::Done {}),
            Ok(Written::Service(id)) => Reply::Service(id.as_str().into()),
            Ok(Written::SecretOrConfig(id)) => Reply::SecretOrConfig(id.as_str().into()),
            Ok(Written::Network(id)) => Reply::Network(id.as_str().into()),
            Err(error) => Reply::Error(error.into()),
        };
        pb::WriteReply { reply: Some(reply) }
    }
}

impl TryFrom<pb::WriteReply> for Result<Written, ControlError> {
    type Error = DecodeError;
    fn try_from(reply: pb::WriteReply) -> Result<Self, DecodeError> {
        use pb::write_reply::Reply;
        Ok(match need("the answer (or it is unknown)", reply.reply)? {
            Reply::Done(pb::Done {}) => Ok(Written::Done),
            Reply::Service(id) => Ok(Written::Service(id.into())),
            Reply::SecretOrConfig(id) => Ok(Written::SecretOrConfig(id.into())),
            Reply::Network(id) => Ok(Written::Network(id.into())),
            Reply::Error(error) => Err(error.try_into()?),
        })
    }
}

impl From<&ControlError> for pb::Error {
    fn from(error: &ControlError) -> Self {
        use pb::ErrorKind as Kind;
        let (kind, text) = match error {
            ControlError::InvalidArgument(text) | ControlError::InvalidValue { text, .. } => {
                (Kind::InvalidArgument, text.as_str())
            }
            ControlError::NotFound(text) => (Kind::NotFound, text.as_str()),
            ControlError::AlreadyExists(text) => (Kind::AlreadyExists, text.as_str()),
            ControlError::FailedPrecondition(text) => (Kind::FailedPrecondition, text.as_str()),
            ControlError::Unimplemented(text) => (Kind::Unimplemented, text.as_str()),
            ControlError::PermissionDenied(text) => (Kind::PermissionDenied, text.as_str()),
            ControlError::OutOfSequence => (Kind::OutOfSequence, ""),
            ControlError::Unavailable(why) => (Kind::Unavailable, why.text.as_str()),
            ControlError::NotManager(text) => (Kind::NotManager, text.as_str()),
            ControlError::Internal(text) => (Kind::Internal, text.as_str()),
        };
        pb::Error {
            kind: kind.into(),
            text: text.into(),
            code: error.code().name().into(),
            field: error.field().map_or("", Field::name).into(),
        }
    }
}

impl TryFrom<pb::Error> for ControlError {
    type Error = DecodeError;
    fn try_from(error: pb::Error) -> Result<Self, DecodeError> {
        use pb::ErrorKind as Kind;
        let text = error.text;
        match Kind::try_from(error.kind) {
            Ok(Kind::InvalidArgument) => Ok(ControlError::invalid_received(
                &error.code,
                &error.field,
                text,
            )),
            Ok(Kind::NotFound) => Ok(ControlError::NotFound(text)),
            Ok(Kind::AlreadyExists) => Ok(ControlError::AlreadyExists(text)),
            Ok(Kind::FailedPrecondition) => Ok(ControlError::FailedPrecondition(text)),
            Ok(Kind::Unimplemented) => Ok(ControlError::Unimplemented(text)),
            Ok(Kind::PermissionDenied) => Ok(ControlError::PermissionDenied(text)),
            Ok(Kind::OutOfSequence) => Ok(ControlError::OutOfSequence),
            Ok(Kind::Unavailable) => Ok(ControlError::Unavailable(Outage::received(
                &error.code,
                text,
            ))),
            Ok(Kind::NotManager) => Ok(ControlError::NotManager(text)),
            Ok(Kind::Internal) => Ok(ControlError::Internal(text)),
            Ok(Kind::Unspecified) | Err(_) => Err(DecodeError::UnknownEnum {
                what: "the kind of an error",
                value: error.kind,
            }),
        }
    }
}
