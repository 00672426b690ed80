//! Reads the client's files that travel with a revision.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base64::prelude::{BASE64_STANDARD, Engine};
use notation::mounts::{
    MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, MAX_ARCHIVE_MOUNTS, WRITABLE_DIRECTORY, WRITABLE_FILE,
};
use sha2::{Digest, Sha256};

use super::git::Repository;
use super::places::below;

/// The files with which Git keeps a directory. A database may refuse a directory that has one.
const PLACEHOLDERS: [&str; 5] = [".gitkeep", ".gitignore", ".keep", ".placeholder", ".empty"];
/// The parts of a name that mark a template of settings, as in `Caddyfile.example` or `config.sample.yml`.
const TEMPLATE_WORDS: [&str; 5] = ["example", "sample", "dist", "template", "default"];
/// The first bytes of an SQLite database, which is data even if Git tracks it.
const SQLITE: &[u8] = b"SQLite format 3\0";
/// The endings of other databases' files.
const DATABASES: [&str; 6] = ["db", "rdb", "aof", "mdb", "bolt", "duckdb"];
/// The first bytes of what a checkout has in place of a file that Git LFS has not fetched.
const POINTER: &[u8] = b"version https://git-lfs.github.com/spec/";
/// The files that stay behind, and of which a deploy takes note. A directory of data may have millions.
const MAX_LEFT: usize = 64;
/// The bytes of a file's SHA-256 that the record has. They only tell one version of it from the next.
const DIGEST_BYTES: usize = 9;

/// The type of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
    /// A socket, a pipe or a device.
    Special,
}

/// A file of an archive.
#[derive(Clone, PartialEq, Eq)]
pub struct Entry {
    /// Relative to the bind's source; empty for that itself.
    pub path: String,
    /// Its type, which is not [`FileKind::Special`].
    pub kind: FileKind,
    /// Its permissions.
    pub mode: u32,
    /// A file's content, or what a link points to.
    pub data: Vec<u8>,
}

/// The client's disk. Paths are absolute, and errors name them.
pub trait Checkout {
    /// A file's type and permissions, or `None` if it does not exist.
    fn stat(&self, path: &str, follows_link: bool) -> Result<Option<(FileKind, u32)>, String>;
    /// The sorted names in a directory.
    fn names(&self, directory: &str) -> Result<Vec<String>, String>;
    /// The first `limit` bytes of a file.
    fn content(&self, path: &str, limit: usize) -> Result<Vec<u8>, String>;
    /// What a link points to.
    fn link(&self, path: &str) -> Result<Vec<u8>, String>;
    /// The path with its links resolved, as far as it exists.
    fn real(&self, path: &str) -> Result<String, String>;
    /// The project's repository; `None` if it has none. An error has what Git has said.
    fn repository(&self) -> Result<Option<&Repository>, String>;
    /// Those of `paths` that Git would ignore, if it did not track them. They are real, and need not exist.
    fn ignored(&self, paths: &[String]) -> Result<BTreeSet<String>, String>;
    /// What the repository has for a file that it tracks.
    fn committed(&self, path: &str) -> Result<Vec<u8>, String>;
    /// The archive of [`notation::mounts::ARCHIVE_MODE`], and its size without compression. Equal entries give equal bytes.
    fn pack(&self, entries: &[Entry]) -> Result<(Vec<u8>, usize), String>;
}

pub(super) fn digest(content: &[u8]) -> String {
    BASE64_STANDARD.encode(&Sha256::digest(content)[..DIGEST_BYTES])
}

pub(super) fn too_large() -> String {
    format!(
        "it exceeds the limit of {} KiB with compression, {} MiB without, or {MAX_ARCHIVE_ENTRIES} files: copy it into the image",
        notation::mounts::MAX_PACKED_BYTES >> 10,
        MAX_ARCHIVE_BYTES >> 20
    )
}

pub(super) fn is_placeholder(path: &str) -> bool {
    PLACEHOLDERS.contains(&path.rsplit('/').next().unwrap_or_default())
}

pub(super) fn inside(directory: &str, name: &str) -> String {
    match (directory, name) {
        ("", name) | (name, "") => name.to_owned(),
        _ => format!("{directory}/{name}"),
    }
}

/// The source of a bind, and what is decided about its files. All paths in it are relative to the source.
pub(super) struct Source<'a> {
    pub(super) checkout: &'a dyn Checkout,
    /// Absolute, and without links.
    pub(super) path: String,
    /// `None` without Git.
    pub(super) tracked: Option<BTreeSet<String>>,
    /// The files that the running services have.
    pub(super) uploaded: BTreeSet<String>,
    /// The files that are empty in Git, and that the running services do not have as settings. They are data, also if a
    /// run in this checkout has filled them.
    pub(super) placeholders: BTreeSet<String>,
    /// Whether the stack runs, so that a template's ignored copy is new.
    pub(super) is_later: bool,
    /// The paths of `--upload` in this deploy.
    pub(super) included: Vec<String>,
    /// The paths of `--omit`.
    pub(super) omitted: Vec<String>,
    /// The permissions that Git leaves out in this checkout.
    pub(super) umask: u32,
}

/// The result of reading a source.
#[derive(Default)]
pub(super) struct Found {
    /// Each directory precedes what it has.
    pub(super) entries: Vec<Entry>,
    /// The paths that may be private, because Git does not track them, and about which nobody has decided.
    pub(super) undecided: Vec<String>,
    /// The files for which the checkout has only a pointer of Git LFS. They are not among the entries.
    pub(super) pointers: Vec<String>,
    /// In a writable directory, the first files that stay behind.
    pub(super) left: Vec<String>,
    /// In a writable directory, the tracked links, which cannot be mounted.
    pub(super) links: Vec<String>,
    bytes: usize,
}

/// Whether `path` is one of `outer`, or lies in one.
pub(super) fn is_within(path: &str, outer: &[String]) -> bool {
    outer
        .iter()
        .any(|it| it.is_empty() || below(path, it).is_some())
}

/// Whether `all` has `path`, or something in it.
fn has(all: &BTreeSet<String>, path: &str) -> bool {
    let start = if path.is_empty() {
        String::new()
    } else {
        format!("{path}/")
    };
    all.contains(path)
        || (all.range(start.clone()..).next()).is_some_and(|it| it.starts_with(&start))
}

impl Source<'_> {
    pub(super) fn stat(&self, path: &str) -> Result<Option<(FileKind, u32)>, String> {
        self.checkout.stat(&inside(&self.path, path), false)
    }

    fn content(&self, path: &str, limit: usize) -> Result<Vec<u8>, String> {
        self.checkout.content(&inside(&self.path, path), limit)
    }

    fn is_tracked(&self, path: &str) -> bool {
        self.tracked.as_ref().is_some_and(|all| has(all, path))
    }

    /// Git knows only whether a file is executable. The other permissions are those of the checkout's umask.
    fn mode(&self, path: &str, mode: u32) -> u32 {
        match [0o666, 0o777]
            .into_iter()
            .find(|it| mode == it & !self.umask)
        {
            _ if mode > 0o777 || (self.tracked.is_some() && !self.is_tracked(path)) => mode,
            Some(all) => all & !0o022,
            None => mode & !0o022,
        }
    }

    fn add(&self, found: &mut Found, path: &str, kind: FileKind, mode: u32) -> Result<(), String> {
        let whole = inside(&self.path, path);
        let data = match kind {
            FileKind::File if mode & WRITABLE_FILE != 0 => Vec::new(),
            FileKind::File => self.content(path, MAX_ARCHIVE_BYTES + 1)?,
            FileKind::Link => self.checkout.link(&whole)?,
            FileKind::Directory => Vec::new(),
            FileKind::Special => return Err(format!("{whole} is a socket, a pipe or a device")),
        };
        if data.starts_with(POINTER) {
            found.pointers.push(path.into());
            return Ok(());
        }
        found.bytes += data.len();
        if found.bytes > MAX_ARCHIVE_BYTES || found.entries.len() == MAX_ARCHIVE_ENTRIES {
            return Err(too_large());
        }
        let mode = if kind == FileKind::Link {
            mode
        } else {
            self.mode(path, mode)
        };
        let path = path.into();
        found.entries.push(Entry {
            path,
            kind,
            mode,
            data,
        });
        Ok(())
    }

    /// All of a file or a directory, without Git's own files and without the content of the directories in `data`.
    pub(super) fn whole(&self, data: &[String]) -> Result<Found, String> {
        let (mut found, mut open) = (Found::default(), vec![String::new()]);
        while let Some(path) = open.pop() {
            let Some((kind, mode)) = self.stat(&path)? else {
                continue;
            };
            self.add(&mut found, &path, kind, mode)?;
            if kind != FileKind::Directory || data.contains(&path) {
                continue;
            }
            let names = self.checkout.names(&inside(&self.path, &path))?;
            let inner = names.iter().rev().filter(|name| *name != ".git");
            let mut inner = Vec::from_iter(inner.map(|name| inside(&path, name)));
            inner.retain(|it| !is_within(it, &self.omitted));
            let is_undecided = |path: &mut String| {
                let path = &*path;
                let is_around = |all: &[String]| all.iter().any(|it| below(it, path).is_some());
                let has_file = || !self.files_in(path, &BTreeSet::new(), 1).is_empty();
                self.tracked.is_some()
                    && !(self.is_tracked(path) || has(&self.uploaded, path))
                    && !(is_within(path, &self.included)
                        || is_around(&self.included)
                        || is_around(data))
                    && has_file()
            };
            (found.undecided).extend(inner.extract_if(.., is_undecided));
            open.extend(inner);
        }
        found.undecided.sort();
        Ok(found)
    }

    /// Whether a file is one that its program writes: an empty one, a database, or a binary one that is not in Git.
    pub(super) fn is_data(&self, path: &str) -> Result<bool, String> {
        let content = self.content(path, MAX_ARCHIVE_BYTES)?;
        let ending = inside(&self.path, path)
            .rsplit('.')
            .next()
            .map(str::to_lowercase);
        let is_database =
            content.starts_with(SQLITE) || ending.is_some_and(|it| DATABASES.contains(&&*it));
        let is_setting =
            self.is_tracked(path) || (self.tracked.is_none() && self.uploaded.contains(path));
        Ok(self.placeholders.contains(path)
            || (!is_text(&content) && (content.is_empty() || is_database || !is_setting)))
    }

    /// Separates settings from data in a writable directory. Settings are what Git tracks, the texts that were copied from
    /// a tracked template, and what a deploy has included.
    pub(super) fn mixed(&self) -> Result<Found, String> {
        let (mut found, mut wanted) = (Found::default(), BTreeMap::new());
        let tracked = self.tracked.iter().flatten();
        let mut candidates = BTreeSet::from_iter(tracked.clone().chain(&self.uploaded).cloned());
        let copies = Vec::from_iter(tracked.filter_map(|it| copy_of(it)));
        let mut included = BTreeSet::new();
        for path in self.included.iter().filter(|it| !it.is_empty()) {
            included.extend(self.files_in(path, &BTreeSet::new(), MAX_ARCHIVE_MOUNTS + 1));
        }
        candidates.extend(included.iter().cloned());
        let is_new = |path: &&String| {
            self.is_later && !candidates.contains(*path) && !self.included.contains(&String::new())
        };
        let new = Vec::from_iter(
            copies
                .iter()
                .filter(is_new)
                .map(|it| inside(&self.path, it)),
        );
        let ignored = self.checkout.ignored(&new)?;
        candidates.extend(copies);
        let mut taken = BTreeSet::from_iter(self.omitted.iter().cloned());
        for path in candidates.iter().filter(|it| !is_within(it, &self.omitted)) {
            let is_decided = || {
                included.contains(path) || (self.uploaded.contains(path) && !self.is_tracked(path))
            };
            match self.stat(path.trim_end_matches('/'))? {
                Some((FileKind::File, _)) if is_placeholder(path) => {}
                Some((FileKind::Directory, _)) if path.ends_with('/') && self.tracked.is_none() => {
                }
                Some((FileKind::File, mode))
                    if (self.is_tracked(path) || self.uploaded.contains(path))
                        && self.content(path, 1)?.is_empty() =>
                {
                    let mode = self.mode(path, mode) | WRITABLE_FILE;
                    wanted.insert(&path[..], (FileKind::File, mode));
                    taken.insert(path.clone());
                }
                Some((FileKind::File, mode))
                    if self.placeholders.contains(path) && !included.contains(path) =>
                {
                    let mode = self.mode(path, mode) | WRITABLE_FILE;
                    wanted.insert(&path[..], (FileKind::File, mode));
                    taken.extend(self.is_later.then(|| path.clone()));
                }
                Some((FileKind::File, mode)) if is_decided() || !self.is_data(path)? => {
                    found.undecided.extend(
                        ignored
                            .contains(&inside(&self.path, path))
                            .then(|| path.clone()),
                    );
                    wanted.insert(&path[..], (FileKind::File, mode));
                    taken.insert(path.clone());
                }
                Some((FileKind::File, _)) if self.is_tracked(path) => {}
                Some((FileKind::Link, _)) if self.is_tracked(path) => {
                    found.links.push(path.clone());
                    taken.insert(path.clone());
                }
                _ => continue,
            }
            let parents = path.match_indices('/').map(|(end, _)| &path[..end]);
            wanted.extend(parents.map(|it| (it, (FileKind::Directory, WRITABLE_DIRECTORY))));
        }
        if wanted.values().filter(|it| it.0 == FileKind::File).count() > MAX_ARCHIVE_MOUNTS {
            return Err(format!(
                "it has over {MAX_ARCHIVE_MOUNTS} files of settings: copy them into the image, and mount only the directories of data"
            ));
        }
        for (path, (kind, mode)) in wanted {
            self.add(&mut found, path, kind, mode)?;
        }
        found.left = self.files_in("", &taken, MAX_LEFT);
        Ok(found)
    }

    /// The files at or below `start` that are not among `taken`, the shallowest first. What cannot be read counts as one.
    fn files_in(&self, start: &str, taken: &BTreeSet<String>, limit: usize) -> Vec<String> {
        let (mut found, mut open) = (Vec::new(), VecDeque::from([start.to_owned()]));
        while found.len() < limit
            && let Some(path) = open.pop_front()
        {
            let name = path.rsplit('/').next().unwrap_or_default();
            if taken.contains(&path) || name == ".git" || PLACEHOLDERS.contains(&name) {
                continue;
            }
            let names = match self.stat(&path) {
                Ok(None) => continue,
                Ok(Some((FileKind::Directory, _))) => {
                    self.checkout.names(&inside(&self.path, &path)).ok()
                }
                _ => None,
            };
            match names {
                Some(names) => open.extend(names.iter().map(|name| inside(&path, name))),
                None if path.is_empty() => found.push(".".into()),
                None => found.push(path),
            }
        }
        found
    }
}

/// Whether a file looks like settings. A database has zeros, and an empty file is yet to be written.
fn is_text(content: &[u8]) -> bool {
    let has_mark_of_utf_16 = matches!(content, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    !content.is_empty() && (has_mark_of_utf_16 || !content.contains(&0))
}

/// The path that a template's copy would have.
fn copy_of(template: &str) -> Option<String> {
    let (directory, name) = template.rsplit_once('/').unwrap_or(("", template));
    let mut parts = Vec::from_iter(name.split('.'));
    let word = (parts.iter().skip(1)).position(|it| TEMPLATE_WORDS.contains(it))?;
    parts.remove(word + 1);
    (parts != [""]).then(|| inside(directory, &parts.join(".")))
}
