//! The end of a container's log as one plain file, which outlives the container.

use super::parts::Log;
use super::{LogLine, Watched};
use crate::engine::Engine;
use crate::record::State;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use model::logs::LogOptions;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use tokio::sync::watch;

impl Engine {
    /// Saves the last `limit` bytes of a stopped container's log as the new file `to`, in a private directory on the
    /// data root. Returns the file's size, or 0 without a file if the log is empty or clients may not read it. It blocks.
    ///
    /// # Errors
    /// When the log cannot be read or the file cannot be written. There is no file then.
    pub fn save_log(&self, id: &str, to: &Path, limit: u64) -> io::Result<u64> {
        let record = self.0.get(id).map(|container| container.record());
        match record.filter(|it| !it.config.log.settings().unreadable) {
            Some(record) => save(&record.log_path, record.config.log.max_files, to, limit),
            None => Ok(0),
        }
    }

    /// Adds lines to a file like that of [`Engine::save_log`], and returns its size. Beyond `limit` bytes, it keeps the last
    /// half of those. It blocks.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn extend_saved_log(path: &Path, lines: &[LogLine], limit: u64) -> io::Result<u64> {
        disk::create_private_dir(path.parent().unwrap_or(path))?;
        let mut options = std::fs::OpenOptions::new();
        let mut file = options.append(true).create(true).mode(0o600).open(path)?;
        file.write_all(String::from_iter(lines.iter().map(super::line::format)).as_bytes())?;
        match file.metadata()?.len() {
            size if size > limit => save(path, 1, path, limit.div_ceil(2)),
            size => Ok(size),
        }
    }

    /// Streams the lines of a file of [`Engine::save_log`]. The stream ends with the file, even when following.
    ///
    /// # Errors
    /// When the file cannot be read. A missing file counts as empty.
    pub fn saved_log(
        &self,
        path: &Path,
        options: &LogOptions,
    ) -> io::Result<BoxStream<'static, LogLine>> {
        let options = LogOptions {
            follow: false,
            ..options.clone()
        };
        let ended = Watched::run(watch::channel(State::default()).1);
        let batches = self.0.logs.read(Log::open(path, 1)?, options, ended)?;
        Ok(batches.flat_map(stream::iter).boxed())
    }
}

pub(super) fn save(path: &Path, max_files: u32, to: &Path, limit: u64) -> io::Result<u64> {
    let log = Log::open(path, max_files)?;
    let parts = log.back_to(None)?;
    let is_one_file = parts.len() == 1;
    let (mut ends, mut size, mut is_cut) = (Vec::new(), 0, false);
    for part in parts {
        let mut file = log.inflate(part)?.file;
        let length = file.metadata()?.len();
        let taken = length.min(limit - size);
        // Readers skip a line whose beginning is missing.
        file.seek(SeekFrom::Start(length - taken))?;
        ends.push(file.take(taken));
        size += taken;
        is_cut = size == limit;
        if is_cut {
            break;
        }
    }
    if size == 0 {
        return Ok(0);
    }
    disk::create_private_dir(to.parent().unwrap_or(to))?;
    // Unlike a rename, a link leaves the log to those who are reading or forwarding it.
    if is_one_file && !is_cut && std::fs::hard_link(path, to).is_ok() {
        return Ok(size);
    }
    // The log itself is not synced either, and all removals of tasks would wait for each other's sync.
    let copy = disk::replace(to, disk::PRIVATE).durability(disk::Durability::Process);
    copy.write_with(|file| {
        let mut oldest_first = ends.iter_mut().rev();
        oldest_first.try_for_each(|end| io::copy(end, file).map(drop))
    })?;
    Ok(size)
}
