//! Line by line, for logs: `#5 [2/3] RUN make`.

use super::step::{State, Step};
use std::collections::HashMap;

#[derive(Default)]
pub(super) struct Plain {
    /// Steps are numbered as they begin.
    numbers: HashMap<usize, usize>,
    /// The step whose lines are the last ones, unless it has ended.
    open: Option<usize>,
}

impl Plain {
    /// What has happened since the last time. Without `all`, no step interrupts the open one.
    pub(super) fn news(&mut self, steps: &mut [Step], all: bool) -> String {
        let has_news =
            |step: &Step| step.seen.is_some() && (step.changed || !step.untold.is_empty());
        let mut places: Vec<usize> = (0..steps.len())
            .filter(|at| has_news(&steps[*at]))
            .collect();
        places.sort_by_key(|at| (self.open != Some(*at), steps[*at].seen));
        let mut text = String::new();
        for at in places {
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
            step.untold
                .drain(..)
                .chain(end)
                .map(|line| format!("#{number} {line}\n")),
        );
        text
    }
}
