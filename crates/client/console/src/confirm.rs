//! Confirmation prompts before destructive operations.

use crate::session::Session;
use client::{Error, Result};
use std::io::Write as _;

/// Prompts on the terminal. EOF means no.
pub fn confirmed(session: &mut Session, warning: &str) -> Result<bool> {
    let question = format!("{warning}\nAre you sure you want to continue? [y/N] ");
    session.console.write(question.as_bytes())?;
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .map_err(|source| Error::File {
            what: "cannot read the answer from standard input".to_owned(),
            source,
        })?;
    Ok(matches!(
        answer.trim().to_ascii_lowercase().as_str(),
        "y" | "yes"
    ))
}
