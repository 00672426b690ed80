//! Appends to and rotates a log file. A full disk loses log entries but never stops the container.

use std::ffi::OsString;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::json::{append_entry, rfc3339_nano};
use super::{Splitter, StreamName};
use crate::spec::LogFile;

/// Docker's mode for log files.
const MODE: u32 = 0o640;

/// A container's log.
#[derive(Debug)]
pub(crate) struct LogWriter {
    path: PathBuf,
    file: File,
    size: u64,
    max_size: u64,
    max_files: u32,
    /// The attributes, serialized as they appear in each entry.
    attrs: String,
    /// Bytes of entries that could not be written.
    lost: u64,
}

impl LogWriter {
    /// Opens the file for appending, and creates it if needed.
    pub(crate) fn open(log: &LogFile) -> io::Result<LogWriter> {
        let LogFile::JsonFile {
            path,
            max_size,
            max_files,
            attrs,
        } = log;
        let file = open(path)?;
        Ok(LogWriter {
            path: path.clone(),
            size: file.metadata()?.len(),
            file,
            max_size: *max_size,
            max_files: (*max_files).max(1),
            attrs: match attrs.is_empty() {
                true => String::new(),
                false => format!("\"attrs\":{},", serde_json::to_string(attrs)?),
            },
            lost: 0,
        })
    }

    /// Bytes that were lost because they could not be written.
    pub(crate) fn lost(&self) -> u64 {
        self.lost
    }

    /// Writes bytes read from a stream. `None` marks the end of the stream. `buffer` is scratch memory.
    pub(crate) fn write(
        &mut self,
        bytes: Option<&[u8]>,
        stream: (StreamName, &mut Splitter),
        now: u64,
        buffer: &mut Vec<u8>,
    ) {
        let (name, splitter) = stream;
        let time = rfc3339_nano(now);
        buffer.clear();
        let mut entry = |line: &[u8]| {
            // As in Docker, a file that has reached the size limit is rotated before the next entry.
            if self.size + buffer.len() as u64 >= self.max_size {
                self.append(buffer);
                buffer.clear();
                self.rotate();
            }
            append_entry(buffer, line, name, &self.attrs, &time);
        };
        match bytes {
            Some(bytes) => splitter.push(bytes, &mut entry),
            None => splitter.finish(&mut entry),
        }
        self.append(buffer);
    }

    fn append(&mut self, entries: &[u8]) {
        if entries.is_empty() {
            return;
        }
        match self.file.write_all(entries) {
            Ok(()) => self.size += entries.len() as u64,
            Err(error) => self.lose(entries.len(), &error),
        }
    }

    fn lose(&mut self, bytes: usize, error: &io::Error) {
        if self.lost == 0 {
            eprintln!("log entries are lost in {}: {error}", self.path.display());
        }
        self.lost += bytes as u64;
    }

    /// If rotation fails, the current file keeps growing.
    fn rotate(&mut self) {
        if self.size == 0 {
            return;
        }
        if let Err(error) = self.try_rotate() {
            eprintln!("cannot rotate {}: {error}", self.path.display());
        }
    }

    fn try_rotate(&mut self) -> io::Result<()> {
        if self.max_files == 1 {
            // Replace the file, so that readers of the old one can read it to the end.
            let fresh = numbered(&self.path, 1);
            let _ = std::fs::remove_file(&fresh);
            let file = open(&fresh)?;
            std::fs::rename(&fresh, &self.path)?;
            (self.file, self.size) = (file, 0);
            return Ok(());
        }
        // If the daemon is replacing a rotated file with a compressed one, the next entry retries.
        let directory = File::open(self.path.parent().unwrap_or(&self.path))?;
        if matches!(directory.try_lock(), Err(TryLockError::WouldBlock)) {
            return Ok(());
        }
        for ending in [".gz", ""] {
            let name = |number| {
                let mut name = numbered(&self.path, number).into_os_string();
                name.push(ending);
                name
            };
            unless_missing(std::fs::remove_file(name(self.max_files - 1)))?;
            for number in (2..self.max_files).rev() {
                unless_missing(std::fs::rename(name(number - 1), name(number)))?;
            }
        }
        unless_missing(std::fs::rename(&self.path, numbered(&self.path, 1)))?;
        self.file = open(&self.path)?;
        self.size = 0;
        Ok(())
    }
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .append(true)
        .create(true)
        .mode(MODE)
        .open(path)
}

fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(format!(".{number}"));
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_lines(log: &LogFile, lines: std::ops::Range<u32>) {
        let mut writer = LogWriter::open(log).unwrap();
        let (mut splitter, mut buffer) = (Splitter::default(), Vec::new());
        for line in lines {
            let text = format!("line {line}\n");
            let stream = (StreamName::Stdout, &mut splitter);
            writer.write(Some(text.as_bytes()), stream, 0, &mut buffer);
        }
        assert_eq!(writer.lost(), 0);
    }

    fn lines(path: &Path) -> Vec<String> {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.lines()
            .map(|line| {
                let entry: serde_json::Value = serde_json::from_str(line).unwrap();
                entry["log"].as_str().unwrap().to_owned()
            })
            .collect()
    }

    #[test]
    fn full_files_are_rotated_and_the_oldest_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("c-json.log");
        // One entry has 65 to 66 bytes: 4 fill a file.
        let log = LogFile::JsonFile {
            path: path.clone(),
            max_size: 250,
            max_files: 3,
            attrs: [].into(),
        };
        write_lines(&log, 0..6);
        // A later writer appends to the file.
        write_lines(&log, 6..14);
        assert_eq!(lines(&path), ["line 12\n", "line 13\n"]);
        assert_eq!(
            lines(&numbered(&path, 1)),
            ["line 8\n", "line 9\n", "line 10\n", "line 11\n"]
        );
        assert_eq!(lines(&numbered(&path, 2)).len(), 4);
        assert!(!numbered(&path, 3).exists());
        // Files that the daemon has compressed are rotated too.
        let compressed = |number| directory.path().join(format!("c-json.log.{number}.gz"));
        std::fs::rename(numbered(&path, 1), compressed(1)).unwrap();
        write_lines(&log, 14..18);
        assert!(compressed(2).exists() && !numbered(&path, 2).exists());
        write_lines(&log, 18..22);
        assert!(!compressed(2).exists() && numbered(&path, 2).exists());
    }

    #[test]
    fn one_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("c-json.log");
        let log = LogFile::JsonFile {
            path: path.clone(),
            max_size: 1,
            max_files: 1,
            attrs: [].into(),
        };
        write_lines(&log, 0..1);
        let mut reader = File::open(&path).unwrap();
        write_lines(&log, 1..3);
        assert_eq!(lines(&path), ["line 2\n"]);
        let mut old = String::new();
        io::Read::read_to_string(&mut reader, &mut old).unwrap();
        assert!(old.contains("line 0"), "{old}");
        assert!(!numbered(&path, 1).exists());
    }

    #[test]
    fn a_full_disk_loses_entries_and_nothing_else() {
        let mut writer = LogWriter::open(&LogFile::json_file("/dev/full")).unwrap();
        let (mut splitter, mut buffer) = (Splitter::default(), Vec::new());
        for expected in [1, 2] {
            let stream = (StreamName::Stdout, &mut splitter);
            writer.write(Some(b"x\n"), stream, 0, &mut buffer);
            assert_eq!(writer.lost(), expected * buffer.len() as u64);
        }
    }
}
