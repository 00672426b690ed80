//! The progress of builds, in the shapes that buildx has.

mod json;
mod plain;
mod step;
#[cfg(test)]
mod tests;
mod tty;

pub(super) use step::printable;

use super::Progress;
use crate::console::Console;
use buildkit::proto::{StatusResponse, VertexWarning};
use plain::Plain;
use std::cell::RefCell;
use std::collections::HashMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use step::Step;

/// Between two pictures on a terminal, whose clocks show tenths of seconds.
const FRAME: Duration = Duration::from_millis(100);
/// Rows and columns of a terminal that does not tell them.
const USUAL_SIZE: (usize, usize) = (24, 80);

pub(super) struct Display {
    console: Console,
    mode: Progress,
    /// Of the builds.
    names: Vec<String>,
    steps: Vec<Step>,
    /// From a build and a digest to the step.
    places: HashMap<(usize, String), usize>,
    pub(super) warnings: Vec<VertexWarning>,
    plain: Plain,
    began: Instant,
    /// Lines on the terminal, from the cursor upwards.
    drawn: usize,
}

/// Keeps the picture on a terminal up to date, and lets steps take turns in a log.
pub(super) async fn animate(display: &RefCell<Display>) -> Infallible {
    loop {
        tokio::time::sleep(FRAME).await;
        let mut display = display.borrow_mut();
        display.tell(true);
        if display.mode == Progress::Tty {
            display.draw(None);
        }
    }
}

impl Display {
    pub(super) fn new(console: &Console, mode: Progress, names: Vec<String>) -> Display {
        let console = console.aside(false);
        let mode = match mode {
            Progress::Auto if console.redraws => Progress::Tty,
            Progress::Auto => Progress::Plain,
            mode => mode,
        };
        Display {
            console,
            mode,
            names,
            steps: Vec::new(),
            places: HashMap::new(),
            warnings: Vec::new(),
            plain: Plain::default(),
            began: Instant::now(),
            drawn: 0,
        }
    }

    pub(super) fn is_for_people(&self) -> bool {
        matches!(self.mode, Progress::Tty | Progress::Plain)
    }

    /// A warning of our own.
    pub(super) fn warn(&mut self, text: String) {
        self.warnings.push(VertexWarning {
            short: text.into(),
            ..VertexWarning::default()
        });
    }

    pub(super) fn show(&mut self, build: usize, news: StatusResponse) {
        if self.mode == Progress::Rawjson {
            self.write(&format!("{}\n", json::of(&news)));
        }
        let name = self.names.get(build).cloned().unwrap_or_default();
        for vertex in news.vertexes {
            self.step(build, &vertex.digest).update(&name, vertex);
        }
        for status in news.statuses {
            self.step(build, &status.vertex).status(status);
        }
        for log in news.logs {
            self.step(build, &log.vertex).log(&log);
        }
        for mut warning in news.warnings {
            if !name.is_empty() {
                warning.short = format!("{name}: {}", printable(&warning.short)).into();
            }
            self.warnings.push(warning);
        }
        self.tell(false);
    }

    fn step(&mut self, build: usize, digest: &str) -> &mut Step {
        let place = self
            .places
            .entry((build, digest.to_owned()))
            .or_insert_with(|| {
                self.steps.push(Step::default());
                self.steps.len() - 1
            });
        &mut self.steps[*place]
    }

    fn tell(&mut self, all: bool) {
        let text = self.plain.news(&mut self.steps, all);
        if self.mode == Progress::Plain {
            self.write(&text);
        }
    }

    /// What still runs is cancelled.
    pub(super) fn finish(&mut self, verdict: &str) {
        self.steps.iter_mut().for_each(Step::cancel);
        self.tell(true);
        if self.mode == Progress::Tty && (self.drawn > 0 || !self.steps.is_empty()) {
            self.draw(Some(verdict));
        }
    }

    /// The end of what failed steps wrote.
    pub(super) fn last_words(&self) -> String {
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
        let lines = tty::picture(&self.steps, self.began.elapsed(), verdict, size);
        let colours = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        self.write(&tty::over(self.drawn, &lines, colours));
        self.drawn = lines.len();
    }

    fn write(&mut self, text: &str) {
        // A build goes on when nobody watches.
        let _ = self.console.write(text.as_bytes());
    }
}
