//! Fits a write to the leader's log format. A leader of the previous release would ignore unknown fields and report success.

use super::{ATTEMPT_TIMEOUT, Failed, LocalControl, forward, orders};
use model::control::{ControlError, Write, WriteRequest};
use tonic::transport::Channel;
use wire::log::formats;
use wire::pb::control::FormatRequest;

/// The write as the leader can store it. Refuses one that the leader would not fully understand.
pub(super) async fn admit(
    here: &LocalControl,
    leader: &Channel,
    write: &Write,
) -> Result<Write, Failed> {
    let format = reads(here, leader).await?;
    let write = orders::in_format(write.clone(), format);
    is_known(here, &write, format).map_err(Failed::Final)?;
    Ok(write)
}

/// A leader of 0.7.0 expects that the manager which got a request has kept it from ending a stack's protection.
pub(super) fn guard(here: &LocalControl, request: &WriteRequest) -> Result<(), ControlError> {
    let (view, actor) = (here.machine.view(), &request.actor);
    match leader::ensure_stays_protected(&view, &request.write, &actor.risks()) {
        // The leader refuses one that is not allowed, without a word about the stack.
        Err(error) if access::admit(&view, actor, request.write.clone()).is_ok() => Err(error),
        _ => Ok(()),
    }
}

/// Refuses a write that `format` cannot represent.
pub(super) fn is_known(
    here: &LocalControl,
    write: &Write,
    format: u32,
) -> Result<(), ControlError> {
    formats::news_of_write(write, format).map_or(Ok(()), |news| {
        let text = here.machine.view().refusal_by_managers(&news.what);
        Err(ControlError::FailedPrecondition(text))
    })
}

/// Whether all managers are known to read the newest format.
pub(super) fn are_all_newest(here: &LocalControl) -> bool {
    here.machine.view().format() >= formats::NEWEST
}

/// The newest format that the leader reads. The cluster's format is only a lower bound: the local view may be stale.
async fn reads(here: &LocalControl, leader: &Channel) -> Result<u32, Failed> {
    if are_all_newest(here) {
        return Ok(formats::NEWEST);
    }
    let mut message = tonic::Request::new(FormatRequest {});
    message.set_timeout(ATTEMPT_TIMEOUT);
    match forward::control(leader.clone()).format(message).await {
        Ok(reply) => Ok(reply.into_inner().reads),
        Err(status) => Err(match forward::classify_status(&status) {
            // The request itself was not sent.
            Failed::Unknown(why) => Failed::Again(why),
            failed => failed,
        }),
    }
}
