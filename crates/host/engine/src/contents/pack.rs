//! Generates a tar lazily as it is read. A slow reader holds no thread, and file contents go straight into its buffer.

use super::holes;
use super::walk::{Node, is_kernel_fs};
use images::tarball::Chunk;
use images::tarball::write::{self, Record, blank, padding};
use rustix::fs::FileType;
use rustix::io::Errno;
use sandbox::Owners;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use tar::{EntryType, Header};

/// Tars are made of blocks of this many bytes.
const BLOCK: u64 = 512;
/// A second in nanoseconds.
const SECOND: i128 = 1_000_000_000;
/// The kernel's limit in bytes on an extended attribute's value, and on the list of attribute names.
const MAX_ATTRIBUTE: usize = 64 << 10;

/// A tar member, with its name in the archive.
pub(super) enum Member {
    File(Vec<u8>, Node),
    /// A whiteout: an empty file that does not exist on disk.
    Mark(Vec<u8>),
}

/// A tar of some members.
pub(super) struct Tar {
    /// `None` after the last member.
    members: Option<Box<dyn Iterator<Item = io::Result<Member>> + Send>>,
    owners: Owners,
    /// Name prefixes of the extended attributes to include.
    attributes: &'static [&'static [u8]],
    /// Whether holes, fractions of seconds and all attributes are kept, which some clients of `cp` and `export` cannot
    /// read.
    is_exact: bool,
    /// The first name of each file that has hard links.
    first_names: BTreeMap<(u64, u64), Vec<u8>>,
    /// Pending output, in this order: headers, file content, zeros.
    headers: VecDeque<u8>,
    content: Option<io::Take<File>>,
    /// The further runs of data of a sparse file.
    runs: VecDeque<Chunk>,
    zeros: u64,
    scratch: Vec<u8>,
}

impl Tar {
    pub(super) fn new(
        members: impl Iterator<Item = io::Result<Member>> + Send + 'static,
        owners: Owners,
        attributes: &'static [&'static [u8]],
    ) -> Tar {
        Tar {
            members: Some(Box::new(members)),
            owners,
            attributes,
            is_exact: false,
            first_names: BTreeMap::new(),
            headers: VecDeque::new(),
            content: None,
            runs: VecDeque::new(),
            zeros: 0,
            scratch: vec![0; MAX_ATTRIBUTE],
        }
    }

    /// Keeps holes, and times to the nanosecond.
    pub(super) fn exact(mut self) -> Tar {
        self.is_exact = true;
        self
    }

    fn begin(&mut self, mut name: Vec<u8>, node: &Node) -> io::Result<()> {
        let mut header = blank(match node.kind() {
            FileType::RegularFile if is_kernel_fs(&node.fd)? => return Ok(()),
            FileType::RegularFile => EntryType::Regular,
            FileType::Directory => EntryType::Directory,
            FileType::Symlink => EntryType::Symlink,
            FileType::Fifo => EntryType::Fifo,
            FileType::CharacterDevice => EntryType::Char,
            FileType::BlockDevice => EntryType::Block,
            // Tar has no socket type, and a socket is useless without its process.
            FileType::Socket | FileType::Unknown => return Ok(()),
        });
        let stat = &node.stat;
        let (uid, gid) = self.owners.inside(stat.st_uid, stat.st_gid);
        header.set_mode(stat.st_mode & 0o7777);
        header.set_uid(uid.into());
        header.set_gid(gid.into());
        header.set_mtime(u64::try_from(stat.st_mtime).unwrap_or(0));
        header.set_device_major(rustix::fs::major(stat.st_rdev))?;
        header.set_device_minor(rustix::fs::minor(stat.st_rdev))?;
        let (mut link, mut records, mut map) = (Vec::new(), Vec::new(), Vec::new());
        if node.kind().is_dir() {
            name.push(b'/');
            records = self.attributes_of(node)?;
        } else if let Some(first) = self.earlier_name(&name, node) {
            header.set_entry_type(EntryType::Link);
            link = first;
        } else if node.kind().is_file() {
            records = self.attributes_of(node)?;
            let file = File::open(node.handle())?;
            let runs = self.is_exact.then(|| holes::runs(&file, node));
            let (mut first, mut stored) = (node.size(), node.size());
            if let Some(runs) = runs.transpose()?.flatten() {
                records.extend(write::sparse_records(&name, node.size()));
                name = format!("GNUSparseFile.0/{}", stat.st_ino).into_bytes();
                map = write::sparse_map(&runs, node.size());
                (first, stored) = (0, runs.iter().map(|run| run.length).sum());
                self.runs = runs.into();
            }
            header.set_size(map.len() as u64 + stored);
            self.content = Some(file.take(first));
            self.zeros = padding(stored);
        } else {
            if node.kind().is_symlink() {
                link = rustix::fs::readlinkat(&node.fd, "", Vec::new())?.into_bytes();
            }
            if self.is_exact {
                records = self.attributes_of(node)?;
            }
        }
        if self.is_exact {
            let nanos = i128::from(stat.st_mtime) * SECOND + i128::from(stat.st_mtime_nsec);
            records.extend(write::exact_time(nanos));
        }
        self.push(header, &name, &link, records);
        self.headers.extend(map);
        Ok(())
    }

    fn earlier_name(&mut self, name: &[u8], node: &Node) -> Option<Vec<u8>> {
        if node.stat.st_nlink < 2 || (node.kind().is_symlink() && !self.is_exact) {
            return None;
        }
        let first = self.first_names.entry(node.identity());
        let first = first.or_insert_with(|| name.to_vec());
        (first != name).then(|| first.clone())
    }

    fn attributes_of(&mut self, node: &Node) -> io::Result<Vec<Record>> {
        let handle = node.handle();
        let names = match rustix::fs::listxattr(&handle, &mut self.scratch[..]) {
            Err(Errno::OPNOTSUPP) => Vec::new(),
            length => self.scratch[..length?].to_vec(),
        };
        let mut records = Vec::new();
        for name in names.split(|byte| *byte == 0) {
            let key = match self.is_exact {
                true => write::escape(name),
                false => name.to_vec(),
            };
            // A record's key ends at the first `=`.
            if key.contains(&b'=') || !self.attributes.iter().any(|kept| name.starts_with(kept)) {
                continue;
            }
            match rustix::fs::getxattr(&handle, name, &mut self.scratch[..]) {
                Err(Errno::NODATA) => {}
                length => records.push((
                    [b"SCHILY.xattr.", &key[..]].concat(),
                    self.scratch[..length?].to_vec(),
                )),
            }
        }
        Ok(records)
    }

    fn push(&mut self, header: Header, name: &[u8], link: &[u8], records: Vec<Record>) {
        let headers = write::headers(header, name, link, records);
        self.headers.extend(headers);
    }
}

impl Read for Tar {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !buffer.is_empty() {
            if !self.headers.is_empty() {
                return self.headers.read(buffer);
            }
            if let Some(content) = &mut self.content {
                match content.read(buffer)? {
                    // A file that has shrunk since its header was written is padded with zeros.
                    0 => self.zeros += content.limit(),
                    count => return Ok(count),
                }
                if let Some(run) = self.runs.pop_front() {
                    content.get_mut().seek(SeekFrom::Start(run.offset))?;
                    content.set_limit(run.length);
                    continue;
                }
                self.content = None;
            }
            if self.zeros > 0 {
                let count = io::repeat(0).take(self.zeros).read(buffer)?;
                self.zeros -= count as u64;
                return Ok(count);
            }
            let Some(members) = &mut self.members else {
                break;
            };
            match members.next().transpose()? {
                Some(Member::File(name, node)) => self.begin(name, &node)?,
                Some(Member::Mark(name)) => {
                    self.push(blank(EntryType::Regular), &name, b"", Vec::new())
                }
                None => (self.members, self.zeros) = (None, 2 * BLOCK),
            }
        }
        Ok(0)
    }
}
