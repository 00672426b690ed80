//! Local manifest lists, stored in Docker's format: `manifests/LIST/IMAGE` next to `config.json`. Either client can
//! continue a list that the other created.

use api_types::image::RemoteManifest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Error, Result};
use console::reference::Reference;
use console::session::Session;
use serde_json::value::RawValue;
use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

/// A local manifest list.
pub(super) struct Draft {
    /// The fully qualified name.
    pub(super) name: String,
    directory: PathBuf,
}

impl Draft {
    pub(super) fn of(session: &Session, name: &str) -> Result<Draft> {
        let config = session.config.as_ref().ok_or_else(|| {
            Error::usage(
                "there is no directory for manifest lists: set HOME, or name one with --config",
            )
        })?;
        let name = full_name(name)?;
        Ok(Draft {
            directory: config.join("manifests").join(file_name(&name)),
            name,
        })
    }

    pub(super) fn exists(&self) -> bool {
        self.directory.is_dir()
    }

    /// Returns the list's images, sorted by name.
    pub(super) fn entries(&self) -> Result<Vec<RemoteManifest>> {
        self.require()?;
        let paths = fs::read_dir(&self.directory)
            .and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
        let mut paths: Vec<PathBuf> = paths.map_err(failed("read", &self.directory))?;
        paths.sort();
        paths.iter().map(|path| read(path)).collect()
    }

    pub(super) fn entry(&self, image: &str) -> Result<RemoteManifest> {
        let path = self.directory.join(file_name(&full_name(image)?));
        if !path.exists() {
            return Err(Error::Failed(format!(
                "manifest for image {image} does not exist in {}",
                self.name
            )));
        }
        read(&path)
    }

    pub(super) fn save(&self, entry: &RemoteManifest) -> Result<()> {
        let path = self.directory.join(file_name(&entry.reference));
        let text = in_full(entry)?;
        fs::create_dir_all(&self.directory)
            .and_then(|()| fs::write(&path, text))
            .map_err(failed("write", &path))
    }

    pub(super) fn remove(&self) -> Result<()> {
        self.require()?;
        rooted::remove_tree(&self.directory).map_err(failed("remove", &self.directory))
    }

    fn require(&self) -> Result<()> {
        if self.exists() {
            Ok(())
        } else {
            Err(Error::Failed(format!("No such manifest: {}", self.name)))
        }
    }
}

/// Returns the name with its registry and tag.
fn full_name(name: &str) -> Result<String> {
    let reference = Reference::parse(name)
        .map_err(Error::Usage)?
        .with_default_tag();
    let (domain, rest) = notation::reference::split_domain(&reference.to_string());
    Ok(format!("{domain}/{rest}"))
}

fn file_name(name: &str) -> String {
    name.replace(':', "-").replace('/', "_")
}

fn read(path: &Path) -> Result<RemoteManifest> {
    let entry = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    entry.map_err(failed("read", path))
}

fn failed(doing: &str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let what = format!("cannot {doing} {}", path.display());
    |source| Error::File { what, source }
}

/// Returns the manifest itself as JSON.
pub(super) fn content(entry: &RemoteManifest) -> Result<Box<RawValue>> {
    let json = STANDARD
        .decode(&entry.raw)
        .ok()
        .and_then(|bytes| serde_json::from_slice(&bytes).ok());
    json.ok_or_else(|| {
        Error::Failed(format!(
            "the manifest of {} cannot be read: create its list again",
            entry.reference
        ))
    })
}

/// Returns the entry as JSON, with the manifest embedded. The manifest keeps its exact bytes, and so its digest.
pub(super) fn in_full(entry: &RemoteManifest) -> Result<String> {
    let key = if entry.descriptor.media_type == DOCKER_MANIFEST {
        "SchemaV2Manifest"
    } else {
        "OCIManifest"
    };
    let mut text = serde_json::to_string(entry).expect("an entry is plain data");
    text.pop();
    Ok(format!("{text},\"{key}\":{}}}", content(entry)?))
}
