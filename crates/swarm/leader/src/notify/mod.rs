//! Decides what a receiver of notifications is sent, and when.
//!
//! A message is committed before it is sent, and repeated with its ID until it is accepted: so it arrives at least once,
//! and in order. What happens meanwhile goes into the next one. A problem's text is recorded only when its stage
//! changes, so a lasting problem causes no writes.

pub(crate) mod releases;
pub mod render;
#[cfg(test)]
mod tests;

use model::Timestamp;
use model::notify::{Delivery, Failure, Format, Message, Notice, Receiver, Stage, Tracked};
use model::problem::Severity;
use model::stack::Stack;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The time between two pings, which is the shortest period of most monitors.
const PING_PERIOD: Duration = Duration::from_secs(60);
/// How long a problem must be absent to have ended, so that a crash loop is one problem. A shorter `after` replaces it.
const END_WAIT: Duration = Duration::from_secs(60);
/// How long a message waits for further problems with the same cause. A shorter `after` replaces it.
const GROUP_WAIT: Duration = Duration::from_secs(10);
/// The messages that are sent before the rate is limited: enough for the stages of one outage.
const BURST: u32 = 10;
/// The time for each further message. With the burst, that is the 250 a day that ntfy.sh allows.
const RATE_PERIOD: Duration = Duration::from_secs(360);
/// The shortest time between two attempts. Slack allows one a second.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause after a failure, and so the time in which a repaired receiver is noticed.
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The longest `Retry-After` that is obeyed, so that one wrong answer does not end all messages.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// The problems of one kind that are tracked singly; one more stands for the rest. So the state is small, and a
/// thousand lost hosts do not hide a failed backup.
const MAX_OF_KIND: usize = 50;
/// The rejections in a row after which a message gives way to a summary. They take longer than a receiver's restart.
const MAX_REJECTIONS: u32 = 12;
/// The kind of that summary.
const REJECTED: &str = "message-rejected";
/// The bytes of a problem's text, and of its remedy, so that several fit into a chat message.
const MAX_TEXT_BYTES: usize = 400;

/// The swarm's problems at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The worst first. Their `since` is ignored.
    pub notices: Vec<Notice>,
    /// Whether the leader has heard enough to say that other problems have ended.
    pub is_complete: bool,
    /// The kinds about which it has not, even then.
    pub unsure_kinds: Vec<&'static str>,
}

/// What to do next for a receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "it is consumed at once")]
pub enum Action {
    /// Commit this state.
    Record(Delivery),
    /// Send the pending message or a ping, and call [`Planner::sent`].
    Send,
    /// Wait until the problems change, or until this time.
    Wait(Option<Timestamp>),
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undelivered {
    /// See [`Failure::reason`].
    pub reason: String,
    /// The pause that the receiver asked for.
    pub retry_after: Option<Duration>,
    /// Whether the message's content may be the cause.
    pub is_rejected: bool,
}

/// What one leader remembers about one receiver. Losing it only delays an end or repeats an attempt.
#[derive(Debug, Default)]
pub struct Planner {
    absent_since: BTreeMap<String, Timestamp>,
    news_since: Option<Timestamp>,
    next_attempt: Timestamp,
    rejections: u32,
}

/// The present, and the earliest later time that a decision depends on.
struct Times {
    now: Timestamp,
    wake: Option<Timestamp>,
}

impl Times {
    fn has_come(&mut self, at: Timestamp) -> bool {
        if at > self.now {
            self.wake = Some(self.wake.map_or(at, |it| it.min(at)));
        }
        at <= self.now
    }
}

impl Planner {
    /// The next action for the committed state `receiver`. `stacks` must not be older than that.
    pub fn next(
        &mut self,
        receiver: &Receiver,
        listing: &Listing,
        stacks: &[Arc<Stack>],
        now: Timestamp,
    ) -> Action {
        let mut times = Times { now, wake: None };
        let (old, is_ping) = (&receiver.delivery, receiver.format == Format::Ping);
        let mut new = old.clone();
        // An earlier leader's clock may have been far ahead.
        new.rate_until = new.rate_until.min(now + RATE_PERIOD * BURST);
        let asked = old.failure.as_ref().and_then(|it| it.not_before);
        let asked = asked.filter(|at| *at <= now + MAX_RETRY_AFTER);
        let attempt = self.next_attempt.max(asked.unwrap_or_default());
        if (is_ping || old.pending.is_some()) && times.has_come(attempt) {
            return Action::Send;
        }
        if !is_ping {
            let ended = self.track(&mut new.tracked, receiver.after, listing, &mut times);
            let has_news = !ended.is_empty() || new.tracked.iter().any(|it| it.stage == Stage::Due);
            self.news_since = has_news.then(|| self.news_since.unwrap_or(now));
            if let Some(since) = self.news_since
                && new.pending.is_none()
                && times.has_come(since + GROUP_WAIT.min(receiver.after))
                && times.has_come(new.rate_until - RATE_PERIOD * (BURST - 1))
            {
                self.news_since = None;
                compose(&receiver.id, &mut new, &ended, now);
            }
            if receiver.releases && new.pending.is_none() && !has_news {
                let (releases, announced) = releases::news(stacks, &new.announced);
                // Releases leave half of the burst to problems.
                if !releases.is_empty()
                    && times.has_come(new.rate_until - RATE_PERIOD * (BURST / 2 - 1))
                {
                    compose(&receiver.id, &mut new, &ended, now);
                    new.pending.get_or_insert_default().releases = releases;
                    new.announced = announced;
                }
            }
        }
        match new == *old {
            true => Action::Wait(times.wake),
            false => Action::Record(new),
        }
    }

    /// Takes the result of [`Action::Send`], which began at `began`. Returns the state to commit, if it has changed.
    pub fn sent(
        &mut self,
        receiver: &Receiver,
        result: Result<(), Undelivered>,
        began: Timestamp,
        now: Timestamp,
    ) -> Option<Delivery> {
        let mut new = receiver.delivery.clone();
        let since = new.failure.take().map_or(now, |it| it.since.min(now));
        let mut pause = MIN_PAUSE;
        let rejections = std::mem::take(&mut self.rejections);
        match result {
            Ok(()) => new.last_sent = new.pending.take().map(|_| now),
            Err(Undelivered {
                reason,
                retry_after,
                is_rejected,
            }) => {
                if is_rejected {
                    self.rejections = rejections.saturating_add(1);
                }
                if self.rejections >= MAX_REJECTIONS {
                    new.pending = new.pending.map(summary);
                }
                // This doubles the pauses without a counter in the log.
                pause = now.since(since).clamp(MIN_PAUSE, MAX_PAUSE);
                let not_before = retry_after.map(|it| now + it.min(MAX_RETRY_AFTER));
                new.failure = Some(Failure {
                    since,
                    reason,
                    not_before,
                });
            }
        }
        self.next_attempt = match receiver.format {
            Format::Ping => began + PING_PERIOD,
            _ => now + pause,
        };
        (new != receiver.delivery).then_some(new)
    }

    /// Updates `tracked`, and returns the IDs of those whose end must be sent.
    fn track(
        &mut self,
        tracked: &mut Vec<Tracked>,
        after: Duration,
        listing: &Listing,
        times: &mut Times,
    ) -> BTreeSet<String> {
        let now = times.now;
        let mut present = admit(tracked, &listing.notices, now);
        let absent_since = std::mem::take(&mut self.absent_since);
        let mut ended = BTreeSet::new();
        tracked.retain_mut(|it| {
            let since = it.notice.since.min(now);
            it.notice.since = since;
            if let Some(notice) = present.remove(&it.notice.id) {
                let error = Severity::Error.name();
                let is_due = match it.stage {
                    Stage::Waiting => times.has_come(since + after),
                    // A warning that becomes an error is sent once more.
                    Stage::Due | Stage::Told => {
                        notice.severity == error && it.notice.severity != error
                    }
                };
                if is_due {
                    (it.stage, it.notice) = (Stage::Due, Notice { since, ..notice });
                }
            } else if listing.is_complete
                && !listing.unsure_kinds.contains(&it.notice.kind.as_str())
            {
                let id = &it.notice.id;
                let absent = absent_since.get(id).copied().unwrap_or(now);
                self.absent_since.insert(id.clone(), absent);
                if times.has_come(absent + END_WAIT.min(after)) {
                    if it.stage == Stage::Waiting {
                        return false;
                    }
                    ended.insert(id.clone());
                }
            }
            true
        });
        ended
    }
}

/// Tracks new problems as far as there is room. Returns the tracked ones that are present, by ID.
fn admit(
    tracked: &mut Vec<Tracked>,
    notices: &[Notice],
    now: Timestamp,
) -> BTreeMap<String, Notice> {
    let known = BTreeSet::from_iter(tracked.iter().map(|it| it.notice.id.clone()));
    let (mut counts, mut rest, mut admitted) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for notice in notices {
        let of_kind = || {
            tracked
                .iter()
                .filter(|it| it.notice.kind == notice.kind)
                .count()
        };
        let count = counts.entry(&notice.kind).or_insert_with(of_kind);
        let is_new = !known.contains(&notice.id);
        if is_new && *count >= MAX_OF_KIND {
            rest.entry(&notice.kind).or_insert((notice, 0_usize)).1 += 1;
        } else {
            *count += usize::from(is_new);
            admitted.push(notice.clone());
        }
    }
    admitted.extend(rest.into_iter().map(|(kind, (first, count))| Notice {
        id: format!("more/{kind}"),
        text: format!("{count} more problems of the kind {kind}"),
        remedy: String::new(),
        ..first.clone()
    }));
    let mut present = BTreeMap::new();
    for mut notice in admitted {
        notice.since = now;
        notice.text = shortened(notice.text, MAX_TEXT_BYTES);
        notice.remedy = shortened(notice.remedy, MAX_TEXT_BYTES);
        let is_first = present.insert(notice.id.clone(), notice.clone()).is_none();
        if is_first && !known.contains(&notice.id) {
            notice.remedy.clear();
            let stage = Stage::Waiting;
            tracked.push(Tracked { notice, stage });
        }
    }
    present
}

/// Puts all news into a pending message.
fn compose(receiver: &str, delivery: &mut Delivery, ended: &BTreeSet<String>, now: Timestamp) {
    // Not a counter, which a restored swarm would repeat.
    let mut message = Message {
        id: format!("msg_{receiver}_{}", now.0),
        at: now,
        ..Message::default()
    };
    delivery.tracked.retain_mut(|it| {
        if it.stage == Stage::Due {
            it.stage = Stage::Told;
            message.begun.push(it.notice.clone());
            it.notice.remedy.clear();
        }
        let has_ended = ended.contains(&it.notice.id);
        match has_ended {
            true => message.ended.push(it.notice.clone()),
            false => message.open += u64::from(it.stage == Stage::Told),
        }
        !has_ended
    });
    delivery.pending = Some(message);
    delivery.rate_until = delivery.rate_until.max(now) + RATE_PERIOD;
}

/// A short message without users' texts, in place of one that would keep all later ones waiting.
fn summary(message: Message) -> Message {
    if message.begun.iter().any(|it| it.kind == REJECTED) {
        return message;
    }
    let (begun, ended) = (message.begun.len(), message.ended.len());
    let notice = Notice {
        id: format!("{REJECTED}/{}", message.id),
        kind: REJECTED.into(),
        severity: Severity::Warning.name().into(),
        text: match message.releases.len() {
            0 => format!("a message about {begun} new and {ended} ended problems was rejected"),
            count => format!("a message about {count} releases was rejected"),
        },
        remedy: "run 'starling swarm doctor'".into(),
        since: message.at,
    };
    Message {
        id: format!("{}_summary", message.id),
        begun: vec![notice],
        ended: Vec::new(),
        releases: Vec::new(),
        ..message
    }
}

fn shortened(mut text: String, bytes: usize) -> String {
    if text.len() > bytes {
        let end = (0..=bytes - '…'.len_utf8()).rfind(|at| text.is_char_boundary(*at));
        text.truncate(end.unwrap_or(0));
        text.push('…');
    }
    text
}
