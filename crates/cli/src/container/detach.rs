//! The keys that leave a container's terminal and let it run on.

use crate::error::{Error, Result};
use crate::registry::ConfigFile;
use crate::session::Session;
use clap::Args;
use notation::keys::DetachKeys;

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DetachFlag {
    /// Keys that leave the container running (default ctrl-p,ctrl-q)
    #[arg(long = "detach-keys", value_name = "KEYS")]
    pub(super) keys: Option<String>,
}

impl DetachFlag {
    /// Without the flag, those of the user's `config.json` count. What is wrong with that file is said by commands that need it.
    pub(crate) fn or_configured(&self, session: &Session) -> DetachFlag {
        let configured = || {
            let file = ConfigFile::read(session.config.as_deref()?).ok()?;
            file.detach_keys().map(str::to_owned)
        };
        DetachFlag {
            keys: self.keys.clone().or_else(configured),
        }
    }

    pub(super) fn parse(&self) -> Result<DetachKeys> {
        DetachKeys::parse(self.keys.as_deref().unwrap_or_default()).map_err(Error::Usage)
    }
}
