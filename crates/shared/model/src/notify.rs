//! The receivers of notifications, and what each has been told.

use crate::Timestamp;
use crate::stack::StackSource;
use std::fmt;
use std::time::Duration;

/// The receivers of a swarm. Each keeps a list of problems in the cluster object.
pub const MAX_RECEIVERS: usize = 10;
/// How long a problem lasts before it is sent, by default. Most restarts and updates are over by then.
pub const DEFAULT_AFTER: Duration = Duration::from_secs(120);

/// What a receiver expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// JSON that is signed as Standard Webhooks specifies.
    #[default]
    Json,
    /// An incoming webhook of Slack, Mattermost or Discord.
    Slack,
    /// A topic of ntfy.
    Ntfy,
    /// No messages, but a request each minute.
    Ping,
}

impl Format {
    /// All of them.
    pub const ALL: [Format; 4] = [Self::Json, Self::Slack, Self::Ntfy, Self::Ping];

    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Format::Json => "json",
            Format::Slack => "slack",
            Format::Ntfy => "ntfy",
            Format::Ping => "ping",
        }
    }
}

/// The secrets of a receiver. Only managers have them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ReceiverAccess {
    /// Whoever knows it can post to the receiver.
    pub url: String,
    /// The key of the signatures; empty unless the format is [`Format::Json`].
    pub key: Vec<u8>,
}

impl fmt::Debug for ReceiverAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReceiverAccess(…)")
    }
}

/// Where notifications go. Only `delivery` ever changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Receiver {
    /// Chosen by the leader. It tells a receiver from an earlier one with its name.
    pub id: String,
    /// Unique. The leader chooses one if the request has none.
    pub name: String,
    /// What it expects.
    pub format: Format,
    /// Its URL and key.
    pub access: ReceiverAccess,
    /// How long a problem lasts before it is sent.
    pub after: Duration,
    /// Whether it is also told of deploys and rollbacks of stacks.
    pub releases: bool,
    /// Written by the leader.
    pub delivery: Delivery,
}

/// All that the next leader needs to go on with a receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// The problems whose end is in no message yet, oldest first.
    pub tracked: Vec<Tracked>,
    /// The message that is repeated until the receiver accepts it.
    pub pending: Option<Message>,
    /// When the messages so far stop counting against the rate limit.
    pub rate_until: Timestamp,
    /// When the receiver last accepted a message. Pings are not recorded.
    pub last_sent: Option<Timestamp>,
    /// Present if the last attempt failed.
    pub failure: Option<Failure>,
    /// For each stack, the ID of the last revision that needs no further message.
    pub announced: Vec<String>,
}

/// A problem, as messages show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notice {
    /// The same while the problem lasts.
    pub id: String,
    /// The name of its kind.
    pub kind: String,
    /// The name of its severity.
    pub severity: String,
    /// What is wrong. It may quote users.
    pub text: String,
    /// What to do. It is only kept until a message has it.
    pub remedy: String,
    /// When a leader first saw it for this receiver.
    pub since: Timestamp,
}

/// A problem that a receiver is or may be told about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tracked {
    /// The problem.
    pub notice: Notice,
    /// How far it is.
    pub stage: Stage,
}

/// How far a problem is on its way to a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It has not lasted long enough.
    Waiting,
    /// The next message has it, even if it ends before.
    Due,
    /// A message has it.
    Told,
}

/// One notification. A test has no problems or releases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The same for each attempt, under any leader.
    pub id: String,
    /// When it was decided.
    pub at: Timestamp,
    /// The problems that have lasted long enough.
    pub begun: Vec<Notice>,
    /// The problems that have ended.
    pub ended: Vec<Notice>,
    /// How many of this and earlier messages have not ended.
    pub open: u64,
    /// The deploys and rollbacks that have ended.
    pub releases: Vec<ReleaseNotice>,
}

/// A deploy or a rollback, as messages show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReleaseNotice {
    /// The stack's name.
    pub stack: String,
    /// The number of its revision.
    pub revision: u64,
    /// The name of the outcome.
    pub outcome: String,
    /// The commit and the message.
    pub source: StackSource,
    /// All that, the user and the changes, in words.
    pub text: String,
}

/// Why a receiver gets nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// The first of the failed attempts.
    pub since: Timestamp,
    /// It quotes neither the URL nor the answer's body.
    pub reason: String,
    /// The end of the receiver's `Retry-After`.
    pub not_before: Option<Timestamp>,
}

/// A change of the receivers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReceiverChange {
    /// Adds one.
    Add(Receiver),
    /// Removes the one with this name.
    Remove(String),
    /// Records the leader's progress.
    Record {
        /// The receiver's ID.
        id: String,
        /// Its new state.
        delivery: Delivery,
    },
}
