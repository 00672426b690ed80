//! The key sequence that detaches from a container and leaves it running.

use clap::Args;
use client::{Error, Result};
use console::registry::ConfigFile;
use console::session::Session;
use notation::keys::DetachKeys;

/// The key sequence that detaches from a container.
#[derive(Debug, Clone, Default, Args)]
pub struct DetachFlag {
    /// Override the key sequence for detaching (default ctrl-p,ctrl-q)
    #[arg(long = "detach-keys", value_name = "KEYS")]
    pub(super) keys: Option<String>,
}

impl DetachFlag {
    /// Falls back to the keys in the user's `config.json`. Errors in that file are left to the commands that need it.
    pub fn or_configured(&self, session: &Session) -> DetachFlag {
        let configured = || {
            let file = ConfigFile::read(session.config.as_deref()?).ok()?;
            file.detach_keys().map(str::to_owned)
        };
        DetachFlag {
            keys: self.keys.clone().or_else(configured),
        }
    }

    pub(crate) fn parse(&self) -> Result<DetachKeys> {
        DetachKeys::parse(self.keys.as_deref().unwrap_or_default()).map_err(Error::Usage)
    }
}
