//! Compares the content of two archives of a volume, although their formats and orders differ.

use ring::digest::{Context, SHA256};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::ops::Range;
use tarball::write::MAX_RUNS;
use tarball::{Entry, EntryKind, TarReader};

/// The bytes of a file that are hashed at a time. A hole consists of such chunks.
const CHUNK_BYTES: usize = 64 << 10;

/// A file of any kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Member {
    /// Of its kind, owner, mode and content.
    pub(crate) hash: Vec<u8>,
    pub(crate) is_directory: bool,
    pub(crate) uid: u64,
    pub(crate) gid: u64,
    pub(crate) mode: u32,
    pub(crate) size: u64,
    /// Where it has only zeros.
    pub(crate) holes: Vec<Range<u64>>,
}

/// The members by their paths. The root has the empty path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) members: BTreeMap<Vec<u8>, Member>,
    /// The member in which a damaged archive ends.
    pub(crate) cut: Option<Vec<u8>>,
}

impl Contents {
    pub(crate) fn of(tar: impl Read) -> io::Result<Contents> {
        let mut contents = Contents::default();
        contents.add(tar).map(|()| contents)
    }

    /// After an error, it has the members before the damage.
    pub(crate) fn add(&mut self, tar: impl Read) -> io::Result<()> {
        let (mut archive, mut chunk) = (TarReader::new(tar), vec![0; CHUNK_BYTES]);
        while let Some(entry) = archive.next_entry()? {
            let path = relative(&entry.name);
            self.cut = Some(path.clone());
            let member = match entry.kind {
                // Which of a file's names carries the content depends on the order.
                EntryKind::HardLink => (self.members.get(&relative(&entry.link)).cloned())
                    .unwrap_or(Member {
                        hash: entry.link,
                        ..Member::default()
                    }),
                _ => member(&entry, &mut archive, &mut chunk).map_err(|error| {
                    let path = String::from_utf8_lossy(&path);
                    io::Error::new(error.kind(), format!("./{path}: {error}"))
                })?,
            };
            self.cut = None;
            self.members.insert(path, member);
        }
        archive.drain()
    }

    /// One hash of all members.
    pub(crate) fn checksum(&self) -> String {
        let mut all = Context::new(&SHA256);
        for (path, member) in &self.members {
            all.update(&[path, &b"\0"[..], &member.hash].concat());
        }
        notation::text::hex(all.finish().as_ref())
    }

    /// A path that only one of the two has, or that differs.
    pub(crate) fn first_difference(&self, other: &Contents) -> Option<String> {
        let mut paths = self.members.keys().chain(other.members.keys());
        let path = paths.find(|it| self.members.get(*it) != other.members.get(*it))?;
        Some(String::from_utf8_lossy(path).into_owned())
    }

    pub(crate) fn has_files(&self) -> bool {
        self.members.keys().any(|path| !path.is_empty())
    }

    /// The members in a directory, at any depth.
    pub(crate) fn below(&self, directory: &[u8]) -> impl Iterator<Item = (&Vec<u8>, &Member)> {
        let prefix = match directory {
            [] => Vec::new(),
            _ => [directory, b"/"].concat(),
        };
        let rest = self.members.range(prefix.clone()..);
        (rest.take_while(move |it| it.0.starts_with(&prefix))).filter(|it| !it.0.is_empty())
    }
}

/// A kind's name in a hash. Swarms store the checksums of copies, so these names must stay.
fn hashed_name(kind: EntryKind) -> &'static str {
    match kind {
        EntryKind::File => "Regular",
        EntryKind::HardLink => "Link",
        EntryKind::Symlink => "Symlink",
        EntryKind::CharDevice => "Char",
        EntryKind::BlockDevice => "Block",
        EntryKind::Directory => "Directory",
        EntryKind::Fifo => "Fifo",
    }
}

fn member(entry: &Entry, data: &mut impl Read, chunk: &mut [u8]) -> io::Result<Member> {
    let &Entry {
        uid,
        gid,
        mode,
        size,
        ..
    } = entry;
    let mut runs = match &entry.sparse {
        Some(runs) => {
            VecDeque::from_iter(runs.iter().map(|run| run.offset..run.offset + run.length))
        }
        None => VecDeque::from_iter(Some(0..size)),
    };
    let (mut hash, mut holes) = (Context::new(&SHA256), Vec::<Range<u64>>::new());
    let (kind, link) = (hashed_name(entry.kind), &entry.link);
    hash.update(format!("({kind}, {uid}, {gid}, {mode}, {link:?})").as_bytes());
    for start in (0..size).step_by(CHUNK_BYTES) {
        let end = size.min(start + CHUNK_BYTES as u64);
        let index = |at: u64| usize::try_from(at.clamp(start, end) - start).unwrap_or(0);
        let chunk = &mut chunk[..index(end)];
        chunk.fill(0);
        while let Some(run) = runs.front().filter(|it| it.start < end) {
            data.read_exact(&mut chunk[index(run.start)..index(run.end)])?;
            if run.end > end {
                break;
            }
            runs.pop_front();
        }
        hash.update(chunk);
        // A slice equals its own shift only if all its bytes are equal.
        if chunk[0] == 0 && chunk[1..] == chunk[..chunk.len() - 1] {
            match holes.last_mut().filter(|it| it.end == start) {
                Some(last) => last.end = end,
                None => holes.extend((holes.len() < MAX_RUNS).then_some(start..end)),
            }
        }
    }
    Ok(Member {
        hash: hash.finish().as_ref().to_vec(),
        is_directory: entry.kind == EntryKind::Directory,
        uid,
        gid,
        mode,
        size,
        holes,
    })
}

pub(crate) fn relative(path: &[u8]) -> Vec<u8> {
    let parts = path.split(|byte| *byte == b'/');
    Vec::from_iter(parts.filter(|part| !matches!(part, [] | [b'.']))).join(&b'/')
}
