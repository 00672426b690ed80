//! Freezing containers for a limited time, which the supervisor enforces.

use std::time::Duration;

use super::Supervisor;
use super::error::{ClientError, unexpected};
use super::freezing::FREEZE_POLL;
use super::link::Link;
use crate::protocol::{Reply, Request};
use crate::state::FreezeEnd;

/// Containers that are frozen together. Dropping it thaws them, except those that are paused.
#[derive(Debug)]
pub struct TimedFreeze {
    parts: Vec<Part>,
    limit: Duration,
}

/// The containers of one supervisor.
#[derive(Debug)]
struct Part {
    link: Link,
    hold: u64,
    ids: Vec<String>,
}

impl Supervisor {
    /// Describes a timed freeze of at most `limit`, which begins with [`TimedFreeze::freeze`].
    pub fn timed_freeze(&self, ids: &[String], limit: Duration) -> TimedFreeze {
        let mut parts = Vec::<Part>::new();
        for id in ids {
            let link = self.link_of(id);
            let is_same = |part: &&mut Part| part.link.hello.pid == link.hello.pid;
            match parts.iter_mut().find(is_same) {
                Some(part) => part.ids.push(id.clone()),
                None => parts.push(Part {
                    link: link.clone(),
                    hold: link.next_seq(),
                    ids: vec![id.clone()],
                }),
            }
        }
        TimedFreeze { parts, limit }
    }
}

impl TimedFreeze {
    /// Returns `None` once all processes are frozen, or else why the timed freeze ended before that. A process that does not freeze
    /// keeps no other from doing so.
    pub async fn freeze(&self) -> Result<Option<FreezeEnd>, ClientError> {
        loop {
            let mut is_still = true;
            for part in &self.parts {
                let request = Request::Hold {
                    hold: part.hold,
                    ids: part.ids.clone(),
                    limit_ms: u64::try_from(self.limit.as_millis()).unwrap_or(u64::MAX),
                };
                match part.link.request(request).await? {
                    Ok(Reply::Done) => {}
                    Ok(Reply::NotYet) => is_still = false,
                    Ok(Reply::HoldEnded(end)) => return Ok(Some(end)),
                    other => return Err(unexpected(other)),
                }
            }
            if is_still {
                return Ok(None);
            }
            tokio::time::sleep(FREEZE_POLL).await;
        }
    }

    /// Thaws the containers. Only [`FreezeEnd::Released`] means that none has run since [`TimedFreeze::freeze`].
    pub async fn release(mut self) -> Result<FreezeEnd, ClientError> {
        while let Some(part) = self.parts.last() {
            let request = Request::Release { hold: part.hold };
            match part.link.request(request).await? {
                Ok(Reply::HoldEnded(FreezeEnd::Released)) => drop(self.parts.pop()),
                Ok(Reply::HoldEnded(end)) => return Ok(end),
                other => return Err(unexpected(other)),
            }
        }
        Ok(FreezeEnd::Released)
    }
}

impl Drop for TimedFreeze {
    fn drop(&mut self) {
        for Part { link, hold, .. } in &self.parts {
            link.send_and_forget(Request::Release { hold: *hold });
        }
    }
}
