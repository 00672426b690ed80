//! Protected volumes that have a second writer.

use crate::Kind;
use leader::writers::{Conflict, Shared, shared};
use model::problem::Problem;
use model::stack;
use notation::writers::WRITES_WITH_LABEL;
use store::Store;

pub(crate) fn of_swarm(view: &Store) -> impl Iterator<Item = Problem> {
    shared(view).into_iter().map(problem)
}

fn problem(shared: Shared) -> Problem {
    let (volume, [older, newer]) = (shared.volume, shared.services);
    let (old, new) = (&older.name, &newer.name);
    let (why, cure) = match shared.conflict {
        Conflict::OtherStack => (
            "they are not in the same stack",
            "remove one, or give it another volume or a read-only mount",
        ),
        Conflict::Renamed => (
            "one seems to have replaced the other",
            "remove the one that has left the file, as 'starling stack deploy --prune' does",
        ),
    };
    let text = format!("both {old} and {new} write to the protected volume {volume}, and {why}");
    let remedy = format!(
        "{cure}; if both may write at once, give {new} the label {WRITES_WITH_LABEL}={old}"
    );
    Problem {
        volume: volume.clone(),
        stack: stack::of(&newer.labels).unwrap_or_default().into(),
        service: new.clone(),
        ..Kind::SecondWriter.warning(&volume, text, remedy)
    }
}
