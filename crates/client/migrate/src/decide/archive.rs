//! Compares the content of two archives of a volume, although their formats and orders differ.

use ring::digest::{Context, SHA256};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::ops::Range;
use tar::{Archive, Entry, EntryType};

/// The bytes of a file that are hashed at a time. A hole consists of such chunks.
const CHUNK_BYTES: usize = 64 << 10;
/// The bytes of a block of tar.
pub(crate) const BLOCK_BYTES: usize = 512;
/// The most holes that are kept of one file, which is what an import accepts.
const MAX_HOLES: usize = 1 << 19;
/// The permission bits of a mode.
const PERMISSIONS: u32 = 0o7777;
/// The record with the path of a file that has holes. Its header has a name that differs between hosts.
pub(crate) const SPARSE_NAME: &str = "GNU.sparse.name";
/// The record with its size, holes included.
pub(crate) const SPARSE_SIZE: &str = "GNU.sparse.realsize";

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
        let (mut archive, mut chunk) = (Archive::new(tar), vec![0; CHUNK_BYTES]);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let sparse = record(&mut entry, SPARSE_NAME)?;
            let path = relative(&sparse.unwrap_or_else(|| entry.path_bytes().into_owned()));
            let link = entry.link_name_bytes().unwrap_or_default().into_owned();
            self.cut = Some(path.clone());
            let member = match entry.header().entry_type() {
                // Which of a file's names carries the content depends on the order.
                EntryType::Link => {
                    (self.members.get(&relative(&link)).cloned()).unwrap_or(Member {
                        hash: link,
                        ..Member::default()
                    })
                }
                _ => member(entry, link, &mut chunk).map_err(|error| {
                    let path = String::from_utf8_lossy(&path);
                    io::Error::new(error.kind(), format!("./{path}: {error}"))
                })?,
            };
            self.cut = None;
            self.members.insert(path, member);
        }
        io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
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

fn record(entry: &mut Entry<'_, impl Read>, key: &str) -> io::Result<Option<Vec<u8>>> {
    let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
    let found = records.find(|it| it.key_bytes() == key.as_bytes());
    Ok(found.map(|it| it.value_bytes().to_vec()))
}

pub(crate) fn number(digits: &[u8]) -> io::Result<u64> {
    let number = str::from_utf8(digits).ok().and_then(|it| it.parse().ok());
    number.ok_or_else(|| io::Error::other("the archive has an invalid number"))
}

fn member(mut entry: Entry<'_, impl Read>, link: Vec<u8>, chunk: &mut [u8]) -> io::Result<Member> {
    let (size, mut runs) = match record(&mut entry, SPARSE_SIZE)? {
        Some(size) => (number(&size)?, sparse_map(&mut entry)?),
        None => (entry.size(), VecDeque::from_iter(Some(0..entry.size()))),
    };
    let header = entry.header();
    let (kind, uid, gid) = (header.entry_type(), header.uid()?, header.gid()?);
    let mode = header.mode()? & PERMISSIONS;
    let (mut hash, mut holes) = (Context::new(&SHA256), Vec::<Range<u64>>::new());
    hash.update(format!("{:?}", (kind, uid, gid, mode, link)).as_bytes());
    for start in (0..size).step_by(CHUNK_BYTES) {
        let end = size.min(start + CHUNK_BYTES as u64);
        let index = |at: u64| usize::try_from(at.clamp(start, end) - start).unwrap_or(0);
        let chunk = &mut chunk[..index(end)];
        chunk.fill(0);
        while let Some(run) = runs.front().filter(|it| it.start < end) {
            entry.read_exact(&mut chunk[index(run.start)..index(run.end)])?;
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
                None => holes.extend((holes.len() < MAX_HOLES).then_some(start..end)),
            }
        }
    }
    Ok(Member {
        hash: hash.finish().as_ref().to_vec(),
        is_directory: kind.is_dir(),
        uid,
        gid,
        mode,
        size,
        holes,
    })
}

/// Reads the runs of data, which precede them as decimal lines in GNU's format 1.0.
fn sparse_map(data: &mut impl Read) -> io::Result<VecDeque<Range<u64>>> {
    let (mut numbers, mut line) = (Vec::<u64>::new(), Vec::new());
    let is_whole = |all: &[u64]| (all.first()).is_some_and(|it| (all.len() as u64 - 1) / 2 >= *it);
    while !is_whole(&numbers) {
        let mut block = [0; BLOCK_BYTES];
        data.read_exact(&mut block)?;
        for byte in block {
            match byte {
                b'\n' if !is_whole(&numbers) => numbers.push(number(&std::mem::take(&mut line))?),
                _ => line.push(byte),
            }
        }
    }
    let pairs = numbers[1..].chunks_exact(2);
    Ok(VecDeque::from_iter(
        pairs.map(|it| it[0]..it[0].saturating_add(it[1])),
    ))
}

pub(crate) fn relative(path: &[u8]) -> Vec<u8> {
    let parts = path.split(|byte| *byte == b'/');
    Vec::from_iter(parts.filter(|part| !matches!(part, [] | [b'.']))).join(&b'/')
}
