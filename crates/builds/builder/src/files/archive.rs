//! Converts between tars and trees.

use std::collections::HashMap;
use std::io::{self, BufReader, Read, Write};

use dockerfile::Patterns;
use images::tarball::{self, Chunk, Entry, EntryKind};
use tar::{EntryType, Header};

use super::layer::Layer;
use super::spool::{BUFFER, Incoming, Scratch, Spool, pass, serial};
use super::tree::{Listed, Node, Owner, Tree, is_portable, split};
use crate::cancel::Cancel;

/// The tar block size in bytes.
pub(crate) const BLOCK: usize = 512;

/// Whether a file is a non-empty tar with any compression. The file name is ignored.
pub(crate) fn is_archive(node: &Node) -> io::Result<bool> {
    Ok(node.is_file()
        && matches!(
            tarball::open(node.open()?).and_then(|mut tar| tar.next_entry()),
            Ok(Some(_))
        ))
}

/// How a tar is unpacked.
pub(crate) struct Unpack<'a> {
    /// The destination directory.
    pub(crate) into: &'a [u8],
    /// Overrides the owners in the tar.
    pub(crate) owner: Option<Owner>,
    pub(crate) exclude: &'a Patterns,
    pub(crate) scratch: &'a Scratch,
    pub(crate) cancel: &'a Cancel,
}

impl Unpack<'_> {
    pub(crate) fn run(&self, tar: impl Read, layer: &mut Layer<'_>) -> io::Result<()> {
        let mut tar = tarball::open(BufReader::with_capacity(BUFFER, tar))?;
        let mut spool = Spool::default();
        let into = layer.enter(self.into, self.owner)?;
        while let Some(entry) = tar.next_entry()? {
            self.cancel.check()?;
            let name = inside(&entry.name)?;
            // `./` does not change the existing directory.
            if name.is_empty() || self.exclude.matches(&String::from_utf8_lossy(&name)) {
                continue;
            }
            let node = match entry.kind {
                EntryKind::HardLink => linked(layer, &into, &entry)?,
                EntryKind::File => {
                    let stored = spool.add(self.receive(&entry, &mut tar)?)?;
                    Node {
                        inode: Some((0, serial())),
                        ..Node::of(entry).with_content(stored)
                    }
                }
                _ => Node::of(entry),
            };
            let path = rooted::join(&into, &name);
            layer.enter(split(&path).0, self.owner)?;
            layer.replace(&path, node.owned_by(self.owner))?;
        }
        spool.close()
    }

    /// Fills the holes of sparse files, because layers have none.
    fn receive(&self, entry: &Entry, mut data: impl Read) -> io::Result<Incoming> {
        let mut file = Incoming::new(self.scratch);
        let mut write = |from: &mut dyn Read, size| {
            pass(from, size, self.cancel, |bytes| file.write_all(bytes))
        };
        let whole = [Chunk {
            offset: 0,
            length: entry.size,
        }];
        let mut at = 0;
        for chunk in entry.sparse.as_deref().unwrap_or(&whole) {
            write(&mut io::repeat(0), chunk.offset.saturating_sub(at))?;
            write(&mut data, chunk.length)?;
            at = chunk.offset.saturating_add(chunk.length);
        }
        write(&mut io::repeat(0), entry.size.saturating_sub(at))?;
        Ok(file)
    }
}

fn inside(name: &[u8]) -> io::Result<Vec<u8>> {
    rooted::clean(name).ok_or_else(|| {
        io::Error::other(format!(
            "{:?} is outside of the archive",
            String::from_utf8_lossy(name)
        ))
    })
}

/// Returns the target of the hard link `entry`.
fn linked(layer: &Layer<'_>, into: &[u8], entry: &Entry) -> io::Result<Node> {
    let target = rooted::join(into, &inside(&entry.link)?);
    let (directory, name) = split(&target);
    match layer.get(&rooted::join(&layer.resolve(directory)?, name))? {
        Some(node) if !node.is_directory() => Ok(Node::clone(&node)),
        _ => Err(io::Error::other(format!(
            "{:?} is a hard link to {:?}, and there is no such file",
            entry.display_name(),
            String::from_utf8_lossy(&entry.link)
        ))),
    }
}

/// Writes a whole tree as a tar.
pub(crate) fn write(tree: &dyn Listed, to: &mut dyn Write, cancel: &Cancel) -> io::Result<()> {
    let mut tar = tar::Builder::new(to);
    let mut first_names = HashMap::new();
    tree.walk(b"", &mut |node| {
        cancel.check()?;
        let first = node.inode.map(|inode| {
            &first_names
                .entry(inode)
                .or_insert_with(|| node.path().to_vec())[..]
        });
        let first = first.filter(|first| *first != node.path());
        let size = write_header(&mut tar, &node.entry, first)?;
        if size > 0 {
            let to = tar.get_mut();
            pass(node.open()?, size, cancel, |bytes| to.write_all(bytes))?;
            to.write_all(&[0; BLOCK][..(size.next_multiple_of(BLOCK as u64) - size) as usize])?;
        }
        Ok(true)
    })?;
    tar.finish()
}

/// Returns the number of content bytes that must follow. `first` is an earlier name of the same file.
fn write_header(
    tar: &mut tar::Builder<&mut dyn Write>,
    entry: &Entry,
    first: Option<&[u8]>,
) -> io::Result<u64> {
    let kind = match first.map_or(entry.kind, |_| EntryKind::HardLink) {
        EntryKind::File => EntryType::Regular,
        EntryKind::HardLink => EntryType::Link,
        EntryKind::Symlink => EntryType::Symlink,
        EntryKind::CharDevice => EntryType::Char,
        EntryKind::BlockDevice => EntryType::Block,
        EntryKind::Directory => EntryType::Directory,
        EntryKind::Fifo => EntryType::Fifo,
    };
    let size = if kind.is_file() { entry.size } else { 0 };
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(entry.mode);
    header.set_uid(entry.uid);
    header.set_gid(entry.gid);
    header.set_mtime(u64::try_from(entry.mtime.0).unwrap_or(0));
    header.set_device_major(entry.device.0)?;
    header.set_device_minor(entry.device.1)?;
    let mut name = entry.name.clone();
    name.extend(kind.is_dir().then_some(b'/'));
    let mut records: Vec<_> = attributes(entry)
        .into_iter()
        .map(|(name, value)| {
            (
                format!("SCHILY.xattr.{}", String::from_utf8_lossy(name)),
                value,
            )
        })
        .collect();
    // Keep the nanoseconds of clients' files, or `make` considers a source older than an object of the same second.
    let time = (entry.kind == EntryKind::File && entry.mtime.0 >= 0 && entry.mtime.1 != 0)
        .then(|| format!("{}.{:09}", entry.mtime.0, entry.mtime.1));
    records.extend(time.iter().map(|it| ("mtime".to_owned(), it.as_bytes())));
    // Set these by hand, because the library normalizes link targets.
    let fields = header.as_old_mut();
    for (field, key, value) in [
        (&mut fields.name, "path", &name[..]),
        (
            &mut fields.linkname,
            "linkpath",
            first.unwrap_or(&entry.link),
        ),
    ] {
        let length = value.len().min(field.len());
        field[..length].copy_from_slice(&value[..length]);
        if length < value.len() {
            records.push((key.to_owned(), value));
        }
    }
    header.set_cksum();
    tar.append_pax_extensions(records.iter().map(|(key, value)| (key.as_str(), *value)))?;
    tar.get_mut().write_all(header.as_bytes())?;
    Ok(size)
}

/// The extended attributes that go into a layer, in order.
pub(super) fn attributes(entry: &Entry) -> Vec<(&[u8], &[u8])> {
    let all = entry
        .xattrs
        .iter()
        .map(|(name, value)| (&name[..], &value[..]));
    let mut portable: Vec<_> = all.filter(|(name, _)| is_portable(name)).collect();
    portable.sort_unstable();
    portable
}
