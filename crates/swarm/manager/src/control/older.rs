//! Compatibility with an older leader, which would ignore unknown fields of a request and report success.

use super::{ATTEMPT_TIMEOUT, Failed, LocalControl, forward, orders, query};
use crate::clock::wall;
use model::Feature;
use model::control::{ControlError, Found, Query, Write};
use model::feature::Outdated;
use tonic::Code;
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

pub(super) fn unknown(what: &str) -> ControlError {
    ControlError::FailedPrecondition(Outdated::SomeManager.refusal(what))
}

/// By its code, clients know that they must deploy service by service.
pub(super) fn no_stacks() -> ControlError {
    ControlError::Unimplemented(Outdated::SomeManager.refusal(Feature::Stacks.name()))
}

/// Fills in whether a plan fails, which version 0.1.0 does not report.
pub(super) fn completed(mut found: Found) -> Found {
    if let Some(plan) = &mut found.plan {
        plan.fails |= !plan.unplaced.is_empty();
    }
    found
}

/// Answers a query locally if the leader would not understand it.
pub(super) async fn answer(
    here: &LocalControl,
    leader: &Channel,
    query: &Query,
) -> Result<Option<Found>, Failed> {
    match query {
        // An older leader reads an unset order as stop-first, so the query can be sent as it is.
        Query::Plan(_, write) => admit(here, leader, write).await.map(|_| None),
        Query::TestReceiver(_) if !Feature::Notifications.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::Notifications.name())))
        }
        Query::TestProvider(_) if !Feature::ProviderChecks.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::ProviderChecks.name())))
        }
        Query::RebootRequests if !Feature::RebootRequests.is_in(reads(here, leader).await?) => {
            Ok(Some(Found::default()))
        }
        Query::Reboots(_) if !Feature::Reboots.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::Reboots.name())))
        }
        Query::WhatIf(_) if !Feature::WhatIf.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::WhatIf.name())))
        }
        // The rest of a dry run works without it.
        Query::WorseAfter(..) if !Feature::WhatIf.is_in(reads(here, leader).await?) => {
            Ok(Some(Found::default()))
        }
        Query::Audit if !Feature::Audit.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::Audit.name())))
        }
        Query::Stack(_) if !Feature::Stacks.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(no_stacks()))
        }
        // Such a cluster has no networks, so the local view cannot be stale.
        Query::Networks(_) if !Feature::Networks.is_in(reads(here, leader).await?) => {
            let found = query::answer(
                &here.machine.view(),
                &query::Managers::default(),
                wall(),
                query,
            );
            found.map(Some).map_err(Failed::Final)
        }
        Query::Images(_) if !Feature::Pins.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::Pins.name())))
        }
        Query::Claims if !Feature::Claims.is_in(reads(here, leader).await?) => {
            Ok(Some(Found::default()))
        }
        // The list came in the same release as notifications. An older leader has none, so the local view must do.
        Query::Problems(stacks) if !Feature::Notifications.is_in(reads(here, leader).await?) => {
            Ok(Some(here.list_problems(stacks.as_deref()).await))
        }
        Query::Routes if !Feature::Routes.is_in(reads(here, leader).await?) => {
            Ok(Some(Found::default()))
        }
        Query::Usage | Query::Balance(_) if !Feature::Weights.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::Weights.name())))
        }
        Query::Relocations if !Feature::Relocations.is_in(reads(here, leader).await?) => {
            Err(Failed::Final(unknown(Feature::Relocations.name())))
        }
        _ => Ok(None),
    }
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
        Err(status) if status.code() == Code::Unimplemented => Ok(formats::OLDEST),
        Err(status) => Err(match forward::classify_status(&status) {
            // The request itself was not sent.
            Failed::Unknown(why) => Failed::Again(why),
            failed => failed,
        }),
    }
}
