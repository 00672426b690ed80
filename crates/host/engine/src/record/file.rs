//! The record file, which is the source of truth for a container.
//!
//! `containers/<id>/record` has one line per change, each with the entire container: the CRC-32C of the rest as eight
//! hexadecimal digits, a space, and JSON that starts with its format number. The last intact line is current.
//!
//! Lines are appended instead of replacing the file. One sync makes a change durable, a background change needs none,
//! and a crash can only damage the last line. Containers are written concurrently, each by its own thread, so that the
//! kernel syncs them together.
//!
//! `rootfs/<id>/record` is a copy of the first line, for when the file is lost.

use super::{ContainerRecord, State};
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

/// The format version of a line. Format 1 was database rows; see [`super::released`]. Fields may be added to a format.
/// A line of a newer format is not read, and its container is left untouched.
const FORMAT: u32 = 2;
/// Name of the file.
pub(crate) const NAME: &str = "record";
/// The file size at which superseded lines are dropped. A line has about 3 KiB, or 25 with health check output.
const MAX_BYTES: u64 = 256 << 10;
/// The prefix of the JSON in every format.
const BEGIN: &[u8] = b"{\"format\":";
/// The file is private because it contains environment variables.
const MODE: u32 = 0o600;

#[derive(Serialize, Deserialize)]
struct Row<R, S> {
    format: u32,
    record: R,
    state: S,
}

#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// Encodes a container as a line, including the newline.
pub(crate) fn line(record: &ContainerRecord, state: &State) -> Vec<u8> {
    let format = FORMAT;
    let row = Row {
        format,
        record,
        state,
    };
    let json = serde_json::to_vec(&row).expect("a record has only text keys");
    let mut line = format!("{:08x} ", crc32c::crc32c(&json)).into_bytes();
    line.extend_from_slice(&json);
    line.push(b'\n');
    line
}

/// Why a record file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreadable {
    /// A newer version wrote the file, and the container is left to that version.
    #[error("a later version of Starling wrote it (format {0}, this one reads {FORMAT})")]
    Later(u32),
    /// The file is missing or damaged. A copy may exist elsewhere.
    #[error("{0}")]
    Damaged(String),
}

/// The content of a record file.
#[derive(Debug)]
pub(crate) struct Content {
    pub(crate) record: ContainerRecord,
    pub(crate) state: State,
    /// Whether the last line is torn, in which case a later change may have been lost.
    pub(crate) cut: bool,
}

/// Reads a container's file.
pub(crate) fn read(path: &Path) -> Result<Content, Unreadable> {
    let text = std::fs::read(path).map_err(|error| {
        Unreadable::Damaged(match error.kind() {
            io::ErrorKind::NotFound => "it is missing".into(),
            _ => error.to_string(),
        })
    })?;
    parse(&text)
}

/// Parses the last intact line.
fn parse(text: &[u8]) -> Result<Content, Unreadable> {
    let mut cut = false;
    let lines = text.split(|byte| *byte == b'\n').rev();
    for line in lines.filter(|line| !line.is_empty()) {
        let Some(json) = checked(line) else {
            cut = true;
            continue;
        };
        let unreadable =
            |error: serde_json::Error| Unreadable::Damaged(format!("it cannot be parsed: {error}"));
        let Format { format } = serde_json::from_slice(json).map_err(unreadable)?;
        if format > FORMAT {
            return Err(Unreadable::Later(format));
        }
        let row: Row<ContainerRecord, State> = serde_json::from_slice(json).map_err(unreadable)?;
        let (record, state) = (row.record, row.state);
        return Ok(Content { record, state, cut });
    }
    Err(Unreadable::Damaged("it is empty or damaged".into()))
}

/// The JSON of a line if it is intact. It may be preceded by the start of a line that a crash tore.
fn checked(line: &[u8]) -> Option<&[u8]> {
    let whole = |begin| {
        let (before, json): (&[u8], &[u8]) = line.split_at(begin);
        let (_, sum) = before.strip_suffix(b" ")?.split_last_chunk::<8>()?;
        let sum = u32::from_str_radix(std::str::from_utf8(sum).ok()?, 16).ok()?;
        (sum == crc32c::crc32c(json)).then_some(json)
    };
    // A label may be named "format" too, but only the real JSON follows a valid checksum.
    let begins = line.windows(BEGIN.len()).enumerate().rev();
    let mut begins = begins.filter(|(_, part)| *part == BEGIN);
    begins.find_map(|(begin, _)| whole(begin))
}

/// A container's file. Lines are written one after the other.
#[derive(Debug)]
pub(crate) struct RecordFile {
    path: PathBuf,
    writing: Mutex<()>,
}

impl RecordFile {
    pub(crate) fn new(directory: &Path) -> RecordFile {
        RecordFile {
            path: directory.join(NAME),
            writing: Mutex::new(()),
        }
    }

    /// Locks the file for writing. Encode the line afterwards, so that the newest comes last.
    pub(crate) fn turn(&self) -> WriteGuard<'_> {
        WriteGuard {
            path: &self.path,
            _held: isolation::lock(&self.writing),
        }
    }
}

/// The right to write to a container's file.
pub(crate) struct WriteGuard<'a> {
    path: &'a Path,
    _held: MutexGuard<'a, ()>,
}

impl WriteGuard<'_> {
    /// Appends a line, recreating the file if it was lost. May block.
    pub(crate) fn add(&self, line: &[u8], durably: bool) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.append(true).create(true).mode(MODE);
        let mut file = options.open(self.path)?;
        let before = file.metadata()?.len();
        if before > MAX_BYTES {
            return replace(self.path, line);
        }
        if let Err(error) = file.write_all(line) {
            // A partial line is harmless, but uses space that the next one needs.
            file.set_len(before)?;
            return Err(error);
        }
        if durably {
            file.sync_data()?;
        }
        if before == 0 && durably {
            disk::sync_parent(self.path)?;
        }
        Ok(())
    }
}

/// Writes a new container's first line and its copy. The line is durable once the container's directory entry is.
pub(crate) fn create(directory: &Path, root: &Path, line: &[u8]) -> io::Result<()> {
    // The copy is not synced: it guards against later damage, and the file itself is synced below.
    write_new(&root.join(NAME), line)?;
    let path = directory.join(NAME);
    write_new(&path, line)?.sync_all()?;
    disk::sync_parent(&path)
}

/// Durably replaces the file with one that has only this line.
pub(crate) fn replace(path: &Path, line: &[u8]) -> io::Result<()> {
    disk::replace(path, MODE).write(line)
}

/// Writes a line as the only one of a file.
pub(crate) fn write_new(path: &Path, line: &[u8]) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(MODE);
    let mut file = options.open(path)?;
    file.write_all(line)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Phase;

    fn state(run: u64) -> State {
        State {
            run,
            ..State::default()
        }
    }

    fn runs(text: &[u8]) -> Result<(u64, bool), String> {
        let content = parse(text).map_err(|why| why.to_string())?;
        Ok((content.state.run, content.cut))
    }

    #[test]
    fn a_damaged_line_does_not_affect_the_others() {
        let record = ContainerRecord::default();
        let first = line(&record, &state(1));
        let both = [first.clone(), line(&record, &state(2))].concat();
        assert_eq!(runs(&both), Ok((2, false)));
        for end in first.len() + 1..both.len() - 1 {
            assert_eq!(runs(&both[..end]), Ok((1, true)), "cut at {end}");
        }
        for at in 0..both.len() {
            let mut damaged = both.clone();
            damaged[at] ^= 1;
            let (run, cut) = runs(&damaged).expect("one of the lines is whole");
            let last = at >= first.len();
            assert!(
                run == 2 || last && run == 1 && cut,
                "byte {at}: {run} {cut}"
            );
        }
        for nothing in [&b""[..], b"\n\n", &[0; 4096], &first[..first.len() / 2]] {
            assert!(runs(nothing).unwrap_err().contains("damaged"));
        }
    }

    #[test]
    fn names_in_a_record_may_be_anything() {
        let odd = ["format", "record", "state"].map(|name| (name.to_owned(), "2".to_owned()));
        let mut record = ContainerRecord::default();
        record.config.labels = odd.clone().into();
        record.config.sysctls = odd.clone().into();
        record.process.labels = odd.clone().into();
        record.config.name = "00000000 {\"format\":2}\n".into();
        let text = line(&record, &state(1));
        let content = parse(&text).unwrap();
        assert_eq!((content.record, content.cut), (record.clone(), false));
        // The same line after one that a crash tore in the middle of such a name.
        let text = [&text[..text.len() / 2], &line(&record, &state(2))].concat();
        assert_eq!(runs(&text), Ok((2, false)));
    }

    #[test]
    fn a_later_version_is_not_read_as_an_earlier_one() {
        let json = format!("{{\"format\":{},\"new\":1}}", FORMAT + 1);
        let later = format!("{:08x} {json}\n", crc32c::crc32c(json.as_bytes()));
        let text = [line(&ContainerRecord::default(), &state(1)), later.into()].concat();
        assert!(runs(&text).unwrap_err().contains("later version"));
    }

    #[test]
    fn lines_are_appended_after_a_torn_line_and_old_ones_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(NAME);
        let file = RecordFile::new(directory.path());
        let record = ContainerRecord::default();
        let add = |run| file.turn().add(&line(&record, &state(run)), true).unwrap();
        let read = || std::fs::read(&path).unwrap();
        add(1);
        std::fs::write(&path, &read()[..20]).unwrap();
        add(2);
        assert_eq!(runs(&read()), Ok((2, false)));
        let mut last = 2;
        let mut before = 0;
        while read().len() > before {
            before = read().len();
            last += 1;
            add(last);
        }
        assert!(before as u64 > MAX_BYTES, "{before}");
        assert_eq!(runs(&read()), Ok((last, false)));
        // Simulate a file that was emptied or deleted.
        std::fs::remove_file(&path).unwrap();
        add(9);
        assert_eq!(runs(&read()), Ok((9, false)));
        assert_eq!(parse(&read()).unwrap().state.phase, Phase::Created);
    }
}
