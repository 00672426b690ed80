//! Typed IDs, so that a service ID cannot be used as a task ID.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Length of every id in characters, as in Docker Swarm: 17 random bytes in base 36.
pub const ID_LEN: usize = 25;
/// The number of random bytes in one ID.
pub const ID_BYTES: usize = 17;

/// Where new ids come from: the operating system's random numbers in production, a seed in tests.
pub trait IdSource {
    /// Returns bytes that have not been returned before.
    fn next_id(&mut self) -> [u8; ID_BYTES];
}

/// Writes `bytes` as 25 base-36 digits, as `swarmkit/identity/randomid.go` lays ids out.
pub fn encode(bytes: [u8; ID_BYTES]) -> String {
    let mut number = bytes;
    // 17 bytes are 136 bits and 36^25 is a little above 2^129: keep 129 bits, so that every id fits.
    number[0] &= 0x01;
    let mut digits = [b'0'; ID_LEN];
    for digit in digits.iter_mut().rev() {
        let mut rest = 0u32;
        for byte in number.iter_mut() {
            let value = (rest << 8) | u32::from(*byte);
            *byte = u8::try_from(value / 36)
                .expect("a remainder below 36 keeps the quotient in a byte");
            rest = value % 36;
        }
        *digit = b"0123456789abcdefghijklmnopqrstuvwxyz"[rest as usize];
    }
    digits.iter().map(|d| char::from(*d)).collect()
}

/// The text of an ID, ordered like a string. Most comparisons end at the copy of its first bytes, so that a search among
/// many IDs does not wait for the memory of each text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Text {
    /// The first eight bytes, big-endian and padded with zeros.
    head: u64,
    whole: Arc<str>,
}

impl Text {
    fn new(text: &str) -> Text {
        let mut head = [0; 8];
        let length = text.len().min(head.len());
        head[..length].copy_from_slice(&text.as_bytes()[..length]);
        Text {
            head: u64::from_be_bytes(head),
            whole: text.into(),
        }
    }
}

/// Hashes like a string, as `Borrow<str>` requires.
impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.whole.hash(state);
    }
}

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Text);

        impl $name {
            /// Generates an ID from `source`.
            pub fn generate(source: &mut dyn IdSource) -> Self {
                encode(source.next_id()).into()
            }
            /// The id as text.
            pub fn as_str(&self) -> &str {
                &self.0.whole
            }
        }
        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(Text::new(text))
            }
        }
        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(Text::new(&text))
            }
        }
        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0.whole
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), self.as_str())
            }
        }
    )*};
}

ids! {
    /// A cluster.
    ClusterId;
    /// A node: a host's identity in the cluster. It outlives addresses and certificates.
    NodeId;
    /// A service.
    ServiceId;
    /// A task: one attempt to run one replica.
    TaskId;
    /// A secret or a config.
    SecretOrConfigId;
    /// A network.
    NetworkId;
    /// A move or a failover of claimed volumes.
    MoveId;
    /// A run that backs up volumes or images.
    BackupRunId;
    /// A standby copy of claimed volumes.
    StandbyId;
    /// What identifies the current copy of a claimed volume. It is the ID of the task, move or failover that made the
    /// copy, or a new one after an import.
    Mark;
}

/// The empty ID, which names no run.
impl Default for BackupRunId {
    fn default() -> Self {
        "".into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_ordered_like_their_texts() {
        let texts = [
            "",
            "a",
            "a\0",
            "ab",
            "abcdefgh",
            "abcdefghi",
            "abcdefgi",
            "b",
            "é",
        ];
        for a in texts {
            for b in texts {
                assert_eq!(TaskId::from(a).cmp(&TaskId::from(b)), a.cmp(b), "{a} {b}");
            }
        }
    }

    #[test]
    fn ids_have_25_base36_digits_and_order_of_their_bytes() {
        let low = encode([0; ID_BYTES]);
        let mut bytes = [0xff; ID_BYTES];
        let high = encode(bytes);
        bytes[16] = 0xfe;
        assert_eq!(low, "0".repeat(ID_LEN));
        assert_eq!(high.len(), ID_LEN);
        assert!(encode(bytes) < high);
        assert!(
            high.bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit())
        );
    }
}
