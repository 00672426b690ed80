//! The nftables rules that confine routers. A file records that they may exist, so that a host without routes never touches
//! nftables.

use network::RouterRules;
use notation::error::with_causes;
use std::io;
use std::path::{Path, PathBuf};

pub(super) struct Rules {
    /// A file that exists whenever the rules may exist. A reboot removes both the file and the rules.
    mark: PathBuf,
    /// Whether the rules of this or an earlier daemon may have to be removed.
    may_exist: bool,
    /// Whether the last [`Rules::renew`] has failed.
    pub(super) needs_renewal: bool,
    rules: Option<RouterRules>,
}

impl Rules {
    pub(super) fn new(dir: &Path) -> Rules {
        Rules {
            mark: dir.join("rules"),
            may_exist: true,
            needs_renewal: false,
            rules: None,
        }
    }

    fn open(&mut self) -> io::Result<&mut RouterRules> {
        let rules = self.rules.take().map_or_else(RouterRules::new, Ok);
        Ok(self.rules.insert(rules.map_err(failure)?))
    }

    /// Puts the rules in force and keeps them so. A repeated call costs little.
    pub(super) async fn install(&mut self) -> io::Result<()> {
        self.may_exist = true;
        std::fs::File::create(&self.mark)?;
        self.open()?.install().await.map_err(failure)
    }

    /// Installs the rules for routers that already run. Only the first failure in a row is logged.
    pub(super) async fn renew(&mut self) {
        let installed = self.install().await;
        let had_failed = std::mem::replace(&mut self.needs_renewal, installed.is_err());
        if !had_failed && let Err(error) = installed {
            tracing::warn!(%error, "the router's firewall rules cannot be renewed; retrying");
        }
    }

    /// Removes the rules. After a failure they stay for the next daemon, and affect nothing but routers.
    pub(super) async fn remove(&mut self) {
        if !std::mem::take(&mut self.may_exist) || matches!(self.mark.try_exists(), Ok(false)) {
            return;
        }
        let removed = async {
            self.open()?.remove().await.map_err(failure)?;
            std::fs::remove_file(&self.mark)
        };
        if let Err(error) = removed.await {
            tracing::warn!(%error, "the router's nftables rules cannot be removed");
        }
    }
}

fn failure(error: impl std::error::Error + 'static) -> io::Error {
    io::Error::other(with_causes(&error))
}
