//! Progress of containers, networks, volumes and images, printed to stderr.

use super::json;
use client::Result;
use console::Console;
use console::program::is_docker;
use console::progress_lines::ProgressLines;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;

/// The maximum number of lines to redraw. Lines that have scrolled out of a small terminal cannot be redrawn.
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
    progress_lines: RefCell<(ProgressLines, BTreeSet<String>)>,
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
            progress_lines: RefCell::default(),
        }
    }

    /// Stops redrawing, because other output will be interleaved from now on.
    pub(super) fn line_by_line(&self) {
        if self.style.get() == Style::Tty {
            self.style.set(Style::Plain);
        }
    }

    pub(super) fn say(&self, kind: &str, name: &str, state: &str) {
        let (id, console) = (format!("{kind} {name}"), &mut *self.console.borrow_mut());
        match self.style.get() {
            Style::Quiet => {}
            Style::Auto | Style::Plain => console.line_err(format!(" {id} {state}")),
            Style::Json if is_docker() => console.line_err(json::event(&id, state).to_string()),
            Style::Json => {
                console.line_err(serde_json::json!({"id": id, "status": state}).to_string())
            }
            Style::Tty => {
                let (progress_lines, rows) = &mut *self.progress_lines.borrow_mut();
                // Continue even if the progress cannot be written.
                let _ = progress_lines.set(console, &format!(" {id}"), state);
                if rows.insert(id) && rows.len() >= MAX_ROWS {
                    self.line_by_line();
                }
            }
        }
    }

    /// Prints an event that only readers of Docker Compose's JSON need.
    pub(super) fn for_tools(&self, event: &serde_json::Value) {
        if self.style.get() == Style::Json && is_docker() {
            self.note(event);
        }
    }

    /// Prints the lines of a dry run.
    pub(super) fn foresee(&self, out: &mut Console, plan: &str) -> Result<()> {
        for event in plan.lines().filter_map(json::foreseen) {
            self.for_tools(&event);
        }
        out.write(plan.as_bytes())
    }

    /// Reports the state `before`, awaits `work`, then reports the state `after`.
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

    /// Prints text below the current lines, which are no longer redrawn.
    pub(super) fn note(&self, text: impl Display) {
        self.progress_lines.take();
        self.console.borrow().line_err(text.to_string());
    }

    pub(super) fn warn(&self, text: impl Display) {
        self.note(format!("WARNING: {text}"));
    }

    /// Returns a console for the output of another operation.
    pub(super) fn console(&self, quiet: bool) -> Console {
        if !quiet {
            self.line_by_line();
        }
        self.console
            .borrow()
            .aside(quiet || self.style.get() == Style::Quiet)
    }
}
