//! Chooses a task for each request.

use std::ops::Range;

/// What is known about a task when one is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Load {
    /// The task has this number of requests in flight.
    InFlight(usize),
    /// A connection to the task has just failed. The task is chosen only if there is nothing better.
    Avoided,
    /// This request has tried the task already, or cannot use it. The task is not chosen.
    Tried,
}

/// The position of one route in the rotation of its tasks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rotation {
    /// How many choices were made among the tasks that are not canaries, and how many among the canaries.
    turns: [usize; 2],
    /// Each request adds the canaries' percentage to this. Whenever it reaches 100, a canary gets the request.
    credit: u32,
}

impl Rotation {
    /// The index of one of `count` tasks, of which the first `canaries` get `percent` of the requests, if that is set.
    /// `None` if all were tried.
    pub fn choose(
        &mut self,
        count: usize,
        canaries: usize,
        percent: Option<u32>,
        load: impl Fn(usize) -> Load,
    ) -> Option<usize> {
        let (group, range) = match percent {
            Some(percent) if 0 < canaries && canaries < count => {
                self.credit += percent.min(100);
                if self.credit >= 100 {
                    self.credit -= 100;
                    (1, 0..canaries)
                } else {
                    (0, canaries..count)
                }
            }
            _ => (0, 0..count),
        };
        let turn = self.turns[group];
        self.turns[group] = turn.wrapping_add(1);
        let is_usable = |index: &usize| load(*index) < Load::Avoided;
        let least = |range| from_turn(range, turn).min_by_key(|index| load(*index));
        let chosen = better_of_two(&range, turn, &load).filter(is_usable);
        let chosen = chosen.or_else(|| least(range).filter(is_usable));
        chosen.or_else(|| least(0..count).filter(|index| load(*index) < Load::Tried))
    }
}

/// Returns the less loaded of two tasks, which balances nearly as well as comparing all. The second task varies with the
/// turn, so that a slow task's requests do not all go to one neighbour.
fn better_of_two(range: &Range<usize>, turn: usize, load: impl Fn(usize) -> Load) -> Option<usize> {
    let count = range.len();
    if count < 2 {
        return range.clone().next();
    }
    let first = turn % count;
    let second = (first + 1 + turn / count % (count - 1)) % count;
    [range.start + first, range.start + second]
        .into_iter()
        .min_by_key(|index| load(*index))
}

fn from_turn(range: Range<usize>, turn: usize) -> impl Iterator<Item = usize> {
    let middle = range.start + turn % range.len().max(1);
    (middle..range.end).chain(range.start..middle)
}
