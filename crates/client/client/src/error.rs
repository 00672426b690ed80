//! The errors of requests and of the commands that send them, with messages for the user.

use std::io;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The daemon returned an error.
    #[error("Error response from daemon: {message}")]
    Api {
        /// The HTTP status.
        status: u16,
        /// Why the request failed, if the status does not tell.
        code: Option<notation::reason::Code>,
        /// The daemon's error message.
        message: String,
    },
    /// The daemon is unreachable.
    #[error(
        "Cannot connect to the Starling daemon at {host}. Is `starling daemon` running? ({source})"
    )]
    Connect {
        /// The address tried.
        host: String,
        /// The cause. It is part of the message and not an error source, so that a printed chain does not repeat it.
        r#source: io::Error,
    },
    /// The user has no permission to connect to the daemon.
    #[error(
        "permission denied while trying to connect to the Starling daemon at {host}: run the command as root, or as a member of the group that owns the socket"
    )]
    Permission {
        /// The address tried.
        host: String,
    },
    /// The daemon's address is invalid.
    #[error("{0}")]
    Host(String),
    /// Nothing accepts connections on a host's SSH port.
    #[error("{0}")]
    Unreachable(String),
    /// The connection broke, or the response is not HTTP.
    #[error("lost the connection to the daemon: {0}")]
    Transport(String),
    /// The daemon's response is not the expected JSON.
    #[error("cannot read the daemon's response to {path}: {why}")]
    Answer {
        /// The path of the request.
        path: String,
        /// Why the response is invalid.
        why: String,
    },
    /// A template cannot be parsed or does not match the data.
    #[error("template parsing error: {0}")]
    Template(String),
    /// The flags or arguments are invalid. Nothing was sent.
    #[error("{0}")]
    Usage(String),
    /// A flag's value cannot be parsed. Nothing was sent.
    #[error("{0}")]
    BadFlag(String),
    /// A file cannot be read or written.
    #[error("{what}: {source}")]
    File {
        /// The file and the operation.
        what: String,
        /// The cause.
        r#source: io::Error,
    },
    /// The command's output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(io::Error),
    /// An operation started but did not complete.
    #[error("{0}")]
    Failed(String),
    /// A dry run, which changed nothing, showed that the change would fail.
    #[error("{0}")]
    WouldFail(String),
    /// The user interrupted a wait, and was told how to check on the operation, which continues. Not a failure.
    #[error("")]
    Detached,
    /// The command exits with the exit code of a process in a container.
    #[error("")]
    Exit(i32),
    /// The error has already been printed.
    #[error("")]
    Silent,
}

/// The result of a command or a part of one.
pub type Result<T> = std::result::Result<T, Error>;

impl From<io::Error> for Error {
    fn from(err: io::Error) -> Self {
        Error::Output(err)
    }
}

impl Error {
    /// Creates an error for invalid flags or arguments.
    pub fn usage(text: impl Into<String>) -> Self {
        Error::Usage(text.into())
    }

    /// Returns a `map_err` callback that describes a failed file operation.
    pub fn file(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |source| Error::File {
            what: what.into(),
            source,
        }
    }

    /// Returns whether the daemon reported that the object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Error::Api { status: 404, .. })
    }

    /// Returns whether the reader of the output has exited, as `head` does.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, Error::Output(err) if err.kind() == io::ErrorKind::BrokenPipe)
    }
}

impl From<isolation::Unfinished> for Error {
    fn from(why: isolation::Unfinished) -> Self {
        Error::Failed(why.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_printed_once() {
        let why = || io::Error::other("the disk is full");
        for err in [
            Error::from(why()),
            Error::File {
                what: "cannot write x".to_owned(),
                source: why(),
            },
            Error::Connect {
                host: "unix:///x".to_owned(),
                source: why(),
            },
        ] {
            assert!(err.to_string().contains("the disk is full"));
            assert!(std::error::Error::source(&err).is_none(), "{err}");
        }
    }
}
