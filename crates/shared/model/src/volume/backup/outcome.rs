//! How a backup or a check ends. The texts in these are only displayed.

use std::fmt;

/// The maximum characters of a stored error, which comes from a node and is part of each snapshot of the state.
pub const MAX_ERROR_CHARS: usize = 1024;

/// Why a run has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunError {
    /// A user has canceled it, or it gave way to other work. That says nothing about the backups.
    Canceled,
    /// It has failed for this reason.
    Failed(String),
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckOutcome {
    /// It has found nothing wrong.
    Passed {
        /// Whether the command has succeeded on a restored copy.
        is_restored: bool,
    },
    /// It has failed or was canceled, but has found no damage.
    NotPassed(RunError),
    /// The repository has this damage.
    Damaged(String),
}

pub(super) fn stored_error(text: &str) -> String {
    let printable = |it: char| if it.is_control() { ' ' } else { it };
    text.chars().take(MAX_ERROR_CHARS).map(printable).collect()
}

impl RunError {
    /// This error with `change` applied to its text. A cancellation has no text, and stays as it is.
    pub fn map_text(self, change: impl FnOnce(&str) -> String) -> RunError {
        match self {
            RunError::Canceled => RunError::Canceled,
            RunError::Failed(why) => RunError::Failed(change(&why)),
        }
    }
}

impl From<&str> for RunError {
    fn from(why: &str) -> RunError {
        RunError::Failed(why.into())
    }
}

impl From<String> for RunError {
    fn from(why: String) -> RunError {
        RunError::Failed(why)
    }
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RunError::Canceled => "the backup was canceled",
            RunError::Failed(why) => why,
        })
    }
}
