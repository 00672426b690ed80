//! Parses detach keys, such as `ctrl-a,d`, and detects them in terminal input.

/// Ctrl-p, then ctrl-q.
const DEFAULT: [u8; 2] = [16, 17];

/// The key sequence that detaches from a terminal and leaves its process running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetachKeys {
    keys: Vec<u8>,
    /// The most recent input bytes, which may be the start of the sequence.
    held: Vec<u8>,
}

impl DetachKeys {
    /// Parses a key sequence. An empty string selects the default.
    ///
    /// # Errors
    /// Returns a message for the user if a key is invalid.
    pub fn parse(text: &str) -> Result<DetachKeys, String> {
        let keys = match text {
            "" => Some(DEFAULT.to_vec()),
            _ => text.split(',').map(key).collect(),
        };
        let keys = keys.ok_or_else(|| {
            format!("invalid detach keys ({text}): use a comma-separated list of single characters or ctrl-X, such as ctrl-a,d")
        })?;
        Ok(DetachKeys {
            keys,
            held: Vec::new(),
        })
    }

    /// The bytes that a terminal sends for the keys.
    pub fn bytes(&self) -> &[u8] {
        &self.keys
    }

    /// Returns the number of bytes of `typed` after which the sequence is complete, if any. Bytes that cannot be part
    /// of the sequence are appended to `passed`.
    pub fn find(&mut self, typed: &[u8], passed: &mut Vec<u8>) -> Option<usize> {
        let last = typed.iter().position(|byte| {
            self.held.push(*byte);
            while !self.keys.starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            self.held == self.keys
        })?;
        Some(last + 1)
    }
}

fn key(name: &str) -> Option<u8> {
    match (
        name.as_bytes(),
        name.strip_prefix("ctrl-").map(str::as_bytes),
    ) {
        ([key], _) => Some(*key),
        (b"DEL", _) => Some(0x7f),
        (_, Some([key @ (b'a'..=b'z' | b'@' | b'['..=b'_')])) => Some(key & 0x1f),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_typed_keys_are_held_back_and_then_passed() {
        let (mut keys, mut passed) = (DetachKeys::parse("").unwrap(), Vec::new());
        assert_eq!(keys.find(b"a\x10", &mut passed), None);
        assert_eq!(passed, b"a");
        assert_eq!(keys.find(b"b\x11\x10\x10", &mut passed), None);
        assert_eq!(keys.find(b"\x11c", &mut passed), Some(1));
        assert_eq!(passed, b"a\x10b\x11\x10");
    }

    #[test]
    fn names_of_keys() {
        let keys = DetachKeys::parse("ctrl-],x,ctrl-@,DEL").unwrap();
        assert_eq!(keys.bytes(), b"\x1dx\0\x7f");
        for wrong in ["ctrl-1", "a,", "ab", "é"] {
            assert!(DetachKeys::parse(wrong).is_err(), "{wrong}");
        }
    }
}
