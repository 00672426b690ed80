//! Puts holes back into an archive. Docker's has zeros in their place, and an import writes all that it gets.

use crate::decide::archive::{Member, relative};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::Range;
use tar::{EntryType, Header};
use tarball::write::{self, padding};
use tarball::{BLOCK, Chunk, Records};

/// The zeros from which a file gets holes. Finding them takes a second reading of it, while the project is stopped.
const MIN_HOLE_BYTES: u64 = 1 << 20;

/// The holes of files, by their paths.
pub(super) type Holes = BTreeMap<Vec<u8>, Vec<Range<u64>>>;

pub(super) fn is_sparse(member: &Member) -> bool {
    let lengths = member.holes.iter().map(|it| it.end - it.start);
    lengths.sum::<u64>() >= MIN_HOLE_BYTES
}

fn pass(from: &mut impl Read, bytes: u64, to: &mut impl Write) -> io::Result<()> {
    match io::copy(&mut from.take(bytes), to)? == bytes {
        true => Ok(()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Copies an archive, with the files of `holes` in GNU's sparse format 1.0. The copy is verified later, so wrong holes
/// cannot lose data.
pub(super) fn restore(mut from: impl Read, holes: &Holes, to: &mut impl Write) -> io::Result<()> {
    let (mut header, mut extension) = (Header::new_old(), Vec::new());
    loop {
        from.read_exact(header.as_mut_bytes())?;
        if header.as_bytes() == &[0; BLOCK] {
            to.write_all(header.as_bytes())?;
            return io::copy(&mut from, to).map(drop);
        }
        if header.entry_type() == EntryType::XHeader {
            pass(&mut from, header.entry_size()?, &mut extension)?;
            pass(&mut from, padding(header.entry_size()?), &mut io::sink())?;
            continue;
        }
        let mut records = Records::parse(&std::mem::take(&mut extension))?;
        let size = records.number("size")?.map_or(header.entry_size(), Ok)?;
        let name = records
            .get(b"path")
            .map_or_else(|| header.path_bytes().into_owned(), Vec::from);
        let (EntryType::Regular, Some(own)) = (header.entry_type(), holes.get(&relative(&name)))
        else {
            to.write_all(&write::extension(&records.0))?;
            to.write_all(header.as_bytes())?;
            pass(&mut from, size + padding(size), to)?;
            continue;
        };
        let (mut runs, mut at) = (Vec::new(), 0);
        let own = own.iter().filter(|hole| hole.end <= size).cloned();
        for hole in own.chain(Some(size..size)) {
            if at < hole.start {
                runs.push(Chunk {
                    offset: at,
                    length: hole.start - at,
                });
            }
            at = hole.end;
        }
        let map = write::sparse_map(&runs, size);
        let stored = map.len() as u64 + runs.iter().map(|run| run.length).sum::<u64>();
        records.0.retain(|(key, _)| key != b"size");
        records.0.splice(..0, write::sparse_records(&name, size));
        header.set_size(stored);
        header.set_cksum();
        to.write_all(&[&write::extension(&records.0), &header.as_bytes()[..], &map].concat())?;
        at = 0;
        for run in runs {
            pass(&mut from, run.offset - at, &mut io::sink())?;
            pass(&mut from, run.length, to)?;
            at = run.offset + run.length;
        }
        pass(&mut from, size - at + padding(size), &mut io::sink())?;
        pass(&mut io::repeat(0), padding(stored), to)?;
    }
}
