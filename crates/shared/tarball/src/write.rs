//! The headers of a PAX tar, with verbatim names, binary values, and sparse files in GNU's format 1.0.

use super::{BLOCK, Chunk};
use tar::{EntryType, Header};

/// The most runs in a map, which the reader still accepts. Later holes have to be stored as zeros.
pub const MAX_RUNS: usize = 1 << 19;
/// A second in nanoseconds.
const SECOND: i128 = 1_000_000_000;

/// The key and the value of a PAX record.
pub type Record = (Vec<u8>, Vec<u8>);

/// The header of an empty member that only root may read.
pub fn blank(kind: EntryType) -> Header {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(0);
    header
}

/// The zeros that follow `size` bytes, up to the next block.
pub fn padding(size: u64) -> u64 {
    size.next_multiple_of(BLOCK as u64) - size
}

fn padded(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
    bytes
}

/// All that precedes a member's data. The library would strip `./` and `/` from names, which are meaningful to clients.
pub fn headers(mut header: Header, name: &[u8], link: &[u8], mut records: Vec<Record>) -> Vec<u8> {
    let fields = header.as_old_mut();
    for (field, key, value) in [
        (&mut fields.name, "path", name),
        (&mut fields.linkname, "linkpath", link),
    ] {
        let length = value.len().min(field.len());
        field[..length].copy_from_slice(&value[..length]);
        if length < value.len() {
            records.push((key.into(), value.to_vec()));
        }
    }
    header.set_cksum();
    [&extension(&records), &header.as_bytes()[..]].concat()
}

/// The extended header with these records, or nothing if there are none.
pub fn extension(records: &[Record]) -> Vec<u8> {
    if records.is_empty() {
        return Vec::new();
    }
    let text: Vec<u8> = records.iter().flat_map(record).collect();
    let mut header = blank(EntryType::XHeader);
    header.set_size(text.len() as u64);
    [headers(header, b"PaxHeader", b"", Vec::new()), padded(text)].concat()
}

/// `<length> <key>=<value>\n`, where the length counts its own digits.
fn record((key, value): &Record) -> Vec<u8> {
    let rest = key.len() + value.len() + " =\n".len();
    let digits = |number: usize| number.to_string().len();
    let length = rest + digits(rest + digits(rest));
    [format!("{length} ").as_bytes(), key, b"=", value, b"\n"].concat()
}

/// The record for a modification time in nanoseconds, unless the header can hold that.
pub fn exact_time(nanos: i128) -> Option<Record> {
    (nanos < 0 || nanos % SECOND != 0).then(|| {
        let sign = if nanos < 0 { "-" } else { "" };
        let time = format!("{sign}{}.{:09}", nanos.abs() / SECOND, nanos.abs() % SECOND);
        (b"mtime".to_vec(), time.into_bytes())
    })
}

/// An attribute's name in the key of a record, which ends at the first `=`.
pub fn escape(name: &[u8]) -> Vec<u8> {
    let escaped = name.iter().flat_map(|byte| match byte {
        b'%' => b"%25".as_slice(),
        b'=' => b"%3D".as_slice(),
        _ => std::slice::from_ref(byte),
    });
    escaped.copied().collect()
}

/// The records that name the format of a sparse file, and its real name and size.
pub fn sparse_records(name: &[u8], size: u64) -> [Record; 4] {
    [
        ("major", b"1".to_vec()),
        ("minor", b"0".to_vec()),
        ("name", name.to_vec()),
        ("realsize", size.to_string().into_bytes()),
    ]
    .map(|(key, value)| (format!("GNU.sparse.{key}").into_bytes(), value))
}

/// The blocks that precede the runs of a sparse file. From the empty run at the end, GNU tar takes a final hole.
pub fn sparse_map(runs: &[Chunk], size: u64) -> Vec<u8> {
    let line = |run: &Chunk| format!("{}\n{}\n", run.offset, run.length);
    let lines: String = runs.iter().map(line).collect();
    padded(format!("{}\n{lines}{size}\n0\n", runs.len() + 1).into_bytes())
}
