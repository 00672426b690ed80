//! What happens to containers, networks, volumes and images, on the error output.

use crate::board::Board;
use crate::console::Console;
use crate::error::Result;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;

/// Lines that are drawn over; what has scrolled out of a small terminal cannot be.
const MAX_ROWS: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Style {
    Auto,
    Tty,
    Plain,
    Json,
    Quiet,
}

pub(super) struct Progress {
    pub(super) style: Cell<Style>,
    console: RefCell<Console>,
    board: RefCell<(Board, BTreeSet<String>)>,
}

impl Progress {
    pub(super) fn new(console: &Console, style: Style, ansi: &str) -> Progress {
        let mut console = console.aside(false);
        let style = match style {
            Style::Auto if console.redraws && ansi != "never" => Style::Tty,
            Style::Auto => Style::Plain,
            style => style,
        };
        console.redraws = style == Style::Tty;
        Progress {
            style: Cell::new(style),
            console: RefCell::new(console),
            board: RefCell::default(),
        }
    }

    /// From now on other lines come in between.
    pub(super) fn line_by_line(&self) {
        if self.style.get() == Style::Tty {
            self.style.set(Style::Plain);
        }
    }

    pub(super) fn say(&self, kind: &str, name: &str, state: &str) {
        let (id, console) = (format!("{kind} {name}"), &mut *self.console.borrow_mut());
        match self.style.get() {
            Style::Quiet => {}
            Style::Auto | Style::Plain => console.complain(format!(" {id} {state}")),
            Style::Json => {
                console.complain(serde_json::json!({"id": id, "status": state}).to_string())
            }
            Style::Tty => {
                let (board, rows) = &mut *self.board.borrow_mut();
                // Work goes on when nobody sees it.
                let _ = board.set(console, &format!(" {id}"), state);
                if rows.insert(id) && rows.len() >= MAX_ROWS {
                    self.line_by_line();
                }
            }
        }
    }

    /// Says one word before `work` and the other after it.
    pub(super) async fn during<T>(
        &self,
        kind: &str,
        name: &str,
        [before, after]: [&str; 2],
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.say(kind, name, before);
        let done = work.await;
        self.say(kind, name, if done.is_ok() { after } else { "Error" });
        done
    }

    /// Below the lines so far, which stay as they are.
    pub(super) fn note(&self, text: impl Display) {
        self.board.take();
        self.console.borrow().complain(text.to_string());
    }

    pub(super) fn warn(&self, text: impl Display) {
        self.note(format!("WARNING: {text}"));
    }

    /// For the output of something else.
    pub(super) fn console(&self, quiet: bool) -> Console {
        if !quiet {
            self.line_by_line();
        }
        self.console
            .borrow()
            .aside(quiet || self.style.get() == Style::Quiet)
    }
}
