//! GPUs and other devices by the Container Device Interface (CDI): a vendor's files say what a container needs to use
//! each device. They are read at each start, because an upgrade of the driver rewrites them.
//!
//! A hook never gets the container's environment, because it runs as the host's root on the image's files. Its time is
//! limited, and its process group is killed when it ends.

mod edits;
mod file;
mod offer;
mod registry;
mod select;
#[cfg(test)]
mod tests;
mod watch;
mod yaml;

use crate::engine::Engine;
use crate::error::StartError;
use crate::record::{ContainerRecord, EXIT_NOT_STARTED};
use sandbox::ContainerSpec;
use sandbox::spec::{Hooks, Rootfs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use offer::Offer;
pub use registry::Registry;
pub use watch::Watch;

/// The directories of the CDI specification. A device in a later one replaces that of the same name in an earlier one.
pub const DEFAULT_SPEC_DIRS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

/// The daemon's settings for CDI.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The directories with the vendors' files.
    pub spec_dirs: Vec<PathBuf>,
    /// The kinds of the configured generic resources. Tasks get these as a variable and never as devices.
    pub configured_kinds: Vec<String>,
}

/// A request for devices, as in Docker's API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeviceRequest {
    /// `cdi`, a vendor of GPUs, or empty for any GPU.
    pub driver: String,
    /// How many devices, or -1 for all.
    pub count: i64,
    /// Which devices, instead of a count.
    pub ids: Option<Vec<String>>,
    /// Alternative lists of capabilities. They only tell whether GPUs are meant.
    pub capabilities: Option<Vec<Vec<String>>>,
    /// Options for the driver, kept for display.
    pub options: BTreeMap<String, String>,
}

impl Engine {
    /// Adds to `spec` what the container's CDI devices need.
    pub(crate) async fn add_cdi_devices(
        &self,
        record: &ContainerRecord,
        spec: &mut ContainerSpec,
    ) -> Result<(), StartError> {
        let requests = select::requests(&record.config, &spec.env);
        if requests.is_empty() {
            return Ok(());
        }
        let directories = self.defaults().cdi.spec_dirs;
        let (bundle, mut edited) = (self.0.paths.rootfs(&record.id), spec.clone());
        let work = move || {
            let registry = Registry::read(&directories);
            let programs = edits::apply(&select::devices(&registry, &requests)?, &mut edited)?;
            if !programs.is_empty() {
                write_bundle(&bundle, &edited.rootfs)?;
                edited.hooks = Some(Hooks { bundle, programs });
            }
            Ok(edited)
        };
        let edited = isolation::spawn_blocking(work).await;
        let edited = edited.unwrap_or_else(|error| Err(error.to_string()));
        *spec = edited.map_err(|message| StartError::Failed {
            message,
            exit_code: EXIT_NOT_STARTED,
        })?;
        Ok(())
    }
}

/// Hooks find the container's root in an OCI bundle, of which they need nothing else.
fn write_bundle(bundle: &Path, rootfs: &Rootfs) -> Result<(), String> {
    let Rootfs::Overlay { merged, .. } = rootfs;
    let config =
        serde_json::json!({"ociVersion": "1.0.2", "root": {"path": merged.to_string_lossy()}});
    let path = bundle.join("config.json");
    disk::replace(&path, disk::PRIVATE)
        .durability(disk::Durability::Process)
        .write(config.to_string())
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}
