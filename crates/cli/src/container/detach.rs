//! The keys that leave a container's terminal and let it run on.

use crate::error::{Error, Result};
use crate::registry::ConfigFile;
use crate::session::Session;
use clap::Args;

/// Ctrl-p, then ctrl-q.
const DEFAULT: [u8; 2] = [16, 17];

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DetachKeys {
    /// Keys that leave the container running (default ctrl-p,ctrl-q)
    #[arg(long = "detach-keys", value_name = "KEYS")]
    pub(super) keys: Option<String>,
}

impl DetachKeys {
    /// Without the flag, those of the user's `config.json` count. What is wrong with that file is said by commands that need it.
    pub(crate) fn or_configured(&self, session: &Session) -> DetachKeys {
        let configured = || {
            let file = ConfigFile::read(session.config.as_deref()?).ok()?;
            file.detach_keys().map(str::to_owned)
        };
        DetachKeys {
            keys: self.keys.clone().or_else(configured),
        }
    }

    pub(super) fn watch(&self) -> Result<Watch> {
        let keys = match self.keys.as_deref() {
            None | Some("") => DEFAULT.to_vec(),
            Some(text) => text.split(',').map(key).collect::<Option<_>>().ok_or_else(|| {
                Error::usage(format!("invalid detach keys ({text}): write single characters or ctrl-X with commas between, such as ctrl-a,d"))
            })?,
        };
        Ok(Watch {
            keys,
            last: Vec::new(),
        })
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

/// Looks at what is typed. Keeping the keys from the container is the daemon's part.
pub(super) struct Watch {
    keys: Vec<u8>,
    last: Vec<u8>,
}

impl Watch {
    /// After how many of these bytes the keys are complete.
    pub(super) fn find(&mut self, typed: &[u8]) -> Option<usize> {
        let at = typed.iter().position(|byte| {
            if self.last.len() == self.keys.len() {
                self.last.remove(0);
            }
            self.last.push(*byte);
            self.last == self.keys
        })?;
        Some(at + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_across_reads() {
        let watch = |text: &str| {
            DetachKeys {
                keys: Some(text.into()),
            }
            .watch()
        };
        let mut default = watch("").unwrap();
        assert_eq!(default.find(b"a\x10b\x11\x10"), None);
        assert_eq!(default.find(b"\x11c"), Some(1));
        assert_eq!(watch("ctrl-],x").unwrap().find(b"x\x1dx"), Some(3));
        assert!(watch("ctrl-1").is_err() && watch("a,").is_err());
    }
}
