//! Line-by-line progress for logs: `#5 [2/3] RUN make`.

use super::step::{State, Step};
use std::collections::HashMap;

#[derive(Default)]
pub(super) struct Plain {
    /// Steps are numbered in the order in which they start.
    numbers: HashMap<usize, usize>,
    /// The step that printed last, unless it has finished.
    open: Option<usize>,
}

impl Plain {
    /// Returns the output since the last call. Unless `all` is set, no other step interrupts the open one.
    pub(super) fn update(&mut self, steps: &mut [Step], all: bool) -> String {
        let has_news =
            |step: &Step| step.seen.is_some() && (step.changed || !step.unprinted.is_empty());
        let mut indices: Vec<usize> = (0..steps.len())
            .filter(|at| has_news(&steps[*at]))
            .collect();
        indices.sort_by_key(|at| (self.open != Some(*at), steps[*at].seen));
        let mut text = String::new();
        for at in indices {
            if all || self.open.is_none_or(|open| open == at) {
                text += &self.one(at, &mut steps[at]);
            }
        }
        text
    }

    fn one(&mut self, at: usize, step: &mut Step) -> String {
        let next = self.numbers.len() + 1;
        let number = *self.numbers.entry(at).or_insert(next);
        let mut text = String::new();
        if self.open != Some(at) {
            if let Some(other) = self.open.and_then(|other| self.numbers.get(&other)) {
                text += &format!("#{other} ...\n\n");
            }
            text += &format!("#{number} {}\n", step.name);
        }
        let end = match &step.state {
            State::Waiting | State::Running => None,
            State::Done => Some(format!("DONE {:.1}s\n", step.seconds())),
            State::Cached => Some("CACHED\n".to_owned()),
            State::Canceled => Some("CANCELED\n".to_owned()),
            State::Failed(why) => Some(format!("ERROR: {why}\n")),
        };
        if end.is_some() && !step.partial.is_empty() {
            step.end_line(step.seconds());
        }
        (self.open, step.changed) = (end.is_none().then_some(at), false);
        text.extend(
            step.unprinted
                .drain(..)
                .chain(end)
                .map(|line| format!("#{number} {line}\n")),
        );
        text
    }
}
