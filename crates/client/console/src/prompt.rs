//! Prompts on the terminal.

use crate::session::Session;
use client::{Error, Result};
use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};
use std::io;

/// Disables terminal echo until dropped.
struct Hidden(Termios);

impl Hidden {
    fn begin() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut hidden = before.clone();
        hidden.local_flags.remove(LocalFlags::ECHO);
        hidden.local_flags.insert(LocalFlags::ECHONL);
        tcsetattr(io::stdin(), SetArg::TCSAFLUSH, &hidden)?;
        Ok(Hidden(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(io::stdin(), SetArg::TCSAFLUSH, &self.0);
    }
}

/// Prompts and reads a line.
pub async fn line(session: &mut Session, question: &str) -> Result<String> {
    session.console.write_err(question.as_bytes())?;
    let typed = isolation::plain::spawn_blocking(|| {
        let mut line = String::new();
        io::stdin().read_line(&mut line).map(|_| line)
    });
    // Catch the signal, so that the terminal is restored before the process exits.
    let typed = tokio::select! {
        typed = typed => typed.map_err(io::Error::other).flatten(),
        _ = tokio::signal::ctrl_c() => {
            session.console.line_err("");
            return Err(Error::Silent);
        }
    };
    let line = typed.map_err(|source| Error::File {
        what: "cannot read the answer".to_owned(),
        source,
    })?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Prompts and reads a line without echo.
pub async fn hidden_line(session: &mut Session, question: &str) -> Result<String> {
    let _hidden = Hidden::begin().map_err(|source| Error::File {
        what: "cannot disable echo on this terminal".to_owned(),
        source,
    })?;
    line(session, question).await
}
