//! The directories of `RUN --mount=type=cache`.
//!
//! ```text
//! mounts/<key><number>/data        what steps see; further numbers are for steps that found the first one taken
//! mounts/<key><number>/mount.json  written last and removed first: without it the directory goes at the next start
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;
use std::{fs, io};

use dockerfile::{Access, Sharing};
use images::{Digest, Images};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::cancel::blocking;
use crate::error::{Error, Result};
use crate::progress::Vertex;
use crate::snapshot::Snapshot;
use crate::usage::{Record, RecordKind};

/// Of [`DESCRIPTION`].
const FORMAT: u64 = 1;
const DESCRIPTION: &str = "mount.json";
const DATA: &str = "data";
/// Hex digits of a key: with its number, as long as Docker's IDs of records.
const KEY_DIGITS: usize = 24;
/// What a cache has where nothing else is asked.
const USUAL: Access = Access {
    uid: 0,
    gid: 0,
    mode: 0o755,
};

/// A cache as a step asks for it.
pub(super) struct Wish {
    pub(super) id: String,
    pub(super) sharing: Sharing,
    /// A new one begins as `source` of this.
    pub(super) from: Snapshot,
    pub(super) source: String,
    pub(super) access: Access,
}

impl Wish {
    /// As in Docker, one that would begin otherwise is another.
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
    /// Its user lets no other in.
    exclusive: bool,
    /// None when it may have changed.
    size: Option<u64>,
    /// Held while its directory is made or described.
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
    /// By the names of their directories.
    all: Mutex<BTreeMap<String, Cache>>,
    /// Those of a later version, which are left alone.
    foreign: BTreeSet<String>,
    freed: Notify,
}

/// The use of a cache, until this is dropped.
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
            let text = fs::read(entry.path().join(DESCRIPTION)).unwrap_or_default();
            let json: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
            if json["format"].as_u64() > Some(FORMAT) {
                foreign.insert(name);
            } else if let Ok(description) = serde_json::from_value(json) {
                all.insert(name, Cache::new(description));
            } else if let Err(error) = rooted::remove_tree(&entry.path()) {
                tracing::warn!(name, %error, "what is left of a cache mount stays");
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
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One for each wish. All are taken at once, so no two steps wait for each other.
    pub(super) async fn lease(
        self: &Arc<Self>,
        wishes: Vec<Wish>,
        vertex: &Vertex,
    ) -> Result<Vec<Lease>> {
        if wishes.is_empty() {
            return Ok(Vec::new());
        }
        let mut told = None;
        let leases = loop {
            let freed = self.freed.notified();
            match self.take(&wishes) {
                Ok(leases) => break leases,
                Err(id) if told.replace(id) != Some(id) => {
                    vertex.log(true, format!("waiting for the locked cache {id}\n"));
                }
                Err(_) => {}
            }
            freed.await;
        };
        blocking(move |_| {
            for (lease, wish) in leases.iter().zip(&wishes) {
                lease.prepare(wish).map_err(Error::because(format!(
                    "cannot make the cache mount {}",
                    wish.id
                )))?;
            }
            Ok(leases)
        })
        .await
    }

    /// The error is the ID of one that has to be waited for.
    fn take<'a>(self: &Arc<Self>, wishes: &'a [Wish]) -> Result<Vec<Lease>, &'a str> {
        let mut all = self.all();
        let choose = |wish: &'a Wish| self.choose(&all, wish).ok_or(wish.id.as_str());
        let names: Vec<String> = wishes.iter().map(choose).collect::<Result<_, _>>()?;
        let now = SystemTime::now();
        let lease = |(name, wish): (String, &Wish)| {
            let new = Description {
                format: FORMAT,
                id: wish.id.clone(),
                created: now,
                last_used: now,
                uses: 0,
            };
            let cache = all.entry(name.clone()).or_insert_with(|| Cache::new(new));
            cache.users += 1;
            cache.exclusive |= wish.sharing != Sharing::Shared;
            cache.description.uses += 1;
            cache.description.last_used = now;
            Lease {
                caches: Arc::clone(self),
                name,
                description: cache.description.clone(),
                writing: Arc::clone(&cache.writing),
            }
        };
        Ok(names.into_iter().zip(wishes).map(lease).collect())
    }

    fn choose(&self, all: &BTreeMap<String, Cache>, wish: &Wish) -> Option<String> {
        let key = wish.key();
        let names = (0..u32::MAX).map(|number| format!("{key}{number}"));
        let mut names = names.filter(|name| !self.foreign.contains(name));
        let is_free = |name: &String| all.get(name).is_none_or(|cache| cache.users == 0);
        match wish.sharing {
            Sharing::Shared => {
                names.find(|name| all.get(name).is_none_or(|cache| !cache.exclusive))
            }
            Sharing::Private => names.find(is_free),
            Sharing::Locked => names.next().filter(is_free),
        }
    }

    /// Measures those that were used since the last time. Blocks.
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

    /// Unless it is in use. Blocks.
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
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done,
        };
        let directory = self.directory.join(name);
        unless_missing(fs::remove_file(directory.join(DESCRIPTION)))?;
        unless_missing(rooted::remove_tree(&directory))
    }
}

impl Lease {
    /// What the step sees.
    pub(super) fn path(&self) -> PathBuf {
        self.caches.directory.join(&self.name).join(DATA)
    }

    /// Makes it if it is new, and notes its use. Blocks.
    fn prepare(&self, wish: &Wish) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let data = self.path();
        let description = data.with_file_name(DESCRIPTION);
        if !description.exists() || !data.is_dir() {
            self.caches.clear(&self.name)?;
            fs::create_dir_all(&data)?;
            let is_copy = wish.from.id().is_some();
            if is_copy {
                let copied = engine::step::copy_directory(
                    &self.caches.images,
                    &wish.from,
                    &wish.source,
                    &data,
                );
                copied.map_err(|error| io::Error::other(format!("{:?}: {error}", wish.source)))?;
            }
            if !is_copy || wish.access != USUAL {
                super::mounts::grant(&data, wish.access)?;
            }
        }
        let next = description.with_extension("next");
        fs::write(&next, serde_json::to_vec(&self.description)?)?;
        fs::rename(next, description)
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
