//! The devices of all CDI files on this host.

use super::file::{self, Edits};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The maximum size of a file in bytes. NVIDIA's file for eight partitioned cards has about 100 KiB.
const MAX_FILE: u64 = 8 << 20;

/// What the CDI directories contain at one moment.
#[derive(Debug, Default)]
pub struct Registry {
    pub(super) directories: Vec<PathBuf>,
    /// In the order of the files.
    pub(super) devices: Vec<Device>,
    /// The files and devices that cannot be used, with the reason.
    pub problems: Vec<String>,
    /// The files and directories that have those problems.
    pub(super) broken: Vec<PathBuf>,
}

#[derive(Debug)]
pub(super) struct Device {
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) edits: Edits,
    pub(super) source: Arc<Source>,
}

/// The file of a device.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// The position of its directory.
    pub(super) priority: usize,
    pub(super) edits: Edits,
}

impl Device {
    pub(super) fn full_name(&self) -> String {
        format!("{}={}", self.kind, self.name)
    }
}

impl Registry {
    /// Reads the files. One that is broken does not hide the others.
    pub fn read(directories: &[PathBuf]) -> Registry {
        let mut registry = Registry {
            directories: directories.to_vec(),
            ..Registry::default()
        };
        for (priority, directory) in directories.iter().enumerate() {
            let paths = files_in(directory).unwrap_or_else(|error| {
                let shown = directory.display();
                let problem = format!("the CDI directory {shown} cannot be read: {error}");
                registry.problems.push(problem);
                registry.broken.push(directory.clone());
                Vec::new()
            });
            for path in paths {
                if let Err(why) = registry.add(&path, priority) {
                    let problem = format!("the CDI file {} is ignored: {why}", path.display());
                    registry.problems.push(problem);
                    registry.broken.push(path);
                }
            }
        }
        registry.drop_conflicts();
        registry
    }

    fn add(&mut self, path: &Path, priority: usize) -> Result<(), String> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(MAX_FILE + 1).read_to_end(&mut bytes))
            .map_err(|error| error.to_string())?;
        if bytes.len() as u64 > MAX_FILE {
            return Err(format!("it is larger than {} MiB", MAX_FILE >> 20));
        }
        let file = file::parse(&bytes)?;
        let source = Arc::new(Source {
            path: path.to_owned(),
            priority,
            edits: file.container_edits,
        });
        for device in file.devices {
            self.devices.retain(|old| {
                old.source.priority == priority || old.kind != file.kind || old.name != device.name
            });
            self.devices.push(Device {
                kind: file.kind.clone(),
                name: device.name,
                edits: device.container_edits,
                source: Arc::clone(&source),
            });
        }
        Ok(())
    }

    /// Drops the devices that one directory describes twice, because nothing says which description is current.
    fn drop_conflicts(&mut self) {
        let mut conflicts = Vec::new();
        for device in &self.devices {
            if let Some(first) = self.find(&device.kind, &device.name)
                && !std::ptr::eq(first, device)
            {
                let files = [first, device].map(|it| it.source.path.clone());
                self.problems.push(format!(
                    "the CDI device {} is ignored: both {} and {} describe it; remove one",
                    device.full_name(),
                    first.source.path.display(),
                    device.source.path.display()
                ));
                self.broken.extend(files);
                conflicts.push(device.full_name());
            }
        }
        self.devices
            .retain(|it| !conflicts.contains(&it.full_name()));
    }

    /// All names, as `vendor/class=name`.
    pub fn names(&self) -> Vec<String> {
        self.devices.iter().map(Device::full_name).collect()
    }

    /// Whether there is a device of this kind.
    pub fn has_kind(&self, kind: &str) -> bool {
        self.devices.iter().any(|device| device.kind == kind)
    }

    pub(super) fn find(&self, kind: &str, name: &str) -> Option<&Device> {
        let mut all = self.devices.iter();
        all.find(|device| device.kind == kind && device.name == name)
    }
}

fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let ending = path.extension().and_then(|ending| ending.to_str());
        if matches!(ending, Some("json" | "yaml" | "yml")) && disk::is_file(&path)? {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}
