//! The JSON schema of a profile. Unknown keys are rejected, so that a misspelled key cannot make the filter more
//! permissive than intended.

use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Profile {
    /// Used by editors.
    #[serde(default, rename = "$schema")]
    _schema: IgnoredAny,
    pub(super) default_action: String,
    #[serde(default)]
    pub(super) default_errno_ret: Option<u32>,
    #[serde(default)]
    pub(super) architectures: Option<Vec<String>>,
    #[serde(default)]
    pub(super) arch_map: Option<Vec<ArchMap>>,
    #[serde(default)]
    pub(super) flags: Option<Vec<String>>,
    #[serde(default)]
    pub(super) listener_path: String,
    /// Only for a listener.
    #[serde(default, rename = "listenerMetadata")]
    _listener_metadata: IgnoredAny,
    /// Podman's name for `defaultErrnoRet`. Podman writes both.
    #[serde(default)]
    pub(super) default_errno: Option<IgnoredAny>,
    #[serde(default)]
    pub(super) syscalls: Option<Vec<Rule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ArchMap {
    pub(super) architecture: String,
    #[serde(default)]
    pub(super) sub_architectures: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Rule {
    #[serde(default)]
    pub(super) name: String,
    #[serde(default)]
    pub(super) names: Option<Vec<String>>,
    pub(super) action: String,
    #[serde(default)]
    pub(super) errno_ret: Option<u32>,
    /// Podman's name for `errnoRet`. Podman writes both.
    #[serde(default)]
    pub(super) errno: Option<IgnoredAny>,
    #[serde(default)]
    pub(super) args: Option<Vec<Arg>>,
    #[serde(default, rename = "comment")]
    _comment: IgnoredAny,
    #[serde(default)]
    pub(super) includes: Option<Scope>,
    #[serde(default)]
    pub(super) excludes: Option<Scope>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Arg {
    pub(super) index: u32,
    #[serde(default)]
    pub(super) value: u64,
    #[serde(default)]
    pub(super) value_two: u64,
    pub(super) op: String,
}

/// The conditions under which a rule is included or excluded.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Scope {
    #[serde(default)]
    pub(super) arches: Option<Vec<String>>,
    #[serde(default)]
    pub(super) caps: Option<Vec<String>>,
    #[serde(default)]
    pub(super) min_kernel: Option<String>,
}
