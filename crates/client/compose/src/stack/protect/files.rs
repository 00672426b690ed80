//! Reads the client's files that travel with a revision.

use std::collections::{BTreeMap, BTreeSet};

use notation::mounts::{
    MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, MAX_ARCHIVE_MOUNTS, WRITABLE_DIRECTORY,
};

/// The files with which Git keeps a directory. A database may refuse a directory that has one.
const PLACEHOLDERS: [&str; 5] = [".gitkeep", ".gitignore", ".keep", ".placeholder", ".empty"];
/// The parts of a name that mark a template of settings, as in `Caddyfile.example` or `config.sample.yml`.
const TEMPLATE_WORDS: [&str; 5] = ["example", "sample", "dist", "template", "default"];
/// The first bytes of an SQLite database, which is data even if Git tracks it.
const SQLITE: &[u8] = b"SQLite format 3\0";
/// The untracked files that a message names. A directory of data may have millions.
pub(super) const MAX_NAMED: usize = 3;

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
    /// The files below `directory` that Git tracks, relative to it. `None` if Git does not know the project.
    fn tracked(&self, directory: &str) -> Option<BTreeSet<String>>;
    /// The archive of [`notation::mounts::ARCHIVE_MODE`], and its size without compression. Equal entries give equal bytes.
    fn pack(&self, entries: &[Entry]) -> Result<(Vec<u8>, usize), String>;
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

fn inside(directory: &str, name: &str) -> String {
    match (directory, name) {
        ("", name) | (name, "") => name.to_owned(),
        _ => format!("{directory}/{name}"),
    }
}

/// The entries of one archive, within the limits.
struct Reader<'a> {
    checkout: &'a dyn Checkout,
    source: &'a str,
    entries: Vec<Entry>,
    bytes: usize,
}

impl<'a> Reader<'a> {
    fn new(checkout: &'a dyn Checkout, source: &'a str) -> Self {
        let (entries, bytes) = (Vec::new(), 0);
        Reader {
            checkout,
            source,
            entries,
            bytes,
        }
    }

    fn add(&mut self, path: &str, kind: FileKind, mode: u32) -> Result<(), String> {
        let whole = inside(self.source, path);
        let data = match kind {
            FileKind::File => self.checkout.content(&whole, MAX_ARCHIVE_BYTES + 1)?,
            FileKind::Link => self.checkout.link(&whole)?,
            FileKind::Directory => Vec::new(),
            FileKind::Special => return Err(format!("{whole} is a socket, a pipe or a device")),
        };
        self.bytes += data.len();
        if self.bytes > MAX_ARCHIVE_BYTES || self.entries.len() == MAX_ARCHIVE_ENTRIES {
            return Err(too_large());
        }
        let path = path.into();
        self.entries.push(Entry {
            path,
            kind,
            mode,
            data,
        });
        Ok(())
    }
}

/// All of a file or a directory, without Git's own files and without the content of the directories in `data`.
pub(super) fn whole(
    checkout: &dyn Checkout,
    source: &str,
    data: &[&str],
) -> Result<Vec<Entry>, String> {
    let (mut reader, mut open) = (Reader::new(checkout, source), vec![String::new()]);
    while let Some(path) = open.pop() {
        let whole = inside(source, &path);
        let Some((kind, mode)) = checkout.stat(&whole, path.is_empty())? else {
            continue;
        };
        reader.add(&path, kind, mode)?;
        if kind == FileKind::Directory && (path.is_empty() || !data.contains(&whole.as_str())) {
            let names = checkout.names(&whole)?.into_iter().rev();
            let names = names.filter(|name| name != ".git");
            open.extend(names.map(|name| inside(&path, &name)));
        }
    }
    Ok(reader.entries)
}

/// Whether a file looks like settings. A database has zeros, and an empty file is yet to be written.
pub(super) fn is_text(content: &[u8]) -> bool {
    let has_mark_of_utf_16 = matches!(content, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    !content.is_empty() && (has_mark_of_utf_16 || !content.contains(&0))
}

/// The path that a template's copy would have.
fn copy_of(template: &str) -> Option<String> {
    let (directory, name) = template.rsplit_once('/').unwrap_or(("", template));
    let mut parts = Vec::from_iter(name.split('.'));
    let word = (parts.iter().skip(1)).position(|it| TEMPLATE_WORDS.contains(it))?;
    parts.remove(word + 1);
    Some(inside(directory, &parts.join("."))).filter(|_| parts != [""])
}

/// The content of a writable directory.
pub(super) struct Mixed {
    /// The settings, each to be mounted over the volume, and the directories to create there.
    pub(super) entries: Vec<Entry>,
    /// The first files that stay behind.
    pub(super) left: Vec<String>,
    /// The first tracked links, which cannot be mounted.
    pub(super) links: Vec<String>,
}

/// Separates settings from data. Settings are what Git tracks, and the texts that were copied from a tracked template.
pub(super) fn mixed(
    checkout: &dyn Checkout,
    source: &str,
    tracked: &BTreeSet<String>,
) -> Result<Mixed, String> {
    let (mut wanted, mut links, mut taken) = (BTreeMap::new(), Vec::new(), tracked.clone());
    let copies = tracked.iter().filter_map(|it| copy_of(it));
    for copy in copies.filter(|it| !tracked.contains(it)) {
        let whole = inside(source, &copy);
        let is_file = matches!(checkout.stat(&whole, false)?, Some((FileKind::File, _)));
        if is_file && is_text(&checkout.content(&whole, MAX_ARCHIVE_BYTES)?) {
            taken.insert(copy);
        }
    }
    let mut databases = Vec::new();
    for path in &taken {
        let whole = inside(source, path);
        match checkout.stat(&whole, false)? {
            Some((FileKind::File, _)) if is_placeholder(path) => {}
            Some((FileKind::File, _))
                if checkout.content(&whole, SQLITE.len())?.starts_with(SQLITE) =>
            {
                databases.push(path.clone());
            }
            Some((FileKind::File, mode)) => drop(wanted.insert(&path[..], (FileKind::File, mode))),
            Some((FileKind::Link, _)) => links.push(path.clone()),
            _ => continue,
        }
        let parents = path.match_indices('/').map(|(end, _)| &path[..end]);
        wanted.extend(parents.map(|it| (it, (FileKind::Directory, WRITABLE_DIRECTORY))));
    }
    if wanted.values().filter(|it| it.0 == FileKind::File).count() > MAX_ARCHIVE_MOUNTS {
        return Err(format!(
            "Git tracks over {MAX_ARCHIVE_MOUNTS} files there: copy them into the image, and mount only the directories of data"
        ));
    }
    let mut reader = Reader::new(checkout, source);
    for (path, (kind, mode)) in wanted {
        reader.add(path, kind, mode)?;
    }
    links.truncate(MAX_NAMED);
    taken.retain(|path| !databases.contains(path));
    Ok(Mixed {
        entries: reader.entries,
        left: others(checkout, source, &taken),
        links,
    })
}

/// The first files below `source` that are not among `taken`. What cannot be read counts as one.
fn others(checkout: &dyn Checkout, source: &str, taken: &BTreeSet<String>) -> Vec<String> {
    let (mut found, mut open) = (Vec::new(), vec![String::new()]);
    while let Some(path) = open.pop().filter(|_| found.len() < MAX_NAMED) {
        let whole = inside(source, &path);
        let name = path.rsplit('/').next().unwrap_or_default();
        if taken.contains(&path) || name == ".git" || PLACEHOLDERS.contains(&name) {
            continue;
        }
        let names = match checkout.stat(&whole, path.is_empty()) {
            Ok(None) => continue,
            Ok(Some((FileKind::Directory, _))) => checkout.names(&whole).ok(),
            _ => None,
        };
        match names {
            Some(names) => open.extend(names.iter().rev().map(|name| inside(&path, name))),
            None if path.is_empty() => found.push(".".into()),
            None => found.push(path),
        }
    }
    found
}
