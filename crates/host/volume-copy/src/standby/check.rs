//! Compares a copy's files with its listing.
//!
//! Reading all files for each round would cost too much. So a file that is known to have the listed content is *stamped*: its
//! modification time is set to a hash of that content. Any write removes the stamp, and a file without the right stamp is read
//! before each use. A disk can also change bytes by itself, which only reading them shows.

use super::journal::read_sums;
use super::record::{Contents, FILES, Record, SUMS, file_name};
use crate::mirror::chunk::{self, CHUNK, HOLE, Hashes, PAGES};
use crate::mirror::listing::{self, Listed};
use crate::mirror::{Hash, Hashed, Step, digest, hash};
use rustix::fs::{Advice, SeekFrom};
use rustix::io::Errno;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// While this file exists, the copy is damaged. Its text says where.
const DAMAGED: &str = volume_fs::DAMAGED;
/// The most bytes that are read of the text in [`DAMAGED`], which is reported to the leader.
const MAX_TEXT: u64 = 500;
/// A stamp is a number of seconds since 1970 below this limit. Every file system can store such a time, and no real write sets
/// it.
const STAMPS: u32 = 1 << 29;

/// A regular file of a copy.
pub struct Stored<'a> {
    pub(crate) path: PathBuf,
    pub(crate) listed: &'a Listed,
}

/// The stamp of a file with this content.
pub(crate) fn stamp_of(listed: &Listed) -> u32 {
    let [a, b, c, d, ..] = hash(&[&listed.size.to_be_bytes(), &digest(&listed.chunks)]);
    u32::from_be_bytes([a, b, c, d]) % STAMPS
}

pub(crate) fn has_stamp(stat: &Metadata, stamp: u32) -> bool {
    (stat.mtime(), stat.mtime_nsec()) == (stamp.into(), 0)
}

pub(crate) fn set_stamp(file: &File, stamp: u32) -> io::Result<()> {
    file.set_modified(UNIX_EPOCH + Duration::from_secs(stamp.into()))
}

/// Whether an error shows that stored data is not what was written.
pub(crate) fn is_wrong(error: &io::Error) -> bool {
    use ErrorKind::{InvalidData, IsADirectory, NotFound, UnexpectedEof};
    matches!(
        error.kind(),
        NotFound | UnexpectedEof | InvalidData | IsADirectory
    )
}

/// Whether an error shows that stored data is not what was written, or that the disk cannot read it.
pub fn is_damage(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    is_wrong(error) || matches!(errno, Some(Errno::IO | Errno::UCLEAN | Errno::BADMSG))
}

/// What is known to be damaged in a copy.
pub fn damage(directory: &Path) -> Option<String> {
    let file = match File::open(directory.join(DAMAGED)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        file => file,
    };
    let mut text = Vec::new();
    // The marker shows damage even if its text cannot be read.
    let _ = file.and_then(|it| it.take(MAX_TEXT).read_to_end(&mut text));
    Some(match text.is_empty() {
        true => "some files differ from what was received".into(),
        false => String::from_utf8_lossy(&text).replace(char::is_control, " "),
    })
}

/// As [`damage`], for a copy of either format. A synchronous copy has a marker for each volume.
pub fn damage_of(directory: &Path, record: &Record) -> Option<String> {
    let mut names = record.volumes.keys();
    match record.is_streamed {
        true => names.find_map(|name| damage(&super::trees::tree(directory, name))),
        false => damage(directory),
    }
}

/// Durably marks a copy as damaged. `text` says where.
pub fn note_damage(directory: &Path, text: &str) -> io::Result<()> {
    let marker = directory.join(DAMAGED);
    if !marker.try_exists()? {
        tracing::warn!(copy = %directory.display(), "a standby copy is damaged: {text}");
    }
    // On a full disk, the marker stays empty.
    let _ = File::create(&marker)?.write_all(text.as_bytes());
    disk::sync_parent(&marker)
}

/// Describes damage to a number of files, of which the first has this key.
pub(crate) fn describe(contents: &Contents, key: &Hash, count: usize) -> io::Result<String> {
    let path = listing::path_of(&contents.listing, key)?;
    Ok(match count {
        1 => format!("the file {path} is missing or has changed"),
        _ => format!("{count} files are missing or have changed, such as {path}"),
    })
}

/// Reads the listing of the committed round. If the listing is damaged, it notes that and returns `None`.
pub fn read_listing(directory: &Path, round: u64) -> io::Result<Option<Contents>> {
    match Contents::read(directory, round) {
        Err(error) if is_damage(&error) => {
            note_damage(directory, "its list of files is missing or has changed").map(|()| None)
        }
        read => read.map(Some),
    }
}

impl<'a> Stored<'a> {
    /// The file at a position of [`Contents::files`].
    pub fn new(directory: &Path, contents: &'a Contents, position: usize) -> Stored<'a> {
        let name = file_name(&contents.names[position]);
        Stored {
            path: directory.join(FILES).join(name),
            listed: &contents.files[position],
        }
    }

    /// The first chunk from `number` on that is listed or has data.
    pub(crate) fn next_chunk(&self, file: &File, number: u64) -> io::Result<Option<u64>> {
        let data = match rustix::fs::seek(file, SeekFrom::Data(number * CHUNK)) {
            Err(Errno::NXIO) => None,
            offset => Some(offset? / CHUNK),
        };
        let chunks = &self.listed.chunks;
        let listed = chunks.get(chunks.partition_point(|it| it.number < number));
        Ok(data.into_iter().chain(listed.map(|it| it.number)).min())
    }

    /// Reads a chunk of a file of `size` bytes, and returns its digest, or `None` for a hole. If the chunk has the listed
    /// bytes, the result is the listed digest, even if its holes differ.
    pub(crate) fn read_chunk(
        &self,
        file: &File,
        size: u64,
        number: u64,
        from_disk: bool,
    ) -> io::Result<Option<Hash>> {
        let evict = || {
            if from_disk {
                // This is only advice.
                let _ = rustix::fs::fadvise(
                    file,
                    number * CHUNK,
                    NonZeroU64::new(CHUNK),
                    Advice::DontNeed,
                );
            }
        };
        let mut found = [HOLE; PAGES];
        evict();
        chunk::rehash(file, size, number, u64::MAX, &mut found)?;
        evict();
        let digest = |it: &Hashes| (*it != [HOLE; PAGES]).then(|| chunk::digest(it));
        let (actual, listed) = (digest(&found), self.listed.digest(number));
        if actual == listed || size != self.listed.size {
            return Ok(actual);
        }
        // A file system may store zeros as a hole, or report a small hole as data.
        let sums = File::open(self.path.with_extension(SUMS)).and_then(|it| read_sums(&it, number));
        let sums = sums
            .ok()
            .filter(|_| listed.is_some())
            .unwrap_or([HOLE; PAGES]);
        let is_equal = |page: usize| {
            let (_, length) = chunk::locate(number, page, size);
            let is_blank = |it: &Hashes| chunk::is_blank(&it[page], length);
            found[page] == sums[page] || is_blank(&found) && is_blank(&sums)
        };
        let is_listed = digest(&sums) == listed && (0..PAGES).all(is_equal);
        Ok(if is_listed { listed } else { actual })
    }

    /// Makes the next check read the file.
    pub(crate) fn remove_stamp(&self) -> io::Result<()> {
        match File::open(&self.path).and_then(|it| it.set_modified(SystemTime::now())) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Returns a description of the file's actual content, or `None` if it has the listed content.
    fn differs(&self, depth: Depth, step: Step<'_>) -> io::Result<Option<Listed>> {
        let (listed, stat) = (self.listed, self.path.symlink_metadata()?);
        let (size, stamp) = (stat.len(), stamp_of(listed));
        let modified = |it: &Metadata| (it.mtime(), it.mtime_nsec());
        if !stat.is_file() {
            return Err(ErrorKind::InvalidData.into());
        } else if size == listed.size && depth != Depth::All && has_stamp(&stat, stamp) {
            return Ok(None);
        }
        let file = File::open(&self.path)?;
        let is_known =
            size == listed.size && depth == Depth::Unknown && modified(&stat) == listed.modified;
        if !is_known {
            let (mut chunks, mut next) = (Vec::new(), 0);
            while let Some(number) = self.next_chunk(&file, next)? {
                step()?;
                let digest = self.read_chunk(&file, size, number, depth == Depth::All)?;
                chunks.extend(digest.map(|hash| Hashed { number, hash }));
                next = number + 1;
            }
            if modified(&file.metadata()?) != modified(&stat) {
                return Err(ErrorKind::InvalidData.into());
            } else if size != listed.size || chunks != listed.chunks {
                if has_stamp(&stat, stamp) {
                    self.remove_stamp()?;
                }
                return Ok(Some(Listed {
                    size,
                    chunks,
                    ..*listed
                }));
            }
        }
        if !has_stamp(&stat, stamp) {
            set_stamp(&file, stamp)?;
        }
        Ok(None)
    }
}

/// Which files a check reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Files that have no stamp and whose time differs from the listing. Reserving a copy checks each file and then restores
    /// its listed time, so that time also proves it intact.
    Unknown,
    /// Files that have no stamp.
    Unstamped,
    /// All files, and from the disk instead of the page cache.
    All,
}

/// Checks the files of a copy that is not reserved, and notes the result. Returns the damage, if there is any.
/// `contents` then describes the files as they are, without those that cannot be read.
pub(crate) fn files(
    directory: &Path,
    contents: &mut Contents,
    mut depth: Depth,
    step: Step<'_>,
) -> io::Result<Option<String>> {
    let was_damaged = damage(directory).is_some();
    if was_damaged && depth == Depth::Unknown {
        depth = Depth::Unstamped;
    }
    let mut damaged = Vec::new();
    for position in 0..contents.files.len() {
        step()?;
        let stored = Stored::new(directory, contents, position);
        let actual = match stored.differs(depth, step) {
            Ok(None) => continue,
            Err(error) if is_damage(&error) => {
                // If removing the stamp fails too, the file cannot be opened, which the next check finds.
                let _ = stored.remove_stamp();
                None
            }
            actual => actual?,
        };
        if damaged.is_empty() {
            // The damage is noted at once, because checking the other files may take long, or be interrupted.
            note_damage(directory, &describe(contents, &stored.listed.key, 1)?)?;
        }
        damaged.push((position, actual));
    }
    let Some((first, _)) = damaged.first() else {
        if was_damaged {
            super::remove(&directory.join(DAMAGED))?;
            tracing::info!(copy = %directory.display(), "a standby copy is repaired");
        }
        return Ok(None);
    };
    let text = describe(contents, &contents.files[*first].key, damaged.len())?;
    note_damage(directory, &text)?;
    for (position, actual) in damaged.into_iter().rev() {
        match actual {
            Some(actual) => contents.files[position] = actual,
            None => drop((
                contents.files.swap_remove(position),
                contents.names.swap_remove(position),
            )),
        }
    }
    Ok(Some(text))
}

/// Completes the committed round of a copy that is not reserved, and checks its listing and files.
pub fn copy(
    directory: &Path,
    record: &Record,
    depth: Depth,
    step: Step<'_>,
) -> io::Result<(Contents, Option<String>)> {
    super::journal::finish(directory, record.round, step)?;
    let Some(mut contents) = read_listing(directory, record.round)? else {
        return Ok((Contents::default(), damage(directory)));
    };
    let damage = files(directory, &mut contents, depth, step)?;
    Ok((contents, damage))
}
