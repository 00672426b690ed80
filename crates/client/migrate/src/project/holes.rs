//! Puts holes back into an archive. Docker's has zeros in their place, and an import writes all that it gets.

use crate::decide::archive::{BLOCK_BYTES, Member, SPARSE_NAME, SPARSE_SIZE, number, relative};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::Range;
use tar::{EntryType, Header};

/// The zeros from which a file gets holes. Finding them takes a second reading of it, while the project is stopped.
const MIN_HOLE_BYTES: u64 = 1 << 20;

/// The holes of files, by their paths.
pub(super) type Holes = BTreeMap<Vec<u8>, Vec<Range<u64>>>;

pub(super) fn is_sparse(member: &Member) -> bool {
    let lengths = member.holes.iter().map(|it| it.end - it.start);
    lengths.sum::<u64>() >= MIN_HOLE_BYTES
}

fn padding(size: u64) -> u64 {
    size.next_multiple_of(BLOCK_BYTES as u64) - size
}

fn pass(from: &mut impl Read, bytes: u64, to: &mut impl Write) -> io::Result<()> {
    match io::copy(&mut from.take(bytes), to)? == bytes {
        true => Ok(()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn pad(size: u64, to: &mut impl Write) -> io::Result<()> {
    pass(&mut io::repeat(0), padding(size), to)
}

/// The keys and values of a PAX header. The library splits at line feeds, which the value of an attribute may have.
fn records(mut text: &[u8]) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let (mut all, invalid) = (Vec::new(), || io::Error::other("a PAX header is invalid"));
    while let Some(space) = text.iter().position(|it| *it == b' ') {
        let length = usize::try_from(number(&text[..space])?).map_err(|_| invalid())?;
        let pair = text.get(space + 1..length.saturating_sub(1));
        let pair = pair.ok_or_else(invalid)?;
        let sign = pair.iter().position(|it| *it == b'=').ok_or_else(invalid)?;
        all.push((pair[..sign].to_vec(), pair[sign + 1..].to_vec()));
        text = &text[length..];
    }
    Ok(all)
}

fn write_records(records: &[(Vec<u8>, Vec<u8>)], to: &mut impl Write) -> io::Result<()> {
    let mut text = Vec::new();
    for (key, value) in records {
        // The length counts its own digits.
        let (rest, digits) = (key.len() + value.len() + 3, |it: usize| {
            it.to_string().len()
        });
        let length = format!("{} ", rest + digits(rest + digits(rest)));
        text.extend([length.as_bytes(), key, b"=", value, b"\n"].concat());
    }
    if text.is_empty() {
        return Ok(());
    }
    let mut header = Header::new_ustar();
    header.set_path("PaxHeader")?;
    header.set_entry_type(EntryType::XHeader);
    header.set_size(text.len() as u64);
    header.set_cksum();
    to.write_all(&[&header.as_bytes()[..], &text].concat())?;
    pad(text.len() as u64, to)
}

/// Copies an archive, with the files of `holes` in GNU's sparse format 1.0. The copy is verified later, so wrong holes
/// cannot lose data.
pub(super) fn restore(mut from: impl Read, holes: &Holes, to: &mut impl Write) -> io::Result<()> {
    let (mut header, mut extension) = (Header::new_old(), Vec::new());
    loop {
        from.read_exact(header.as_mut_bytes())?;
        if header.as_bytes() == &[0; BLOCK_BYTES] {
            to.write_all(header.as_bytes())?;
            return io::copy(&mut from, to).map(drop);
        }
        if header.entry_type() == EntryType::XHeader {
            pass(&mut from, header.entry_size()?, &mut extension)?;
            pass(&mut from, padding(header.entry_size()?), &mut io::sink())?;
            continue;
        }
        let mut records = records(&std::mem::take(&mut extension))?;
        let value = |key: &[u8]| records.iter().find(|it| it.0 == key).map(|it| &it.1);
        let size = value(b"size").map_or(header.entry_size(), |it| number(it))?;
        let name = (value(b"path").cloned()).unwrap_or_else(|| header.path_bytes().into_owned());
        let (EntryType::Regular, Some(own)) = (header.entry_type(), holes.get(&relative(&name)))
        else {
            write_records(&records, to)?;
            to.write_all(header.as_bytes())?;
            pass(&mut from, size + padding(size), to)?;
            continue;
        };
        let (mut runs, mut at) = (Vec::new(), 0);
        for hole in own.iter().filter(|it| it.end <= size) {
            runs.extend((at < hole.start).then_some(at..hole.start));
            at = hole.end;
        }
        runs.push(at..size);
        let lines = (runs.iter()).map(|it| format!("{}\n{}\n", it.start, it.end - it.start));
        let map = format!("{}\n{}", runs.len(), String::from_iter(lines));
        let (map_bytes, data) = (map.len() as u64, runs.iter().map(|it| it.end - it.start));
        let stored = map_bytes + padding(map_bytes) + data.sum::<u64>();
        records.retain(|it| it.0 != b"size");
        let sparse = [
            ("GNU.sparse.major", b"1".to_vec()),
            ("GNU.sparse.minor", b"0".to_vec()),
            (SPARSE_NAME, name),
            (SPARSE_SIZE, size.to_string().into_bytes()),
        ];
        // They come first, for the library.
        records.splice(..0, sparse.map(|(key, value)| (key.into(), value)));
        write_records(&records, to)?;
        header.set_size(stored);
        header.set_cksum();
        to.write_all(&[&header.as_bytes()[..], map.as_bytes()].concat())?;
        pad(map_bytes, to)?;
        at = 0;
        for run in runs {
            pass(&mut from, run.start - at, &mut io::sink())?;
            pass(&mut from, run.end - run.start, to)?;
            at = run.end;
        }
        pass(&mut from, padding(size), &mut io::sink())?;
        pad(stored, to)?;
    }
}
