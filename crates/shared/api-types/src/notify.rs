//! The receivers of notifications, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;
use std::fmt;

/// A secret string, which `Debug` does not print.
#[derive(Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct Hidden(pub String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hidden(…)")
    }
}

impl<T: Into<String>> From<T> for Hidden {
    fn from(text: T) -> Hidden {
        Hidden(text.into())
    }
}

impl crate::zero::Empty for Hidden {
    fn empty(&self) -> bool {
        self.0.is_empty()
    }
}

go_json! {
    /// A new receiver.
    pub struct ReceiverSpec {
        /// By default, the name of its format.
        name: String = "Name" omitempty,
        /// No response has it.
        url: Hidden = "URL",
        /// `json`, `slack`, `ntfy` or `ping`. By default, it is guessed from the URL.
        format: String = "Format" omitempty,
        /// The nanoseconds that a problem lasts before it is sent; two minutes by default.
        after: Option<i64> = "After" omitempty,
        /// Also announces the deploys and rollbacks of stacks.
        releases: bool = "Releases" omitempty,
    }

    /// The response to adding a receiver.
    pub struct ReceiverCreated {
        name: String = "Name",
        format: String = "Format",
        /// The Standard Webhooks secret of the format `json`. No other response has it.
        signing_key: Hidden = "SigningKey" omitempty,
        /// Confirms `Releases`, as the client of 0.7.0 expects.
        releases: bool = "Releases" omitempty,
    }

    /// A receiver of notifications.
    pub struct Receiver {
        name: String = "Name",
        format: String = "Format",
        /// The address in its URL, or the last two labels of the host name.
        host: String = "Host",
        /// The nanoseconds that a problem lasts before it is sent.
        after: i64 = "After",
        releases: bool = "Releases" omitempty,
        /// When it last accepted a message. Tests and pings do not count.
        last_sent: Option<Timestamp> = "LastSent" omitempty,
        failing_since: Option<Timestamp> = "FailingSince" omitempty,
        /// Why the last attempt failed.
        error: String = "Error" omitempty,
    }
}
