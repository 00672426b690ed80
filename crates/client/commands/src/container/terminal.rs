//! The user's terminal while it is attached to a container.

use client::{Error, Result};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::io::{self, IsTerminal};

/// Keeps the terminal in raw mode until dropped, so that each key goes straight to the container.
pub(super) struct Raw(Termios);

impl Raw {
    /// Returns `None` if stdin is not a terminal.
    pub(super) fn enter() -> Option<Raw> {
        let before = tcgetattr(io::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw).ok()?;
        Some(Raw(before))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // This only fails if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Returns the terminal's rows and columns.
pub fn size() -> Option<[u32; 2]> {
    let size = tcgetwinsize(io::stdout()).ok()?;
    Some([size.ws_row.into(), size.ws_col.into()]).filter(|size| *size != [0, 0])
}

/// Rejects piped input with a TTY. A TTY does not pass on EOF, so the container would wait forever.
pub fn check(stdin: bool, tty: bool) -> Result<()> {
    if stdin && tty && !io::stdin().is_terminal() {
        return Err(Error::usage("the input device is not a TTY"));
    }
    Ok(())
}
