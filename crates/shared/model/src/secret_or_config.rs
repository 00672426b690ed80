//! Secrets and configs: named data that containers see as files. They share one type but have separate namespaces.
//!
//! Docker's limits and texts (`swarmkit/api/validation/secrets.go`, `controlapi/{secret,config}.go`).

use crate::{Driver, Labels, Meta, SecretOrConfigId};
use std::fmt;
use std::sync::Arc;

/// The maximum size of a secret, as in Docker.
pub const MAX_SECRET_BYTES: usize = 500 * 1024;
/// The maximum size of a config, as in Docker.
pub const MAX_CONFIG_BYTES: usize = 1000 * 1024;
/// Longest name of either, as in Docker.
pub const MAX_NAME_LEN: usize = 64;
/// The only templating driver that Docker knows: Go's text templates.
pub const TEMPLATING_GOLANG: &str = "golang";

/// Whether an object is a secret or a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SecretOrConfigKind {
    /// Never returned by the API; workers keep it in memory only.
    Secret,
    /// Returned by the API.
    Config,
}

impl SecretOrConfigKind {
    /// The word in Docker's API and texts.
    pub fn name(self) -> &'static str {
        match self {
            SecretOrConfigKind::Secret => "secret",
            SecretOrConfigKind::Config => "config",
        }
    }
    /// The maximum size.
    pub fn max_bytes(self) -> usize {
        match self {
            SecretOrConfigKind::Secret => MAX_SECRET_BYTES,
            SecretOrConfigKind::Config => MAX_CONFIG_BYTES,
        }
    }
}

/// A secret or a config in the replicated state. Everything but its labels is written once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretOrConfig {
    /// Written once at creation.
    pub id: SecretOrConfigId,
    /// Whether it is a secret or a config. Written once at creation.
    pub kind: SecretOrConfigKind,
    /// Written by the store.
    pub meta: Meta,
    /// Written by the API; only labels may change.
    pub spec: Arc<SecretOrConfigSpec>,
}

/// The secret or config as the user sent it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretOrConfigSpec {
    /// Unique among its kind; case-insensitive.
    pub name: String,
    /// Labels.
    pub labels: Labels,
    /// The content.
    pub data: SecretOrConfigData,
    /// An external secret store. None is implemented, so a spec that names one is refused.
    pub driver: Option<Driver>,
    /// How the content is expanded where it is used; `golang` or none.
    pub templating: Option<Driver>,
}

/// Bytes that are never printed. Configs use this type too, because they often contain passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretOrConfigData(pub Arc<[u8]>);

impl fmt::Debug for SecretOrConfigData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretOrConfigData({} bytes)", self.0.len())
    }
}

/// The file that a secret or a config becomes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FileTarget {
    /// Path; relative ones are below `/run/secrets` for a secret and `/` for a config.
    pub name: String,
    /// Owner, as a number in text.
    pub uid: String,
    /// Group, as a number in text.
    pub gid: String,
    /// Permission bits, Docker's default 0444.
    pub mode: u32,
}

impl FileTarget {
    /// Whether the content is an archive, which the node unpacks.
    pub fn is_archive(&self) -> bool {
        self.mode == notation::mounts::ARCHIVE_MODE
    }
}

/// A secret in a container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SecretRef {
    /// The secret's ID.
    pub id: SecretOrConfigId,
    /// Its name: checked against the id.
    pub name: String,
    /// The file to create.
    pub file: FileTarget,
}

/// A config in a container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConfigRef {
    /// The config's ID.
    pub id: SecretOrConfigId,
    /// Its name: checked against the id.
    pub name: String,
    /// The file to create; `None` for a config that only the runtime uses (a credential spec).
    pub file: Option<FileTarget>,
}

/// A secret as an environment variable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SecretEnv {
    /// The secret's ID.
    pub id: SecretOrConfigId,
    /// Its name: checked against the id.
    pub name: String,
    /// Name of the variable.
    pub variable: String,
}

/// Ids of all secrets and configs that a container uses, each once, in order.
pub fn used_by(container: &crate::ContainerSpec) -> Vec<SecretOrConfigId> {
    let secrets = container.secrets.iter().map(|s| &s.id);
    let configs = container.configs.iter().map(|c| &c.id);
    let variables = container.secret_env.iter().map(|s| &s.id);
    let mut ids: Vec<SecretOrConfigId> = secrets.chain(configs).chain(variables).cloned().collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}
