//! The receivers of notifications, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;

go_json! {
    /// A new receiver.
    pub struct ReceiverSpec {
        /// By default, the name of its format.
        name: String = "Name" omitempty,
        /// No response has it.
        url: String = "URL",
        /// `json`, `slack`, `ntfy` or `ping`. By default, it is guessed from the URL.
        format: String = "Format" omitempty,
        /// The nanoseconds that a problem lasts before it is sent; two minutes by default.
        after: Option<i64> = "After" omitempty,
    }

    /// The response to adding a receiver.
    pub struct ReceiverCreated {
        name: String = "Name",
        format: String = "Format",
        /// The Standard Webhooks secret of the format `json`. No other response has it.
        signing_key: String = "SigningKey" omitempty,
    }

    /// A receiver of notifications.
    pub struct Receiver {
        name: String = "Name",
        format: String = "Format",
        /// The address in its URL, or the last two labels of the host name.
        host: String = "Host",
        /// The nanoseconds that a problem lasts before it is sent.
        after: i64 = "After",
        /// When it last accepted a message. Tests and pings do not count.
        last_sent: Option<Timestamp> = "LastSent" omitempty,
        failing_since: Option<Timestamp> = "FailingSince" omitempty,
        /// Why the last attempt failed.
        error: String = "Error" omitempty,
    }
}
