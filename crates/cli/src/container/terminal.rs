//! The user's terminal while it is a container's.

use crate::error::{Error, Result};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::io::{self, IsTerminal};

/// While it lives, each key goes to the container as it is typed.
pub(super) struct Raw(Termios);

impl Raw {
    /// None when standard input is no terminal.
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
        // It fails only for a terminal that is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Rows and columns.
pub(crate) fn size() -> Option<[u32; 2]> {
    let size = tcgetwinsize(io::stdout()).ok()?;
    Some([size.ws_row.into(), size.ws_col.into()]).filter(|size| *size != [0, 0])
}

/// A terminal has no end of input: a container that reads a pipe through one would wait for ever.
pub(crate) fn check(stdin: bool, tty: bool) -> Result<()> {
    if stdin && tty && !io::stdin().is_terminal() {
        return Err(Error::usage("the input device is not a TTY"));
    }
    Ok(())
}
