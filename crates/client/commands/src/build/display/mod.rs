//! Build progress, in the same formats as buildx.

mod json;
mod plain;
mod step;
#[cfg(test)]
mod tests;
mod tty;

pub(super) use step::printable;

use super::Progress;
use buildkit::proto::{StatusResponse, VertexWarning};
use console::Console;
use plain::Plain;
use std::cell::RefCell;
use std::collections::HashMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use step::Step;

/// The time between two frames on a terminal, whose timers show tenths of a second.
const FRAME: Duration = Duration::from_millis(100);
/// The rows and columns to assume if the terminal does not report its size.
const USUAL_SIZE: (usize, usize) = (24, 80);

pub(super) struct Display {
    console: Console,
    mode: Progress,
    /// Whether the lines of a success are erased.
    is_brief: bool,
    /// The names of the builds.
    names: Vec<String>,
    steps: Vec<Step>,
    /// Maps a build and a digest to an index in `steps`.
    indices: HashMap<(usize, String), usize>,
    pub(super) warnings: Vec<VertexWarning>,
    plain: Plain,
    began: Instant,
    /// The number of lines drawn above the cursor.
    drawn: usize,
}

/// Redraws the terminal periodically. In plain mode, prints the pending output of all steps.
pub(super) async fn animate(display: &RefCell<Display>) -> Infallible {
    loop {
        tokio::time::sleep(FRAME).await;
        let mut display = display.borrow_mut();
        display.print_pending(true);
        if display.mode == Progress::Tty {
            display.draw(None);
        }
    }
}

impl Display {
    pub(super) fn new(console: &Console, mode: Progress, names: Vec<String>) -> Display {
        let console = console.aside(false);
        let is_brief = mode == Progress::Brief;
        let mode = match mode {
            Progress::Auto | Progress::Brief if console.redraws => Progress::Tty,
            Progress::Brief => Progress::Quiet,
            Progress::Auto => Progress::Plain,
            mode => mode,
        };
        Display {
            console,
            mode,
            is_brief,
            names,
            steps: Vec::new(),
            indices: HashMap::new(),
            warnings: Vec::new(),
            plain: Plain::default(),
            began: Instant::now(),
            drawn: 0,
        }
    }

    pub(super) fn is_human_readable(&self) -> bool {
        matches!(self.mode, Progress::Tty | Progress::Plain)
    }

    /// Adds a warning from the client.
    pub(super) fn warn(&mut self, text: String) {
        self.warnings.push(VertexWarning {
            short: text.into(),
            ..VertexWarning::default()
        });
    }

    pub(super) fn show(&mut self, build: usize, update: StatusResponse) {
        if self.mode == Progress::Rawjson {
            self.write(&format!("{}\n", json::of(&update)));
        }
        let name = self.names.get(build).cloned().unwrap_or_default();
        for vertex in update.vertexes {
            self.step(build, &vertex.digest).update(&name, vertex);
        }
        for status in update.statuses {
            self.step(build, &status.vertex).status(status);
        }
        for log in update.logs {
            self.step(build, &log.vertex).log(&log);
        }
        for mut warning in update.warnings {
            if !name.is_empty() {
                warning.short = format!("{name}: {}", printable(&warning.short)).into();
            }
            self.warnings.push(warning);
        }
        self.print_pending(false);
    }

    fn step(&mut self, build: usize, digest: &str) -> &mut Step {
        let index = self
            .indices
            .entry((build, digest.to_owned()))
            .or_insert_with(|| {
                self.steps.push(Step::default());
                self.steps.len() - 1
            });
        &mut self.steps[*index]
    }

    fn print_pending(&mut self, all: bool) {
        let text = self.plain.update(&mut self.steps, all);
        if self.mode == Progress::Plain {
            self.write(&text);
        }
    }

    /// Cancels the steps that are still running and prints the final state.
    pub(super) fn finish(&mut self, verdict: &str) {
        self.steps.iter_mut().for_each(Step::cancel);
        self.print_pending(true);
        if self.mode == Progress::Tty && (self.drawn > 0 || !self.steps.is_empty()) {
            self.draw(Some(verdict));
        }
    }

    /// Erases the lines of a brief display.
    pub(super) fn clear(&mut self) {
        if self.is_brief && self.drawn > 0 {
            self.write(&tty::over(self.drawn, &[], false));
        }
    }

    /// Returns the last lines of output of the failed steps.
    pub(super) fn failure_output(&self) -> String {
        let failed = self
            .steps
            .iter()
            .filter(|step| matches!(step.state, step::State::Failed(_)) && !step.tail.is_empty());
        let block = |step: &Step| {
            let lines: String = step
                .tail
                .iter()
                .map(|line| printable(line.as_bytes()) + "\n")
                .collect();
            format!("------\n > {}:\n{lines}------\n", step.name)
        };
        failed.map(block).collect()
    }

    fn draw(&mut self, verdict: Option<&str>) {
        let size = match rustix::termios::tcgetwinsize(std::io::stderr()) {
            Ok(size) if size.ws_row > 0 && size.ws_col > 0 => {
                (size.ws_row.into(), size.ws_col.into())
            }
            _ => USUAL_SIZE,
        };
        let lines = tty::frame(&self.steps, self.began.elapsed(), verdict, size);
        let colours = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        self.write(&tty::over(self.drawn, &lines, colours));
        self.drawn = lines.len();
    }

    fn write(&mut self, text: &str) {
        // The build continues even if its progress cannot be written.
        let _ = self.console.write(text.as_bytes());
    }
}
