//! The planner's input.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::{ImageConfig, Network, Patterns};

/// The options of a build.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The stage to build; `None` or empty means the last.
    pub target: Option<String>,
    /// `--build-arg`.
    pub build_args: BTreeMap<String, String>,
    /// `--label`, which applies only to the target.
    pub labels: BTreeMap<String, String>,
    /// The host's platform.
    pub build_platform: Platform,
    /// `--platform`; `None` means the host's.
    pub target_platform: Option<Platform>,
    /// `--no-cache`.
    pub no_cache: bool,
    /// `--no-cache-filter`: names of stages.
    pub no_cache_stages: BTreeSet<String>,
    /// `--build-context`. The value `docker-image://NAME` is an image; any other is files, as [`crate::Input::Named`].
    pub contexts: BTreeMap<String, String>,
    /// `--network`, for a RUN that does not specify one.
    pub network: Network,
    /// The host names of `--add-host`, without addresses. They are part of a RUN's key.
    pub extra_host_names: Vec<String>,
    /// The host name of a RUN.
    pub hostname: Option<String>,
    /// The context's ignore file, used only for the `CopyIgnoredFile` check.
    pub ignore: Patterns,
    /// Also plan the stages that the target does not need, as `--check` does when no target is given.
    pub all_stages: bool,
}

/// A platform, using Go's names.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct Platform {
    /// `linux`.
    pub os: String,
    /// `amd64`, `arm64`, …
    pub architecture: String,
    /// `v7`; usually empty.
    pub variant: String,
}

impl Platform {
    /// Parses `linux/arm/v7`, `linux/x86_64` or `arm64`, and normalizes the spelling.
    pub fn parse(text: &str) -> Result<Self, String> {
        let lower = text.to_ascii_lowercase();
        let parts: Vec<&str> = lower.split('/').collect();
        let letter = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        let sound = parts
            .iter()
            .all(|part| !part.is_empty() && part.chars().all(letter));
        let (os, architecture, variant) = match parts[..] {
            [architecture] if sound && architecture != "linux" => ("linux", architecture, ""),
            [os, architecture] if sound => (os, architecture, ""),
            [os, architecture, variant] if sound => (os, architecture, variant),
            _ => {
                return Err(format!(
                    "failed to parse platform {text:?}: write it like linux/amd64"
                ));
            }
        };
        let (architecture, variant) = match (architecture, variant) {
            ("x86_64" | "x86-64" | "amd64", "" | "v1") => ("amd64", ""),
            ("aarch64" | "arm64", "" | "8" | "v8") => ("arm64", ""),
            ("i386", _) => ("386", ""),
            ("armhf", _) | ("arm", "" | "7") => ("arm", "v7"),
            ("armel", _) | ("arm", "6") => ("arm", "v6"),
            other => other,
        };
        Ok(Self {
            os: os.into(),
            architecture: architecture.into(),
            variant: variant.into(),
        })
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let slash = if self.variant.is_empty() { "" } else { "/" };
        write!(
            f,
            "{}/{}{slash}{}",
            self.os, self.architecture, self.variant
        )
    }
}

/// An image that a build starts from, copies from or mounts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageRef {
    /// The name or ID from the Dockerfile, with variables expanded.
    pub name: String,
    /// The requested platform.
    pub platform: Platform,
}

/// What the planner needs to know about an image.
#[derive(Debug, Clone, Default)]
pub struct Base {
    /// Its configuration.
    pub config: ImageConfig,
    /// Its platform.
    pub platform: Platform,
    /// Shown after its name in progress output; may be empty.
    pub digest: String,
}

/// The images that have been looked up.
pub type Bases = BTreeMap<ImageRef, Base>;
