//! The directories of `RUN --mount=type=cache`.
//!
//! ```text
//! mounts/<key><number>/data        what steps see; higher numbers are for steps that found the first one in use
//! mounts/<key><number>/mount.json  written last and removed first; without it the next start removes the directory
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;
use std::{fs, io};

use dockerfile::{Access, Sharing};
use images::{Digest, Images};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::cancel::cancelable;
use crate::error::{Error, Result};
use crate::progress::Vertex;
use crate::snapshot::Snapshot;
use crate::usage::{Record, RecordKind};

/// The format version of [`DESCRIPTION`].
const FORMAT: u64 = 1;
const DESCRIPTION: &str = "mount.json";
const DATA: &str = "data";
/// The hex digits in a key. With its number, a key is as long as Docker's record IDs.
const KEY_DIGITS: usize = 24;
/// The default owner and mode of a cache.
const USUAL: Access = Access {
    uid: 0,
    gid: 0,
    mode: 0o755,
};

/// A step's request for a cache mount.
pub(super) struct CacheRequest {
    pub(super) id: String,
    pub(super) sharing: Sharing,
    /// A new cache starts as a copy of `source` in this snapshot.
    pub(super) from: Snapshot,
    pub(super) source: String,
    pub(super) access: Access,
}

impl CacheRequest {
    /// As in Docker, caches with different initial contents are distinct.
    fn key(&self) -> String {
        let Access { uid, gid, mode } = self.access;
        let all = serde_json::json!([self.id, self.from.id(), self.source, uid, gid, mode]);
        Digest::of(all.to_string().as_bytes()).hex()[..KEY_DIGITS].to_owned()
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Description {
    format: u64,
    id: String,
    created: SystemTime,
    last_used: SystemTime,
    uses: u64,
}

struct Cache {
    description: Description,
    users: usize,
    /// Whether the current user has exclusive access.
    exclusive: bool,
    /// `None` if the size may have changed.
    size: Option<u64>,
    /// Held while the directory is created or its description is written.
    writing: Arc<Mutex<()>>,
}

impl Cache {
    fn new(description: Description) -> Self {
        Self {
            description,
            users: 0,
            exclusive: false,
            size: None,
            writing: Arc::default(),
        }
    }
}

/// All cache mounts.
pub(super) struct Caches {
    images: Images,
    directory: PathBuf,
    /// Keyed by directory name.
    all: Mutex<BTreeMap<String, Cache>>,
    /// Directories that are unreadable or from a newer version, which are left alone.
    foreign: BTreeSet<String>,
    freed: Notify,
}

/// Marks a cache as in use until dropped.
pub(super) struct Lease {
    caches: Arc<Caches>,
    name: String,
    description: Description,
    writing: Arc<Mutex<()>>,
}

impl Caches {
    pub(super) fn open(images: Images, directory: PathBuf) -> io::Result<Self> {
        let (mut all, mut foreign) = (BTreeMap::new(), BTreeSet::new());
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let text = match fs::read(entry.path().join(DESCRIPTION)) {
                Ok(text) => text,
                Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Vec::new(),
                Err(error) => {
                    tracing::warn!(name, %error, "cannot read the description of a cache mount");
                    foreign.insert(name);
                    continue;
                }
            };
            let json: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
            if json["format"].as_u64() > Some(FORMAT) {
                foreign.insert(name);
            } else if let Ok(description) = serde_json::from_value(json) {
                all.insert(name, Cache::new(description));
            } else if let Err(error) = rooted::remove_tree(&entry.path()) {
                tracing::warn!(name, %error, "cannot remove an incomplete cache mount");
                foreign.insert(name);
            }
        }
        Ok(Self {
            images,
            directory,
            all: Mutex::new(all),
            foreign,
            freed: Notify::new(),
        })
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Cache>> {
        isolation::lock(&self.all)
    }

    /// Returns a lease for each request. All are acquired atomically, so two steps cannot deadlock.
    pub(super) async fn lease(
        self: &Arc<Self>,
        requests: Vec<CacheRequest>,
        vertex: &Vertex,
    ) -> Result<Vec<Lease>> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let mut reported = None;
        let leases = loop {
            let freed = self.freed.notified();
            match self.take(&requests) {
                Ok(leases) => break leases,
                Err(id) if reported.replace(id) != Some(id) => {
                    vertex.log(true, format!("waiting for the locked cache {id}\n"));
                }
                Err(_) => {}
            }
            freed.await;
        };
        cancelable(move |_| {
            for (lease, request) in leases.iter().zip(&requests) {
                lease.prepare(request).map_err(Error::because(format!(
                    "cannot create the cache mount {}",
                    request.id
                )))?;
            }
            Ok(leases)
        })
        .await
    }

    /// On failure, returns the ID of a cache to wait for.
    fn take<'a>(self: &Arc<Self>, requests: &'a [CacheRequest]) -> Result<Vec<Lease>, &'a str> {
        let mut all = self.all();
        let choose =
            |request: &'a CacheRequest| self.choose(&all, request).ok_or(request.id.as_str());
        let names: Vec<String> = requests.iter().map(choose).collect::<Result<_, _>>()?;
        let now = SystemTime::now();
        let lease = |(name, request): (String, &CacheRequest)| {
            let new = Description {
                format: FORMAT,
                id: request.id.clone(),
                created: now,
                last_used: now,
                uses: 0,
            };
            let cache = all.entry(name.clone()).or_insert_with(|| Cache::new(new));
            cache.users += 1;
            cache.exclusive |= request.sharing != Sharing::Shared;
            cache.description.uses += 1;
            cache.description.last_used = now;
            Lease {
                caches: Arc::clone(self),
                name,
                description: cache.description.clone(),
                writing: Arc::clone(&cache.writing),
            }
        };
        Ok(names.into_iter().zip(requests).map(lease).collect())
    }

    fn choose(&self, all: &BTreeMap<String, Cache>, request: &CacheRequest) -> Option<String> {
        let key = request.key();
        let names = (0..u32::MAX).map(|number| format!("{key}{number}"));
        let mut names = names.filter(|name| !self.foreign.contains(name));
        let is_free = |name: &String| all.get(name).is_none_or(|cache| cache.users == 0);
        match request.sharing {
            Sharing::Shared => {
                names.find(|name| all.get(name).is_none_or(|cache| !cache.exclusive))
            }
            Sharing::Private => names.find(is_free),
            Sharing::Locked => names.next().filter(is_free),
        }
    }

    /// Lists the caches, and measures those that were used since the last call. Blocks.
    pub(super) fn records(&self) -> Vec<Record> {
        let known = |(name, cache): (&String, &Cache)| {
            (
                name.clone(),
                cache.description.clone(),
                cache.size,
                cache.users > 0,
            )
        };
        let known: Vec<_> = self.all().iter().map(known).collect();
        let mut records = Vec::new();
        for (name, description, size, in_use) in known {
            let size = size.unwrap_or_else(|| {
                engine::step::size_below(&self.directory.join(&name).join(DATA))
            });
            if let Some(cache) = self.all().get_mut(&name)
                && !in_use
                && cache.description.uses == description.uses
            {
                cache.size = Some(size);
            }
            records.push(Record {
                id: name,
                kind: RecordKind::CacheMount,
                parent: None,
                description: format!("cached mount with id {:?}", description.id),
                size,
                in_use,
                shared: false,
                created: description.created,
                last_used: description.last_used,
                uses: description.uses,
            });
        }
        records
    }

    /// Removes a cache unless it is in use. Blocks.
    pub(super) fn remove(&self, name: &str) -> io::Result<bool> {
        match self.all().get_mut(name) {
            Some(cache) if cache.users == 0 => (cache.users, cache.exclusive) = (1, true),
            _ => return Ok(false),
        }
        let removed = self.clear(name);
        self.all().remove(name);
        self.freed.notify_waiters();
        removed.map(|()| true)
    }

    fn clear(&self, name: &str) -> io::Result<()> {
        let unless_missing = |done: io::Result<()>| match done {
            Err(error) if error.kind() == NotFound => Ok(()),
            done => done,
        };
        let directory = self.directory.join(name);
        unless_missing(fs::remove_file(directory.join(DESCRIPTION)))?;
        unless_missing(rooted::remove_tree(&directory))
    }
}

impl Lease {
    /// The directory that the step sees.
    pub(super) fn path(&self) -> PathBuf {
        self.caches.directory.join(&self.name).join(DATA)
    }

    /// Creates the cache if it is new, and records its use. Blocks.
    fn prepare(&self, request: &CacheRequest) -> io::Result<()> {
        let _writing = isolation::lock(&self.writing);
        let data = self.path();
        let description = data.with_file_name(DESCRIPTION);
        if !disk::exists(&description)? || !disk::is_dir(&data)? {
            self.caches.clear(&self.name)?;
            fs::create_dir_all(&data)?;
            let is_copy = request.from.id().is_some();
            if is_copy {
                let copied = engine::step::copy_directory(
                    &self.caches.images,
                    &request.from,
                    &request.source,
                    &data,
                );
                copied
                    .map_err(|error| io::Error::other(format!("{:?}: {error}", request.source)))?;
            }
            if !is_copy || request.access != USUAL {
                super::mounts::grant(&data, request.access)?;
            }
        }
        disk::replace(&description, disk::PUBLIC)
            .durability(disk::Durability::Process)
            .write(serde_json::to_vec(&self.description)?)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(cache) = self.caches.all().get_mut(&self.name) {
            cache.users -= 1;
            cache.exclusive &= cache.users > 0;
            cache.size = None;
        }
        self.caches.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
