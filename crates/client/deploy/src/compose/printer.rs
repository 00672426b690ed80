//! Interleaves the logs of many containers, prefixing each line with its container's name.

use super::context::{ProjectContext, own_name};
use clap::Args;
use client::{Download, Error, FrameDecoder, Result, Stream};
use console::Console;
use std::cell::RefCell;

/// The terminal's colours except red, which would look like an error.
const COLOURS: [&str; 10] = [
    "36", "33", "32", "35", "34", "36;1", "33;1", "32;1", "35;1", "34;1",
];
/// A longer line is split, to bound memory use.
const MAX_LINE_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Default, Args)]
pub(super) struct LineFlags {
    /// Produce monochrome output
    #[arg(long)]
    no_color: bool,
    /// Do not prefix lines with the container name
    #[arg(long)]
    no_log_prefix: bool,
}

pub(super) struct Printer<'a> {
    console: RefCell<&'a mut Console>,
    project: &'a str,
    names: RefCell<Vec<String>>,
    colours: bool,
    prefixes: bool,
    timestamps: bool,
}

impl<'a> Printer<'a> {
    pub(super) fn new(
        ctx: &'a ProjectContext,
        console: &'a mut Console,
        flags: &LineFlags,
        timestamps: bool,
    ) -> Self {
        Printer {
            console: RefCell::new(console),
            project: &ctx.project.name,
            names: RefCell::default(),
            colours: ctx.colours && !flags.no_color,
            prefixes: !flags.no_log_prefix,
            timestamps,
        }
    }

    /// Registers a container and returns its name without the project prefix.
    pub(super) fn enlist(&self, name: &str) -> String {
        let name = own_name(name);
        let short = name
            .strip_prefix(self.project)
            .and_then(|rest| rest.strip_prefix(['-', '_']));
        let (short, mut names) = (short.unwrap_or(name).to_owned(), self.names.borrow_mut());
        if !names.contains(&short) {
            names.push(short.clone());
        }
        short
    }

    pub(super) fn line(&self, text: &str) -> Result<()> {
        self.console.borrow_mut().line(text)
    }

    fn prefix(&self, name: &str) -> String {
        let names = self.names.borrow();
        let width = names.iter().map(String::len).max().unwrap_or(0);
        let colour = COLOURS[names.iter().position(|it| it == name).unwrap_or(0) % COLOURS.len()];
        match (self.prefixes, self.colours) {
            (false, _) => String::new(),
            (true, false) => format!("{name:width$}  | "),
            (true, true) => format!("\x1b[{colour}m{name:width$}  | \x1b[0m"),
        }
    }

    /// Prints a log that has timestamps, and returns the time of its last line in nanoseconds.
    pub(super) async fn show(
        &self,
        name: &str,
        mut log: Download,
        tty: bool,
    ) -> Result<Option<i64>> {
        let mut lines = Assembly {
            timestamps: self.timestamps,
            ..Assembly::default()
        };
        let (mut frames, mut raw) = (FrameDecoder::default(), Vec::new());
        while let Some(bytes) = log.next().await? {
            lines.prefix = self.prefix(name);
            if tty {
                for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                    raw.extend_from_slice(piece);
                    if raw.ends_with(b"\n") || raw.len() > MAX_LINE_BYTES {
                        lines.push(false, &std::mem::take(&mut raw));
                    }
                }
            } else {
                for frame in frames.push(&bytes)? {
                    if frame.stream == Stream::System {
                        return Err(Error::Failed(format!(
                            "{name}: {}",
                            String::from_utf8_lossy(&frame.bytes).trim()
                        )));
                    }
                    lines.push(frame.stream == Stream::Err, &frame.bytes);
                }
            }
            self.console
                .borrow_mut()
                .write(&std::mem::take(&mut lines.whole))?;
        }
        lines.push(false, &raw);
        lines.end(false);
        lines.end(true);
        self.console.borrow_mut().write(&lines.whole)?;
        Ok(lines.last)
    }
}

/// Assembles lines from log entries. A long line spans several entries.
#[derive(Default)]
struct Assembly {
    prefix: String,
    timestamps: bool,
    /// The incomplete lines of stdout and stderr.
    begun: [Vec<u8>; 2],
    whole: Vec<u8>,
    last: Option<i64>,
}

impl Assembly {
    fn push(&mut self, is_error: bool, entry: &[u8]) {
        let mut parts = entry.splitn(2, |byte| *byte == b' ');
        let time = parts
            .next()
            .and_then(|it| notation::time::parse_nanos(std::str::from_utf8(it).ok()?));
        self.last = self.last.max(time);
        let begun = &mut self.begun[usize::from(is_error)];
        let as_it_is = time.is_none() || self.timestamps && begun.is_empty();
        begun.extend_from_slice(if as_it_is {
            entry
        } else {
            parts.next().unwrap_or_default()
        });
        if begun.ends_with(b"\n") || begun.len() > MAX_LINE_BYTES {
            self.end(is_error);
        }
    }

    fn end(&mut self, is_error: bool) {
        let begun = &mut self.begun[usize::from(is_error)];
        if !begun.is_empty() {
            self.whole.extend_from_slice(self.prefix.as_bytes());
            self.whole.append(begun);
            if !self.whole.ends_with(b"\n") {
                self.whole.push(b'\n');
            }
        }
    }
}
