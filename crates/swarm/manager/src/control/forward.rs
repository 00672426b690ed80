//! Routes requests to the leader, locally or over a channel, and retries until a leader is found.

use super::together::Outbox;
use crate::connector::{Connector, MAX_MESSAGE_BYTES};
use crate::machine::Machine;
use consensus::{Leadership, Member, Raft};
use model::control::{ControlError, Outage};
use model::reason;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Status};
use wire::pb::ca::ca_client::CaClient;
use wire::pb::control::control_client::ControlClient;
use wire::pb::logs::logs_client::LogsClient;
use wire::pb::membership::membership_client::MembershipClient;

/// How long a request waits for a leader, as in Docker Swarm. An election takes about a second; a request that
/// waits longer than this has lost its client.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(20);
/// How long a request waits while there is no leader at all. An election takes about a second, so a longer wait means
/// that the quorum is lost.
const QUORUM_WAIT: Duration = Duration::from_secs(5);
/// A leader that has had a request for this long, and still leads, is slow and not lost. Without a quorum, it would have
/// stepped down.
const SLOW_AFTER: Duration = Duration::from_secs(10);
/// The delay before a retry. A leader change ends it early.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Where the leader is.
#[derive(Clone)]
pub(crate) enum Route {
    /// This manager is the leader.
    Local,
    /// Another manager is the leader.
    Remote(Channel),
}

/// The metadata of a gRPC status that names the [`reason::Code`] of the error.
const CODE_KEY: &str = "starling-code";
/// The error of a leader that is slow.
const SLOW: &str = "The swarm has a leader, but it did not answer in time. Try again, and check the load of its host if this lasts.";
/// Appended to the error if no response arrived but the leader may have received the request.
const UNKNOWN: &str = "The request had reached a manager before: what it asks for may or may not have been done. Look before you try again.";

/// Why an attempt failed.
#[derive(Debug)]
pub(crate) enum Failed {
    /// The request had no effect, because the manager was unreachable or is not the leader. Retry.
    Again(Outage),
    /// The request was sent, but its outcome is unknown. Retry, and report this if no response arrives.
    Unknown(Outage),
    /// A definitive error.
    Final(ControlError),
}

impl From<Failed> for ControlError {
    fn from(failed: Failed) -> ControlError {
        match failed {
            Failed::Again(why) | Failed::Unknown(why) => ControlError::Unavailable(why),
            Failed::Final(error) => error,
        }
    }
}

impl From<ControlError> for Failed {
    /// The request certainly had no effect only if the manager was not the leader.
    fn from(error: ControlError) -> Failed {
        match error {
            ControlError::Unavailable(why) if why.code != reason::Code::Forgotten => match why.code
            {
                reason::Code::NotLeader | reason::Code::NoLeader => Failed::Again(why),
                _ => Failed::Unknown(why),
            },
            error => Failed::Final(error),
        }
    }
}

/// Finds the leader for requests.
pub(crate) struct LeaderChannel {
    me: u64,
    raft: Raft,
    machine: Arc<Machine>,
    connector: Connector,
    /// The channel to the current leader, cached until the leader changes.
    open: Mutex<Option<(Member, Channel)>>,
    pub(super) outbox: Outbox,
}

impl LeaderChannel {
    pub(crate) fn new(
        me: u64,
        raft: Raft,
        machine: Arc<Machine>,
        connector: Connector,
    ) -> LeaderChannel {
        LeaderChannel {
            me,
            raft,
            machine,
            connector,
            open: Mutex::new(None),
            outbox: Outbox::default(),
        }
    }

    /// Retries `attempt` until it gets a response, for at most `wait`. An attempt is canceled when the leader changes,
    /// so it must be idempotent.
    ///
    /// # Errors
    /// Returns the leader's error, or [`ControlError::Unavailable`] because it is slow or there is none, followed by
    /// [`UNKNOWN`] if an attempt may have been applied.
    pub(crate) async fn ask<T, F>(
        &self,
        wait: Duration,
        attempt: impl Fn(Route) -> F,
    ) -> Result<T, ControlError>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        self.retry(wait, true, attempt).await
    }

    async fn retry<T, F>(
        &self,
        wait: Duration,
        is_write: bool,
        attempt: impl Fn(Route) -> F,
    ) -> Result<T, ControlError>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let deadline = Instant::now() + wait;
        let mut leadership = self.raft.leadership();
        let mut quorum = Quorum::default();
        let mut open = false;
        let unavailable = |code, text: &str, open: bool| {
            let text = if open {
                format!("{text} {UNKNOWN}")
            } else {
                text.to_owned()
            };
            Err(ControlError::unavailable(code, text))
        };
        loop {
            let known = leadership.borrow_and_update().clone();
            if let Some(halted) = &known.halted {
                return unavailable(reason::Code::Unavailable, &halted.to_string(), open);
            }
            let has_leader = known.is_leader || self.other_leader(&known).is_some();
            let (asked, began) = (AtomicBool::new(false), Instant::now());
            let given_up = |why: &str| {
                Err(if asked.load(Ordering::Relaxed) {
                    Failed::Unknown(why.into())
                } else {
                    Failed::Again(why.into())
                })
            };
            let outcome = tokio::select! {
                outcome = self.attempt(&known, &attempt, &asked) => outcome,
                () = other_leader(&mut leadership, &known) => given_up("the leader changed"),
                () = sleep_until(deadline) => given_up("no answer"),
            };
            let is_unanswered = matches!(outcome, Err(Failed::Unknown(_)))
                && !has_changed(&known, &leadership.borrow());
            quorum.note_attempt(began, is_unanswered);
            let why = match outcome {
                Ok(answer) => return Ok(answer),
                Err(Failed::Final(error)) => return Err(error),
                Err(Failed::Again(why)) => why,
                Err(Failed::Unknown(why)) => {
                    open = is_write;
                    why
                }
            };
            tracing::debug!(reason = %why, "retrying a request to the leader");
            quorum.note(has_leader, why.code == reason::Code::NoLeader);
            let until = quorum.until().map_or(deadline, |at| deadline.min(at));
            if Instant::now() >= until {
                let (code, text) = quorum.verdict(Instant::now(), open);
                return unavailable(code, text, open);
            }
            let pause = if has_leader {
                until.min(Instant::now() + RETRY_PAUSE)
            } else {
                until
            };
            // Retry after either the timeout or a leader change.
            let _ = timeout_at(pause, leadership.changed()).await;
        }
    }

    /// The same for a query, which changes nothing, so the error omits [`UNKNOWN`].
    pub(crate) async fn find<T, F>(
        &self,
        wait: Duration,
        attempt: impl Fn(Route) -> F,
    ) -> Result<T, ControlError>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        self.retry(wait, false, attempt).await
    }

    async fn attempt<T, F>(
        &self,
        known: &Leadership,
        attempt: &impl Fn(Route) -> F,
        asked: &AtomicBool,
    ) -> Result<T, Failed>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        if known.is_leader {
            return match self.machine.broken() {
                None => {
                    asked.store(true, Ordering::Relaxed);
                    attempt(Route::Local).await
                }
                Some(why) => Err(Failed::Final(ControlError::Unavailable(
                    why.to_string().into(),
                ))),
            };
        }
        let Some(leader) = self.other_leader(known) else {
            return Err(Failed::from(ControlError::no_leader()));
        };
        let channel = self.channel(leader).await;
        let channel = channel.map_err(|error| Failed::Again(error.to_string().into()))?;
        asked.store(true, Ordering::Relaxed);
        attempt(Route::Remote(channel)).await
    }

    /// The leader, if it is another manager.
    fn other_leader<'a>(&self, known: &'a Leadership) -> Option<&'a Member> {
        let leader = known.leader.as_ref();
        leader.filter(|leader| leader.raft_id != self.me)
    }

    /// Opens a new connection to the leader, for transfers that must not delay requests.
    pub(crate) async fn bulk_channel(&self) -> Result<Channel, Failed> {
        let leader = self.raft.leadership().borrow().leader.clone();
        let leader = leader.ok_or_else(|| Failed::from(ControlError::no_leader()))?;
        let channel = self.connector.bulk_channel(&leader.addr).await;
        channel.map_err(|error| Failed::Again(error.to_string().into()))
    }

    async fn channel(&self, leader: &Member) -> io::Result<Channel> {
        let mut open = self.open.lock().await;
        if let Some((member, channel)) = open.as_ref()
            && member == leader
        {
            return Ok(channel.clone());
        }
        let channel = Box::pin(self.connector.forwarding_channel(&leader.addr)).await?;
        *open = Some((leader.clone(), channel.clone()));
        Ok(channel)
    }
}

/// Tracks how long a request has seen no leader: either none is known, or the known one reports that it has lost its
/// quorum. Such a leader still responds, so it would otherwise be retried forever.
#[derive(Default)]
struct Quorum {
    lost_at: Option<Instant>,
    /// Since when one leader has had the request without answering it.
    unanswered_since: Option<Instant>,
}

impl Quorum {
    fn note(&mut self, had_leader: bool, says_nobody: bool) {
        if says_nobody {
            self.lost_at.get_or_insert_with(Instant::now);
        } else if had_leader {
            self.lost_at = None;
        }
    }

    fn note_attempt(&mut self, began: Instant, is_unanswered: bool) {
        self.unanswered_since = self
            .unanswered_since
            .or(Some(began))
            .filter(|_| is_unanswered);
    }

    /// Why the request has given up. `is_open` says that it may have been applied.
    fn verdict(&self, now: Instant, is_open: bool) -> (reason::Code, &'static str) {
        match self.unanswered_since {
            Some(at) if now >= at + SLOW_AFTER => (reason::Code::Unavailable, SLOW),
            _ if is_open => (reason::Code::LeaderLost, ControlError::NO_LEADER),
            _ => (reason::Code::NoLeader, ControlError::NO_LEADER),
        }
    }

    /// The time at which the request gives up.
    fn until(&self) -> Option<Instant> {
        self.lost_at.map(|at| at + QUORUM_WAIT)
    }
}

fn has_changed(known: &Leadership, now: &Leadership) -> bool {
    now.leader != known.leader || now.is_leader != known.is_leader || now.halted != known.halted
}

/// Completes when leadership differs from `known`.
async fn other_leader(leadership: &mut watch::Receiver<Leadership>, known: &Leadership) {
    let changed = |now: &Leadership| has_changed(known, now);
    if leadership.wait_for(changed).await.is_err() {
        // Raft has stopped, so the caller is about to stop too.
        std::future::pending::<()>().await;
    }
}

/// Classifies an error from another manager.
pub(crate) fn classify_status(status: &Status) -> Failed {
    let text = status.message().to_owned();
    match status.code() {
        Code::InvalidArgument => Failed::Final(ControlError::InvalidArgument(text)),
        Code::NotFound => Failed::Final(ControlError::NotFound(text)),
        Code::AlreadyExists => Failed::Final(ControlError::AlreadyExists(text)),
        Code::Unimplemented => Failed::Final(ControlError::Unimplemented(text)),
        Code::FailedPrecondition
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::OutOfRange => Failed::Final(ControlError::FailedPrecondition(text)),
        _ if was_not_sent(status) => Failed::Again(text.into()),
        _ => ControlError::Unavailable(outage(status)).into(),
    }
}

/// Another manager's error, with the code in its metadata.
pub(crate) fn outage(status: &Status) -> Outage {
    let code = status.metadata().get(CODE_KEY);
    let code = code.and_then(|code| code.to_str().ok()).unwrap_or_default();
    Outage::received(code, status.message().to_owned())
}

/// Whether the request failed because no connection could be established.
fn was_not_sent(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Converts an error to the gRPC status that is sent to another node.
pub(crate) fn status(error: &ControlError) -> Status {
    let code = match error {
        ControlError::InvalidArgument(_) | ControlError::InvalidValue { .. } => {
            Code::InvalidArgument
        }
        ControlError::NotFound(_) => Code::NotFound,
        ControlError::AlreadyExists(_) => Code::AlreadyExists,
        ControlError::FailedPrecondition(_) | ControlError::NotManager(_) => {
            Code::FailedPrecondition
        }
        ControlError::Unimplemented(_) => Code::Unimplemented,
        ControlError::OutOfSequence => Code::Aborted,
        ControlError::PermissionDenied(_) => Code::PermissionDenied,
        ControlError::Unavailable(_) => Code::Unavailable,
        ControlError::Internal(_) => Code::Internal,
    };
    let mut status = Status::new(code, error.to_string());
    let name = MetadataValue::from_static(error.code().name());
    status.metadata_mut().insert(CODE_KEY, name);
    status
}

/// [`ControlError::not_leader`] as a gRPC status.
pub(crate) fn not_leading() -> Status {
    status(&ControlError::not_leader())
}

/// A client of the control service, with the message size limit between nodes.
pub fn control(channel: Channel) -> ControlClient<Channel> {
    ControlClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

pub(crate) fn ca(channel: Channel) -> CaClient<Channel> {
    CaClient::new(channel)
}

pub(crate) fn logs(channel: Channel) -> LogsClient<Channel> {
    LogsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// A client of the membership service.
pub fn membership(channel: Channel) -> MembershipClient<Channel> {
    MembershipClient::new(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_not_leader_error_means_no_effect() {
        let open = |status: Status| matches!(classify_status(&status), Failed::Unknown(_));
        assert!(!open(not_leading()));
        assert!(!open(Status::unavailable(ControlError::NO_LEADER)));
        assert!(open(Status::unavailable("the manager lost its leadership")));
        assert!(open(Status::deadline_exceeded("Timeout expired")));
        assert!(open(Status::unknown("h2 protocol error: broken pipe")));
        let forgotten = classify_status(&status(&ControlError::forgotten()));
        assert!(matches!(forgotten, Failed::Final(_)));
        let unsent = tonic::ConnectError("connection refused".into());
        assert!(!open(Status::from_error(Box::new(unsent))));
    }

    #[test]
    fn the_code_decides_whatever_the_text_says() {
        let sent =
            |code, text: &str| classify_status(&status(&ControlError::unavailable(code, text)));
        let reworded = sent(reason::Code::NotLeader, "ask another manager");
        assert!(matches!(reworded, Failed::Again(_)));
        let lost = sent(reason::Code::LeaderLost, ControlError::NO_LEADER);
        assert!(matches!(lost, Failed::Unknown(_)));
    }

    #[test]
    fn a_leader_that_stays_without_answering_is_slow_and_not_lost() {
        use reason::Code::{LeaderLost, NoLeader, Unavailable};
        let start = Instant::now();
        // The second in which each attempt began, and whether the same leader left it unanswered.
        for (attempts, is_open, code) in [
            (&[(0, true)][..], false, Unavailable),
            (&[(0, true), (8, true), (16, true)], true, Unavailable),
            (&[(0, true), (8, true), (16, false)], true, LeaderLost),
            (&[(0, true), (8, false), (16, true)], false, NoLeader),
            (&[(0, false)], false, NoLeader),
        ] {
            let mut quorum = Quorum::default();
            for (second, is_unanswered) in attempts {
                quorum.note_attempt(start + Duration::from_secs(*second), *is_unanswered);
            }
            let (given, text) = quorum.verdict(start + LEADER_WAIT, is_open);
            assert_eq!(
                (given, text == SLOW),
                (code, code == Unavailable),
                "{attempts:?}"
            );
        }
    }

    #[test]
    fn older_managers_can_read_the_texts() {
        for error in [
            ControlError::no_leader(),
            ControlError::not_leader(),
            ControlError::forgotten(),
        ] {
            assert_eq!(Outage::received("", error.to_string()).code, error.code());
        }
    }
}
