//! The access log: two files that are filled in turn.
//!
//! The router cannot open or rename files, and a daemon may not be running. So it has both files open, and empties the
//! older one when the newer one is full. Their sizes tell a second router, and a reader, which one is being filled.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

const FILES: [&str; 2] = ["access-a.log", "access-b.log"];
/// A file with this many bytes is full. That is about 70,000 requests.
const FILE_BYTES: u64 = 16 << 20;
/// The size in bytes beyond which the kernel lets no router write. A file's last write may pass [`FILE_BYTES`].
pub(crate) const MAX_FILE_BYTES: u64 = 2 * FILE_BYTES;

/// Opens the files for a router.
pub(crate) fn open(dir: &Path) -> io::Result<[File; 2]> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(0o600);
    let [first, second] = FILES.map(|name| options.open(dir.join(name)));
    Ok([first?, second?])
}

/// Appends to the files.
pub(crate) struct Writer {
    /// The two files. The one that is being filled comes first.
    files: [File; 2],
    file_bytes: u64,
    /// Whether the last write ended inside a line.
    in_line: bool,
}

impl Writer {
    pub(crate) fn new(files: [File; 2]) -> Writer {
        Writer::with_size(files, FILE_BYTES)
    }

    fn with_size(mut files: [File; 2], file_bytes: u64) -> Writer {
        files.sort_by_cached_key(|file| std::cmp::Reverse(recency(file, file_bytes)));
        Writer {
            files,
            file_bytes,
            in_line: false,
        }
    }

    fn is_full(&self, file: &File) -> io::Result<bool> {
        Ok(rustix::fs::fstat(file)?.st_size.unsigned_abs() >= self.file_bytes)
    }
}

impl Write for Writer {
    fn write(&mut self, mut bytes: &[u8]) -> io::Result<usize> {
        if self.in_line {
            // Finish only this line, so that the next one can begin in the other file.
            let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
            bytes = lines.next().unwrap_or_default();
        } else if self.is_full(&self.files[0])? {
            // The other file is emptied only if it is full, because another router may have emptied it already.
            if self.is_full(&self.files[1])? {
                self.files[1].set_len(0)?;
            }
            self.files.reverse();
        }
        let written = self.files[0].write(bytes)?;
        if let Some(last) = bytes[..written].last() {
            self.in_line = *last != b'\n';
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Greater for the file with the newer lines. The size is compared first, because the times may be equal or go back.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Recency {
    /// Whether the file is not full yet, and so is being filled.
    has_room: bool,
    mtime: i64,
    mtime_nsec: i64,
}

/// Returns how recent a file's lines are, or `None` if it has none.
fn recency(file: &File, file_bytes: u64) -> Option<Recency> {
    use std::os::unix::fs::MetadataExt;
    let metadata = file.metadata().ok().filter(|it| it.len() > 0)?;
    Some(Recency {
        has_room: metadata.len() < file_bytes,
        mtime: metadata.mtime(),
        mtime_nsec: metadata.mtime_nsec(),
    })
}

/// The last `count` lines in `dir` that `wanted` selects, oldest first. This function blocks.
///
/// # Errors
/// Fails if a file exists but cannot be read.
pub fn last_lines(
    dir: &Path,
    count: usize,
    wanted: &dyn Fn(&str) -> bool,
) -> io::Result<Vec<String>> {
    read(dir, FILE_BYTES, count, wanted)
}

fn read(
    dir: &Path,
    file_bytes: u64,
    count: usize,
    wanted: &dyn Fn(&str) -> bool,
) -> io::Result<Vec<String>> {
    let mut files = Vec::new();
    for name in FILES {
        match File::open(dir.join(name)) {
            Ok(file) => files.push(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    files.sort_by_cached_key(|file| recency(file, file_bytes));
    let mut lines = Vec::new();
    while let Some(file) = files.pop().filter(|_| lines.len() < count) {
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        // What follows the last line end is still being written.
        let complete = bytes.rsplit(|byte| *byte == b'\n').skip(1);
        let texts = complete.filter_map(|line| str::from_utf8(line).ok());
        let selected = texts.filter(|line| !line.is_empty() && wanted(line));
        let selected = selected.take(count - lines.len());
        lines.extend(selected.map(notation::text::printable));
    }
    lines.reverse();
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    const SIZE: u64 = 52;

    #[test]
    fn two_routers_keep_the_newest_lines_in_order_and_the_files_small() {
        let dir = tempfile::tempdir().unwrap();
        let writer = || Writer::with_size(open(dir.path()).unwrap(), SIZE);
        let mut writers = [writer(), writer()];
        let line = |number: usize| format!("{number:04}");
        for number in 0..200 {
            if number % 37 == 0 {
                writers[0] = writer();
            }
            let writer = &mut writers[number % 2];
            // A buffer may end inside a line.
            writer.write_all(line(number).as_bytes()).unwrap();
            writer.write_all(b"\n").unwrap();
            // Two full files are told apart by their times, which are too coarse here.
            if number % 11 != 10 {
                let expected = Vec::from_iter((number.saturating_sub(11)..=number).map(line));
                assert_eq!(read(dir.path(), SIZE, 12, &|_| true).unwrap(), expected);
            }
        }
        for name in FILES {
            let file = dir.path().join(name).metadata().unwrap();
            assert!(file.len() <= SIZE + 5);
            assert_eq!(file.permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn a_reader_gets_complete_and_printable_lines_that_it_selects() {
        let dir = tempfile::tempdir().unwrap();
        let all = || last_lines(dir.path(), 9, &|line| line.starts_with('a')).unwrap();
        assert!(all().is_empty());
        let mut writer = Writer::new(open(dir.path()).unwrap());
        writer.write_all(b"a1\nb2\na\x1b3\na4").unwrap();
        assert_eq!(all(), ["a1", "a?3"]);
    }
}
