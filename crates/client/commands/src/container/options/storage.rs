//! A container's mounts.

use super::{Parsed, list, set};
use crate::parse::{lists, mount};
use api_types::container::{CreateRequest, Nothing};
use clap::Args;
use notation::units::parse_bytes;

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Storage")]
pub(super) struct StorageFlags {
    /// Mount a volume or a host path; without a source, create an anonymous volume
    #[arg(short = 'v', long, value_name = "[SOURCE:]PATH[:ro]", value_parser = volume)]
    volume: Vec<String>,
    /// Mount volumes from another container; append :ro for read only
    #[arg(long, value_name = "CONTAINER")]
    volumes_from: Vec<String>,
    /// Driver for the container's new volumes; only local is supported
    #[arg(long, value_name = "DRIVER")]
    volume_driver: Option<String>,
    /// Mount a tmpfs directory, e.g. /tmp:size=64m
    #[arg(long, value_name = "PATH[:OPTIONS]")]
    tmpfs: Vec<String>,
    /// Size of /dev/shm (default 64m)
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    shm_size: Option<i64>,
    /// Not supported
    #[arg(long, value_name = "OPTION", hide = true, value_parser = lists::key_value)]
    storage_opt: Vec<(String, String)>,
}

/// Parses the value of `--volume`.
pub fn volume(text: &str) -> Parsed<String> {
    if text.split(':').any(str::is_empty) {
        return Err(format!(
            "invalid spec: {text}: empty section between colons"
        ));
    }
    match text.split_once(':') {
        Some((source, rest)) => Ok(format!("{}:{rest}", mount::source(source)?)),
        None => Ok(text.to_owned()),
    }
}

impl StorageFlags {
    pub(super) fn apply(&self, request: &mut CreateRequest) {
        let host = &mut request.host_config;
        let mut binds = Vec::new();
        for volume in &self.volume {
            if !volume.contains(':') {
                request
                    .config
                    .volumes
                    .get_or_insert_default()
                    .insert(volume.clone(), Nothing {});
            } else if !binds.contains(volume) {
                binds.push(volume.clone());
            }
        }
        host.binds = list(&binds);
        for tmpfs in &self.tmpfs {
            let (path, options) = tmpfs.split_once(':').unwrap_or((tmpfs, ""));
            host.tmpfs.insert(path.to_owned(), options.to_owned());
        }
        host.storage_opt = lists::map(&self.storage_opt);
        host.volumes_from = list(&self.volumes_from);
        set(&mut host.volume_driver, &self.volume_driver);
        set(&mut host.shm_size, &self.shm_size);
    }
}
