//! Docker's json-file logs: writes a container's output to rotated files.

mod json;
mod splitter;
mod writer;

pub(crate) use splitter::Splitter;
pub(crate) use writer::LogWriter;

/// One of a process's output streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamName {
    /// Standard output, or a terminal's.
    Stdout = 1,
    /// Standard error.
    Stderr = 2,
}

impl StreamName {
    fn as_str(self) -> &'static str {
        match self {
            StreamName::Stdout => "stdout",
            StreamName::Stderr => "stderr",
        }
    }
}
