//! One line of a json-file log.

use crate::clock;
use model::Timestamp;
use model::logs::{LogOptions, LogStream};
use serde::Deserialize;
use std::borrow::Cow;

/// One line of output, or a part of a long one, with its newline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// The stream that the line was written to.
    pub stream: LogStream,
    /// When the line was written.
    pub time: Timestamp,
    /// The bytes.
    pub data: Vec<u8>,
}

#[derive(Deserialize)]
struct Entry<'a> {
    #[serde(borrow, default)]
    log: Cow<'a, str>,
    #[serde(borrow, default)]
    stream: Cow<'a, str>,
    #[serde(borrow, default)]
    time: Cow<'a, str>,
}

/// Parses a line of the file. Returns `None` for a damaged line, such as one torn by a power loss.
pub(super) fn parse(line: &[u8]) -> Option<LogLine> {
    let entry: Entry<'_> = serde_json::from_slice(line).ok()?;
    let stream = match entry.stream.as_ref() {
        "stdout" => LogStream::Stdout,
        "stderr" => LogStream::Stderr,
        _ => return None,
    };
    Some(LogLine {
        stream,
        time: Timestamp(clock::parse_utc(&entry.time)?),
        data: entry.log.into_owned().into_bytes(),
    })
}

/// The line of the file, with its newline.
pub(super) fn format(line: &LogLine) -> String {
    let entry = serde_json::json!({
        "log": String::from_utf8_lossy(&line.data),
        "stream": match line.stream {
            LogStream::Stdout => "stdout",
            LogStream::Stderr => "stderr",
        },
        "time": notation::time::format_nanos(line.time.0),
    });
    format!("{entry}\n")
}

/// Whether the line matches the options.
pub(super) fn wanted(line: &LogLine, options: &LogOptions) -> bool {
    let stream = match line.stream {
        LogStream::Stdout => options.stdout,
        LogStream::Stderr => options.stderr,
    };
    let early = options.since.is_some_and(|since| line.time < since);
    stream && !early && !too_late(line, options)
}

/// Whether the line, and so every later one, is past the requested time range.
pub(super) fn too_late(line: &LogLine, options: &LogOptions) -> bool {
    options.until.is_some_and(|until| line.time >= until)
}
