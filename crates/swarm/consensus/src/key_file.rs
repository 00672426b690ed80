//! The file with a member's keys, next to its log.
//!
//! It normally holds one key. With a [`WrappingKey`] its content is encrypted, and while a key is being replaced it also
//! holds the earlier ones.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::StartError;
use crate::seal::Seal;
use crate::wal::io_error;

pub(crate) const NAME: &str = "key";
/// The first word of the file is this prefix and the format.
const MAGIC: &str = "starling-raft-key-";
pub(crate) const KEY_LEN: usize = 32;
/// A key file is one line, of about a hundred bytes for each key. A larger file is not a key file.
const MAX_FILE_BYTES: u64 = 64 << 10;

pub(crate) type KeyBytes = [u8; KEY_LEN];

/// Encrypts the key file. The owner of the member keeps it away from the disk.
#[derive(Clone, PartialEq, Eq)]
pub struct WrappingKey(pub [u8; 32]);

impl std::fmt::Debug for WrappingKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WrappingKey(…)")
    }
}

impl WrappingKey {
    /// No member has the Raft ID 0, so a wrapped key never passes for an entry.
    fn seal(&self) -> Seal {
        Seal::new(&[self.0], 0)
    }
}

/// The content of a key file.
pub(crate) struct Content {
    /// The newest first; never empty.
    pub(crate) keys: Vec<KeyBytes>,
    pub(crate) is_wrapped: bool,
}

/// Reads the key file in `dir`, if it exists. Blocking.
pub(crate) fn read(
    dir: &Path,
    wrapping: Option<&WrappingKey>,
) -> Result<Option<Content>, StartError> {
    let path = dir.join(NAME);
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(io_error("open", &path))?,
    };
    let mut text = String::new();
    file.take(MAX_FILE_BYTES)
        .read_to_string(&mut text)
        .map_err(io_error("read", &path))?;
    let words = text.strip_prefix(MAGIC).unwrap_or_default();
    let (bytes, is_wrapped) = match words.split_whitespace().collect::<Vec<_>>()[..] {
        ["1", digits] | ["2", "plain", digits] => (from_hex(digits), false),
        ["2", "wrapped", digits] => {
            let unwrap = |(key, bytes): (&WrappingKey, Vec<u8>)| key.seal().open_entry(&bytes).ok();
            (wrapping.zip(from_hex(digits)).and_then(unwrap), true)
        }
        ["1" | "2", ..] | [] => (None, false),
        [format, ..] => {
            let what = format!("a key of format {format}");
            return Err(StartError::Newer { path, what });
        }
    };
    let bytes = bytes.filter(|bytes| !bytes.is_empty() && bytes.len() % KEY_LEN == 0);
    let bytes = bytes.ok_or(StartError::Key { path })?;
    let keys = bytes.chunks(KEY_LEN).filter_map(|key| key.try_into().ok());
    Ok(Some(Content {
        keys: keys.collect(),
        is_wrapped,
    }))
}

/// Replaces the key file in `dir` durably. Blocking.
pub(crate) fn write(
    dir: &Path,
    keys: &[KeyBytes],
    wrapping: Option<&WrappingKey>,
) -> Result<(), StartError> {
    let mut bytes = keys.concat();
    let format = match wrapping {
        Some(wrapping) => {
            wrapping.seal().entry(&mut bytes, 0);
            "2 wrapped"
        }
        None if keys.len() == 1 => "1",
        None => "2 plain",
    };
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let path = dir.join(NAME);
    disk::replace_key(&path, format!("{MAGIC}{format} {digits}\n"))
        .map_err(io_error("write", &path))
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    (0..digits.len()).step_by(2).map(byte).collect()
}
