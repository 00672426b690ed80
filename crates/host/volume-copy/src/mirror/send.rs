//! Walks a tree and writes what the receiver lacks.

use super::cold::Omission;
use super::directories::Directories;
use super::in_flight::InFlight;
use super::metadata::Metadata;
use super::stack::{self, Stack, identity};
use super::{
    BLOCK, BYTES_PER_FILE, Blocks, FEW_BYTES, Frame, Hash, Hashed, PARTS, Partial, Writes, digest,
    fast_hash, hash,
};
use rustix::fs::{OFlags, SeekFrom};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use volume_fs::changes::{BlockSet, CopiedDirectory, WHOLE};

/// From this size in bytes, a renamed file is not sent again. That costs the receiver a hard link, whose removal
/// prolongs the last pass.
pub(super) const LARGE: u64 = 256 << 10;
/// Two changes within this time may leave the same change time. Some file systems store only seconds.
const GRANULARITY: Duration = Duration::from_secs(2);
/// A last pass waits for the writes in flight to each file that last changed at least this long ago, because a backup trusts
/// such an old change time.
const LONG_AGO: Duration = Duration::from_secs(60);
/// The blocks between two signs of progress: 16 MiB.
const BLOCKS_PER_SIGN: usize = 256;
/// The most directories that later backups may leave out. Their list has to fit into one message.
const MAX_REUSED_DIRECTORIES: usize = 100_000;

/// What the receiver has of a file.
#[derive(Default)]
struct Sent {
    blocks: Blocks,
    /// The file's [`stamp`] when it was read, or 0 if a later write might leave that stamp unchanged.
    stamp: u64,
    /// A stamp with which the file is known to have no extended attributes, or else 0.
    plain_stamp: u64,
    /// The regular file that the last pass found. The inode is needed because a small file's key identifies only its path.
    file: Option<Seen>,
    /// The hash of the path of the file's directory.
    directory: Hash,
    /// The last pass that found the file.
    pass: u32,
}

/// A file as a pass has found it.
#[derive(Clone, Copy)]
struct Seen {
    inode: u64,
    size: u64,
    stamp: u64,
}

/// Writes the passes over one tree, each with what has changed since the previous one.
#[derive(Default)]
pub struct Sender {
    files: BTreeMap<Hash, Sent>,
    directories: Directories,
    pass: u32,
    /// Whether a pass skips the directories without tracked changes. It sends [`Frame::Skip`] for them.
    pub may_skip: bool,
    /// See [`are_writers_paused`].
    pub resumes_at: Option<Instant>,
    /// Set if the copy leaves out what a backup has.
    pub partial: Option<Partial>,
    /// The files that the copy lacks altogether.
    pub omission: Omission,
    /// The tracked writes, for a copy that is not partial. The caller calls [`Writes::begin_pass`] before each pass.
    pub writes: Writes,
}

/// An entry of a directory.
pub(super) struct Found<'a> {
    pub(super) name: &'a [u8],
    /// The hash of its path.
    pub(super) path: Hash,
    pub(super) file: &'a File,
    pub(super) stat: &'a std::fs::Metadata,
}

pub(crate) fn changed() -> io::Error {
    io::Error::other(
        "it changed during the last copy: stop the process on the host that writes to it",
    )
}

/// Whether the writers are still paused. They resume at `resumes_at`, if that is given. A last pass that outlasts the pause
/// goes on as an ordinary pass, so that the mirror stays usable.
pub(super) fn are_writers_paused(resumes_at: Option<Instant>) -> bool {
    resumes_at.is_none_or(|it| Instant::now() < it)
}

pub(super) fn stamp(stat: &std::fs::Metadata) -> u64 {
    let facts = (identity(stat), stat.ctime(), stat.ctime_nsec(), stat.len());
    BuildHasherDefault::<DefaultHasher>::new().hash_one(facts) | 1
}

/// Whether a file last changed before the result of [`settle`].
pub(super) fn is_settled(stat: &std::fs::Metadata, settled: Option<SystemTime>) -> bool {
    let settled = settled.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let settled = settled.map(|it| (it.as_secs().cast_signed(), i64::from(it.subsec_nanos())));
    Some((stat.ctime(), stat.ctime_nsec())) < settled
}

/// Returns a time such that a file that last changed before it cannot change again without a new change time. Writes to
/// a mapped page set no time while the page is dirty, so this writes all pages back.
pub fn settle(root: &File) -> io::Result<Option<SystemTime>> {
    if !rooted::has_reliable_times(root)? {
        return Ok(None);
    }
    let before = SystemTime::now().checked_sub(GRANULARITY);
    // A failed sync only means that no change time is trusted. A full disk can fail it, and is a common reason for a move.
    Ok(before.filter(|_| rustix::fs::syncfs(root).is_ok()))
}

/// The bytes that a tree occupies.
pub fn measure(root: &File) -> io::Result<u64> {
    Sender::default().measure(root)
}

/// The bytes that one name of a regular file stands for.
pub(super) fn occupied(stat: &std::fs::Metadata) -> u64 {
    stat.blocks() * 512 / stat.nlink().max(1)
}

/// A hash that changes with any change that a program makes to a tree. It is stored on disk, so it leaves out the device
/// number, which a reboot may change.
pub fn fingerprint(root: &File) -> io::Result<Hash> {
    fingerprint_and_last_change(root).map(|(sum, _)| sum)
}

/// Returns the [`fingerprint`], and the latest change time in the tree, as seconds and nanoseconds.
pub fn fingerprint_and_last_change(root: &File) -> io::Result<(Hash, (i64, i64))> {
    let (mut sum, mut last) = (Hash::default(), (i64::MIN, 0));
    walk(root, &|| false, |found| {
        if let Some(Found { path, stat, .. }) = found {
            let facts = [
                stat.ino(),
                stat.len(),
                stat.ctime().cast_unsigned(),
                stat.ctime_nsec().cast_unsigned(),
            ];
            sum = hash(&[&sum, &path, facts.map(u64::to_be_bytes).as_flattened()]);
            last = last.max((stat.ctime(), stat.ctime_nsec()));
        }
        Ok(())
    })?;
    Ok((sum, last))
}

/// Calls `visit` for the root and for all below it, and with `None` at the end of each directory. Entries that vanish are
/// skipped. But while `is_still` returns true, an entry that vanishes, or changes during its visit, is an error.
pub(super) fn walk(
    root: &File,
    is_still: &dyn Fn() -> bool,
    mut visit: impl FnMut(Option<Found<'_>>) -> io::Result<()>,
) -> io::Result<()> {
    walk_some(root, is_still, |found| visit(found).map(|()| true))
}

/// As [`walk`], but it enters a directory only if `visit` returns true for it.
fn walk_some(
    root: &File,
    is_still: &dyn Fn() -> bool,
    mut visit: impl FnMut(Option<Found<'_>>) -> io::Result<bool>,
) -> io::Result<()> {
    let mut stack = Stack::<Hash>::new();
    let (mut name, mut path) = (Vec::new(), Hash::default());
    let mut opened = root.try_clone().map(Some);
    loop {
        let visited = opened.and_then(|file| {
            let Some(file) = file else {
                return if is_still() { Err(changed()) } else { Ok(()) };
            };
            let stat = file.metadata()?;
            let enters = visit(Some(Found {
                name: &name,
                path,
                file: &file,
                stat: &stat,
            }))?;
            if is_still() && stamp(&file.metadata()?) != stamp(&stat) {
                return Err(changed());
            }
            match stat.is_dir() && enters {
                true => stack.push(&name, file, path),
                false => Ok(()),
            }
        });
        visited.map_err(|error| stack.explain(&name, error))?;
        opened = loop {
            let Some(level) = stack.top() else {
                return Ok(());
            };
            if let Some(next) = level.left.pop() {
                (path, name) = (hash(&[&level.state, &next]), next);
                let directory = level.directory.as_ref();
                break directory.map_or(Ok(None), |it| stack::open(it, &name));
            }
            visit(None)?;
            stack.pop()?;
        };
    }
}

impl Sender {
    /// The bytes that a tree occupies, without the files of the omission.
    pub fn measure(&self, root: &File) -> io::Result<u64> {
        let mut bytes = 0;
        walk(root, &|| false, |found| {
            let copied = found.filter(|it| it.stat.is_file() && !self.omission.covers(it.stat));
            bytes += copied.map_or(0, |it| occupied(it.stat));
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Whether a further pass would noticeably shorten the last one, after a pass that has `copied` so many bytes. Its
    /// [`settle`] would write the whole copy to the disk.
    pub fn has_much_left(&self, root: &File, copied: u64) -> io::Result<bool> {
        if copied < FEW_BYTES {
            return Ok(false);
        }
        let (trusted, mut bytes) = (
            BTreeSet::from_iter(self.files.values().map(|it| it.stamp)),
            0,
        );
        walk(root, &|| false, |found| {
            let files = found.filter(|it| it.stat.is_file() && !self.omission.covers(it.stat));
            let unread = files.filter(|it| !trusted.contains(&stamp(it.stat)));
            bytes += unread.map_or(0, |it| occupied(it.stat) + BYTES_PER_FILE);
            Ok(())
        })?;
        Ok(bytes >= FEW_BYTES)
    }

    /// Writes one pass. `settled` is the result of [`settle`], and the last pass fails if it notices a change.
    pub fn pass(
        &mut self,
        root: &File,
        settled: Option<SystemTime>,
        is_last: bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        self.pass += 1;
        self.omission.begin_pass();
        self.partial.iter_mut().try_for_each(Partial::begin_pass)?;
        let (resumes_at, mut in_flight) = (self.resumes_at, InFlight::new(root));
        let has_old_files = is_last && rooted::has_reliable_times(root)?;
        let long_ago = SystemTime::now()
            .checked_sub(LONG_AGO)
            .filter(|_| has_old_files);
        walk_some(
            root,
            &|| is_last && are_writers_paused(resumes_at),
            |found| {
                let Some(found) = found else {
                    self.directories.leave();
                    return Frame::Leave.write(out).map(|()| true);
                };
                if found.stat.is_dir() {
                    return self.directory(&found, out);
                }
                if self.omission.covers(found.stat) {
                    let directory = self.directories.note_file(&found);
                    self.omission.note(directory, &found);
                    return Frame::Working.write(out).map(|()| true);
                }
                let is_settled_at = |time| is_settled(found.stat, time);
                let is_trusted = |file: &File| {
                    is_settled_at(settled.max(long_ago))
                        && in_flight.wait(file, found.stat).is_ok()
                        && is_settled_at(settled)
                };
                self.entry(&found, is_trusted, out).map(|()| true)
            },
        )?;
        let skipped = self.directories.end_pass();
        (self.files).retain(|_, sent| sent.pass == self.pass || skipped.contains(&sent.directory));
        if is_last {
            self.partial.iter().try_for_each(Partial::check_still)?;
        }
        out.flush()
    }

    /// Whether the latest pass has found or skipped the file with this key.
    pub fn has(&self, key: &Hash) -> bool {
        self.files.contains_key(key)
    }

    /// Writes the frame of a directory, and returns whether the pass enters that directory.
    fn directory(&mut self, found: &Found<'_>, out: &mut impl Write) -> io::Result<bool> {
        let partial = self.partial.as_ref().map(|it| &it.touched);
        // Each pass must find all files that it leaves out.
        let may_skip = self.may_skip && self.omission.is_empty();
        let touched = partial.or(self.writes.touched()).filter(|_| may_skip);
        let (name, enters) = (found.name.to_vec(), self.directories.enter(found, touched));
        let frame = match enters {
            true => Frame::Enter {
                name,
                metadata: Metadata::of(found.file, found.stat)?,
            },
            false => Frame::Skip(name),
        };
        frame.write(out)?;
        let is_stored = |it: &Partial| it.has_directory(found.stat.ino());
        if enters && self.partial.as_ref().is_some_and(is_stored) {
            self.directories.leave_out();
            return Frame::Leave.write(out).map(|()| false);
        }
        Ok(enters)
    }

    /// For a partial copy: its directories by their inodes in `copy`.
    pub fn directories_in(&self, copy: &File) -> io::Result<BTreeMap<u64, CopiedDirectory>> {
        let mut all = BTreeMap::new();
        walk(copy, &|| false, |found| {
            if let Some(Found { path, stat, .. }) = found.filter(|it| it.stat.is_dir()) {
                let copied = self.directories.copied(&path)?;
                let copied =
                    copied.filter(|it| it.is_left_out || all.len() < MAX_REUSED_DIRECTORIES);
                all.extend(copied.map(|it| (stat.ino(), it)));
            }
            Ok(())
        })?;
        Ok(all)
    }

    /// For a partial copy: the key and the inode of each regular file.
    pub fn inodes(&self) -> impl Iterator<Item = (&Hash, u64)> {
        (self.files.iter()).filter_map(|(key, sent)| Some((key, sent.file?.inode)))
    }

    /// Writes the frames of an entry that is not a directory. `is_trusted` is called before a file is read, and tells whether
    /// any later change sets a new change time.
    fn entry(
        &mut self,
        found: &Found<'_>,
        is_trusted: impl FnOnce(&File) -> bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let (name, stat) = (found.name.to_vec(), found.stat);
        let mut metadata = Metadata::plain(stat);
        let is_inode = stat.nlink() > 1 || metadata.size >= LARGE;
        let which = match is_inode {
            true => hash(&[&stat.dev().to_be_bytes(), &stat.ino().to_be_bytes()]),
            false => found.path,
        };
        // The key includes the properties that the receiver cannot change in an existing file, so a change of them makes a new
        // file.
        let key_of = |metadata: &Metadata| {
            let kind = metadata.kind().as_raw_mode().to_be_bytes();
            let (nocow, device) = ([u8::from(metadata.is_nocow())], stat.rdev().to_be_bytes());
            hash(&[&which, &kind, &nocow, &device, &metadata.link])
        };
        let (mut key, mut plain_stamp) = (key_of(&metadata), stamp(stat));
        // Attributes are read only if the file may have some, because reading them would take most of a pass over unchanged
        // files.
        if (self.files.get(&key)).is_none_or(|it| it.plain_stamp != plain_stamp) {
            let is_old = is_settled(stat, SystemTime::now().checked_sub(GRANULARITY));
            metadata = Metadata::of(found.file, stat)?;
            key = key_of(&metadata);
            plain_stamp *= u64::from(is_old && stat.is_file() && metadata.attributes.is_empty());
        }
        let sent = self.files.entry(key).or_default();
        sent.directory = self.directories.note_file(found);
        if sent.pass == self.pass {
            return Frame::Link { name, key }.write(out);
        }
        (sent.pass, sent.plain_stamp) = (self.pass, plain_stamp);
        let frame = Frame::File {
            name,
            key,
            is_inode,
            metadata,
        };
        frame.write(out)?;
        if !stat.is_file() {
            return Ok(());
        }
        let now = Seen {
            inode: stat.ino(),
            size: stat.len(),
            stamp: stamp(stat),
        };
        let before = sent.file.replace(now);
        let same = before.filter(|it| it.inode == now.inode);
        let written = match &self.partial {
            Some(partial) => Some(partial.to_read(now.inode, same.is_some())),
            None => same.and_then(|it| self.writes.of(stat, it.stamp == now.stamp)),
        };
        if let Some(written) = written {
            let due = self.writes.due(stat);
            // The receiver resizes its copy now, even if the server has not reported that change yet. So the blocks at the
            // file's end are read too.
            let resized = before.filter(|it| it.size != now.size);
            let resized = resized.map(|it| it.size.min(now.size) / BLOCK..WHOLE.end);
            let all = written.ranges().iter().chain(due.ranges()).map(parts);
            let wanted = BlockSet::from_iter(all.chain(resized));
            if !wanted.ranges().is_empty() {
                let file = stack::reopen(found.file, OFlags::RDONLY)?;
                let new = send_blocks(&file, now.size, wanted.ranges(), &sent.blocks, out)?;
                let old = std::mem::replace(&mut sent.blocks, new);
                let mut differing = differing([&old, &sent.blocks], &due, now.size);
                differing.retain(|block| !written.contains(*block));
                self.writes.judge(&file, &differing)?;
            }
        } else if sent.stamp != stamp(stat) {
            let file = stack::reopen(found.file, OFlags::RDONLY)?;
            let is_trusted = is_trusted(&file);
            sent.blocks = send_blocks(&file, stat.len(), &[WHOLE], &sent.blocks, out)?;
            sent.stamp = if is_trusted { stamp(stat) } else { 0 };
        }
        Frame::End(digest(&sent.blocks)).write(out)
    }
}

/// Converts a range of the server's blocks to the smaller blocks of a pass.
fn parts(blocks: &Range<u64>) -> Range<u64> {
    blocks.start.saturating_mul(PARTS)..blocks.end.saturating_mul(PARTS)
}

/// Returns the blocks in `among` in which two readings of a file differ. Both `among` and the result count in the server's
/// blocks.
fn differing(readings: [&Blocks; 2], among: &BlockSet, size: u64) -> Vec<u64> {
    let differs = |number: &u64| {
        let [old, new] = readings.map(|all| {
            let position = all.binary_search_by_key(number, |it| it.number);
            position.ok().map(|it| all[it].hash)
        });
        // A file system may report a hole as data, and later as a hole again.
        let zeros = || fast_hash(&vec![0; (size - number * BLOCK).min(BLOCK) as usize]);
        old != new && old.unwrap_or_else(zeros) != new.unwrap_or_else(zeros)
    };
    let numbers = among.ranges().iter().flat_map(parts);
    let within = numbers.take_while(|number| number * BLOCK < size);
    within.filter(differs).map(|it| it / PARTS).collect()
}

/// The offset of the next data or hole, unless the file ends before it.
pub(super) fn seek(file: &File, to: SeekFrom) -> io::Result<Option<u64>> {
    match rustix::fs::seek(file, to) {
        Err(Errno::NXIO) => Ok(None),
        offset => Ok(Some(offset?)),
    }
}

/// Reads `length` bytes. What a truncation has just removed is read as zeros.
pub(crate) fn read(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let (mut data, mut filled) = (vec![0; length as usize], 0);
    while filled < data.len() {
        match file.read_at(&mut data[filled..], offset + filled as u64)? {
            0 => break,
            count => filled += count,
        }
    }
    Ok(data)
}

/// Sends those of the `wanted` blocks of the first `size` bytes that differ from `old`. The others keep their old hashes.
fn send_blocks(
    file: &File,
    size: u64,
    wanted: &[Range<u64>],
    old: &[Hashed],
    out: &mut impl Write,
) -> io::Result<Blocks> {
    let (mut blocks, mut old) = (Vec::new(), old.iter().peekable());
    let (count, mut hashed) = (size.div_ceil(BLOCK), 0_usize);
    for range in wanted.iter().filter(|it| it.start < count) {
        blocks.extend(std::iter::from_fn(|| {
            old.next_if(|it| it.number < range.start)
        }));
        let limit = size.min(range.end.saturating_mul(BLOCK));
        // `offset` is that of the next block, and `extent` is the range of data that was found last.
        let (mut offset, mut extent) = (range.start * BLOCK, 0..0);
        while offset < limit {
            if offset >= extent.end {
                let Some(start) = seek(file, SeekFrom::Data(offset))?.filter(|it| *it < limit)
                else {
                    break;
                };
                extent = start..seek(file, SeekFrom::Hole(start))?.unwrap_or(size);
                offset = start - start % BLOCK;
            }
            let (number, end) = (offset / BLOCK, size.min(offset + BLOCK));
            let data = read(file, offset, end - offset)?;
            let block = Hashed {
                number,
                hash: fast_hash(&data),
            };
            while let Some(gone) = old.next_if(|it| it.number < number) {
                Frame::Hole(gone.number).write(out)?;
            }
            if old.next_if(|it| it.number == number) != Some(&block) {
                let frame = Frame::Block {
                    number,
                    is_sparse: offset < extent.start || extent.end < end,
                    data,
                };
                frame.write(out)?;
            }
            blocks.push(block);
            hashed += 1;
            if hashed.is_multiple_of(BLOCKS_PER_SIGN) {
                Frame::Working.write(out)?;
                out.flush()?;
            }
            offset = end;
        }
        while let Some(gone) = old.next_if(|it| it.number < range.end) {
            Frame::Hole(gone.number).write(out)?;
        }
    }
    blocks.extend(std::iter::from_fn(|| old.next_if(|it| it.number < count)));
    old.try_for_each(|gone| Frame::Hole(gone.number).write(out))?;
    Ok(blocks.into())
}
