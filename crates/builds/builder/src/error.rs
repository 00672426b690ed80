//! Why a build failed.

use std::fmt::Display;
use std::sync::Arc;

/// The result of a build operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A build error with a message for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The error's category.
    pub kind: ErrorKind,
    /// What was wrong, and what to do.
    pub message: String,
    /// The instruction that caused the error.
    pub location: Option<Location>,
    /// The absolute path of the source that a step did not find.
    pub missing_path: Option<String>,
    /// Whether that source was expected in the build context.
    pub is_in_context: bool,
}

/// The error categories that clients distinguish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request or the Dockerfile is invalid.
    Invalid,
    /// A file or an image does not exist.
    NotFound,
    /// Starling does not support the feature.
    Unsupported,
    /// The command of a `RUN` failed.
    Exited {
        /// The command's arguments, joined by spaces.
        command: String,
        /// Its exit code.
        code: i32,
    },
    /// Anything else: the disk, the network, the client.
    Failed,
}

/// A Dockerfile.
#[derive(Debug, PartialEq, Eq)]
pub struct Source {
    /// The client's name for the file.
    pub filename: String,
    /// The content that may be shown.
    pub data: Vec<u8>,
}

/// Lines of a Dockerfile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The file.
    pub source: Arc<Source>,
    /// The first line, counted from 1.
    pub first: u32,
    /// The last line.
    pub last: u32,
}

impl Error {
    /// An error without a location.
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self {
            kind,
            message: message.to_string(),
            location: None,
            missing_path: None,
            is_in_context: false,
        }
    }

    /// See [`ErrorKind::Invalid`].
    pub fn invalid(message: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    /// See [`ErrorKind::NotFound`].
    pub fn not_found(message: impl Display) -> Self {
        Self::new(ErrorKind::NotFound, message)
    }

    /// See [`ErrorKind::Unsupported`].
    pub fn unsupported(message: impl Display) -> Self {
        Self::new(ErrorKind::Unsupported, message)
    }

    /// See [`ErrorKind::Failed`].
    pub fn failed(message: impl Display) -> Self {
        Self::new(ErrorKind::Failed, message)
    }

    /// For `map_err`: a failure that reads `WHAT: CAUSE`.
    pub fn because<E: Display>(what: impl Display) -> impl FnOnce(E) -> Self {
        move |cause| Self::failed(format!("{what}: {cause}"))
    }

    /// Adds advice if the cause is a full disk.
    pub(crate) fn with_advice(mut self) -> Self {
        if notation::reason::released::is_full_disk(&self.message) {
            self.message += "; `starling builder prune` frees what earlier builds have left";
        }
        self
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::failed(error)
    }
}

impl From<isolation::Unfinished> for Error {
    fn from(why: isolation::Unfinished) -> Self {
        Self::failed(why)
    }
}
