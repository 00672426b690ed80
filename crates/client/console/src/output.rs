//! A command's output streams.

use client::{Notify, Result};
use notation::text::printable_lines;
use std::cell::RefCell;
use std::io::{self, IsTerminal, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::rc::Rc;
use tokio::io::Interest;
use tokio::net::unix::pipe;

/// The output for results (stdout) and for diagnostics (stderr).
pub struct Console {
    out: Box<dyn Write>,
    err: Rc<RefCell<Box<dyn Write + Send>>>,
    /// Whether the results go to a terminal.
    pub terminal: bool,
    /// Whether that terminal can move its cursor, so that lines can be redrawn.
    pub redraws: bool,
    /// Whether diagnostics go to a terminal, where a user reads them immediately.
    pub stderr_is_terminal: bool,
    /// Converts each diagnostic, for a program that reads them in a format of its own.
    pub diagnostic_format: Option<fn(&str) -> String>,
    /// Whether the results go to the process's stdout.
    standard: bool,
    /// The warnings that are held back, while they are.
    held: RefCell<Option<Vec<String>>>,
}

impl Console {
    /// Returns a console for the process's stdout and stderr.
    pub fn standard() -> Self {
        let terminal = io::stdout().is_terminal();
        crate::template::TO_TERMINAL.store(terminal, std::sync::atomic::Ordering::Relaxed);
        Console {
            out: Box::new(io::stdout()),
            err: Rc::new(RefCell::new(Box::new(io::stderr()))),
            terminal,
            redraws: terminal && moves_cursor(std::env::var("TERM").ok().as_deref()),
            stderr_is_terminal: io::stderr().is_terminal(),
            diagnostic_format: None,
            standard: true,
            held: RefCell::default(),
        }
    }

    /// Returns a console for any writers, which are not treated as terminals.
    pub fn new(out: impl Write + Send + 'static, err: impl Write + Send + 'static) -> Self {
        Console {
            out: Box::new(out),
            err: Rc::new(RefCell::new(Box::new(err))),
            terminal: false,
            redraws: false,
            stderr_is_terminal: false,
            diagnostic_format: None,
            standard: false,
            held: RefCell::default(),
        }
    }

    /// Returns a console for a nested step, such as the pull before a run. Its results go to stderr, or with `quiet`
    /// are discarded.
    pub fn aside(&self, quiet: bool) -> Console {
        Console {
            out: match quiet {
                true => Box::new(io::sink()),
                false => Box::new(Shared(Rc::clone(&self.err))),
            },
            err: Rc::clone(&self.err),
            terminal: self.stderr_is_terminal,
            redraws: self.stderr_is_terminal && moves_cursor(std::env::var("TERM").ok().as_deref()),
            stderr_is_terminal: self.stderr_is_terminal,
            diagnostic_format: self.diagnostic_format,
            standard: false,
            held: RefCell::default(),
        }
    }

    /// Writes raw bytes to stdout.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.out.write_all(bytes)?;
        self.out.flush()?;
        Ok(())
    }

    /// Writes text for a reader to stdout. It may quote other users, so its control characters are replaced.
    pub fn text(&mut self, text: &str) -> Result<()> {
        self.write(printable_lines(text).as_bytes())
    }

    /// Writes a line of [`Console::text`].
    pub fn line(&mut self, text: impl AsRef<str>) -> Result<()> {
        self.verbatim(printable_lines(text.as_ref()))
    }

    /// Writes a line to stdout as it is: JSON, or the result of the user's template.
    pub fn verbatim(&mut self, text: impl AsRef<str>) -> Result<()> {
        let mut line = text.as_ref().to_owned();
        line.push('\n');
        self.write(line.as_bytes())
    }

    /// Writes raw bytes to stderr, such as a container's stderr.
    pub fn write_err(&mut self, bytes: &[u8]) -> Result<()> {
        let mut err = self.err.borrow_mut();
        err.write_all(bytes)?;
        err.flush()?;
        Ok(())
    }

    /// Writes a line to stderr. Write errors are ignored, since they cannot be reported anywhere.
    pub fn line_err(&self, text: impl AsRef<str>) {
        match self.diagnostic_format {
            Some(convert) => say(&self.err, &convert(text.as_ref())),
            None => say(&self.err, text.as_ref()),
        }
    }

    /// Like [`Console::line_err`], unless warnings are held back.
    pub fn warn(&self, text: impl AsRef<str>) {
        match &mut *self.held.borrow_mut() {
            Some(held) => held.push(text.as_ref().to_owned()),
            None => self.line_err(text),
        }
    }

    /// Holds warnings back until [`Console::take_warnings`].
    pub fn hold_warnings(&self) {
        self.held.borrow_mut().get_or_insert_default();
    }

    /// Returns the warnings that were held back. Later ones are printed.
    pub fn take_warnings(&self) -> Vec<String> {
        self.held.take().unwrap_or_default()
    }

    /// Writes a status line to stderr, but only if that is a terminal.
    pub fn notice(&self, text: &str) {
        if self.stderr_is_terminal {
            self.line_err(text);
        }
    }

    /// Returns a callback that writes a line to stderr, for code that has no console.
    pub fn notifier(&self) -> Notify {
        let err = Rc::clone(&self.err);
        Box::new(move |text: &str| say(&err, text))
    }
}

impl Console {
    /// Completes when the reader of stdout exits, as with `| head`. A wait that has nothing to write would not notice
    /// otherwise.
    pub fn reader_gone(&self) -> impl Future<Output = ()> + 'static {
        let standard = self.standard;
        async move {
            if standard {
                gone(io::stdout().as_fd()).await;
            } else {
                std::future::pending().await
            }
        }
    }
}

/// Awaits `work`, which must be read-only, and cancels it when the reader of its output exits.
pub async fn while_read<T>(
    reader_gone: impl Future<Output = ()>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        done = work => done,
        () = reader_gone => Err(io::Error::from(io::ErrorKind::BrokenPipe).into()),
    }
}

/// Completes when the other end of a pipe is closed. Never completes for other kinds of files.
async fn gone(fd: BorrowedFd<'_>) {
    // Regular files cannot be polled and have no reader. The descriptor is duplicated, since registering it twice
    // fails.
    let watched = fd.try_clone_to_owned();
    let watched = watched.and_then(pipe::Sender::from_owned_fd_unchecked);
    if let Ok(watched) = watched
        && watched.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

struct Shared(Rc<RefCell<Box<dyn Write + Send>>>);

impl Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.borrow_mut().flush()
    }
}

fn say(err: &RefCell<Box<dyn Write + Send>>, text: &str) {
    let mut err = err.borrow_mut();
    let _ = writeln!(err, "{}", printable_lines(text));
    let _ = err.flush();
}

/// Returns whether the terminal in `TERM` can move its cursor. A `dumb` one can only print lines.
fn moves_cursor(term: Option<&str>) -> bool {
    term != Some("dumb")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn a_reader_that_goes_away_is_noticed() {
        const LIMIT: Duration = Duration::from_secs(5);
        let (reader, writer) = io::pipe().unwrap();
        let early = tokio::time::timeout(Duration::from_millis(50), gone(writer.as_fd())).await;
        assert!(early.is_err(), "somebody reads");
        drop(reader);
        let endless = std::future::pending::<Result<()>>();
        let end = tokio::time::timeout(LIMIT, while_read(gone(writer.as_fd()), endless)).await;
        assert!(end.unwrap().unwrap_err().is_broken_pipe());
    }

    #[test]
    fn dumb_terminals_are_not_redrawn() {
        assert!(moves_cursor(Some("xterm-256color")) && moves_cursor(None));
        assert!(!moves_cursor(Some("dumb")));
    }

    #[test]
    fn only_verbatim_output_has_control_characters() {
        let out = test_support::Output::default();
        let mut console = Console::new(out.clone(), out.clone());
        console.text("\x1ba\n").unwrap();
        console.line("\x1bb").unwrap();
        console.line_err("\x1bc");
        console.verbatim("\x1bd").unwrap();
        assert_eq!(out.text(), "?a\n?b\n?c\n\x1bd\n");
    }
}
