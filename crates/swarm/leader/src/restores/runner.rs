//! What becomes of a restore once the hosts have carried out its [`Step`], or have failed to.

use super::{Facts, Step};
use model::NodeId;
use model::stack::{RestorePhase, RestoredVolume, StackRestore};

/// The copies that may fail in a row, on a node that works, before a restore that has changed nothing gives up. The
/// same holds for the switches to a chosen copy.
const MAX_FAILURES: u32 = 3;
/// The characters of an obstacle or a warning. It may quote a node.
const MAX_TEXT_CHARS: usize = 1000;
/// The warnings that a restore keeps. Each step writes them to the log.
const MAX_WARNINGS: usize = 20;

/// The result of a step.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// The copy is complete, or the step has needed no host.
    Done,
    /// The copy is the volume. This is the new name of the data that it has replaced, if that is known.
    Switched(String),
    /// This node can take all volumes of the lost one.
    Accepted(NodeId),
    /// A node that works has failed, or none can take the volumes.
    Failed(String),
    /// The node does not answer. A lost one is declared down only some seconds later.
    Unreachable(String),
}

/// What one leader remembers of a stack's restore. The next one counts from zero.
#[derive(Debug, Default)]
pub struct Runner {
    failures: u32,
}

fn shortened(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}

/// The volumes that [`Step::Relocate`] is about.
pub fn stranded<'a>(restore: &'a StackRestore, facts: &Facts) -> Vec<&'a RestoredVolume> {
    let has_begun = restore.has_begun_to_switch();
    let all = restore.volumes.iter();
    Vec::from_iter(all.filter(|it| facts.is_down(&it.to) && (has_begun || it.is_forced)))
}

/// The volumes whose backups were copied in vain, if the step from `stored` to `next` gives the restore up.
pub fn given_up(stored: &StackRestore, next: &StackRestore) -> Vec<RestoredVolume> {
    let has_given_up = next.phase == RestorePhase::Failed || next.number != stored.number;
    let all = stored.volumes.iter().filter(|_| has_given_up);
    all.filter(|it| !it.is_switched && it.makes_copy())
        .cloned()
        .collect()
}

impl Runner {
    /// Enters the outcome of `step` into the restore. Returns whether that has advanced, so that the next step may follow at once.
    pub fn conclude(
        &mut self,
        restore: &mut StackRestore,
        facts: &Facts,
        step: &Step,
        outcome: Outcome,
    ) -> bool {
        let obstacle = self.enter(restore, facts, step, outcome);
        restore.warnings.truncate(MAX_WARNINGS);
        for warning in &mut restore.warnings {
            *warning = shortened(warning);
        }
        if restore.phase != RestorePhase::Failed || obstacle.is_some() {
            restore.obstacle = shortened(obstacle.as_deref().unwrap_or_default());
        }
        obstacle.is_none()
    }

    /// Returns the obstacle.
    fn enter(
        &mut self,
        restore: &mut StackRestore,
        facts: &Facts,
        step: &Step,
        outcome: Outcome,
    ) -> Option<String> {
        let is_reachable = !matches!(outcome, Outcome::Unreachable(_));
        match (step, outcome) {
            (Step::Wait(why), _) => return Some(why.clone()),
            (Step::Copy(at), Outcome::Done) => restore.volumes[*at].is_copied = true,
            (Step::Switch { at, .. }, Outcome::Switched(retired)) => {
                // A manager of 0.7.0 could not store the name.
                if restore.is_of_chosen_copy() {
                    restore.volumes[*at].retired = retired;
                }
                restore.volumes[*at].is_switched = true;
            }
            (Step::Relocate(_), Outcome::Accepted(node)) => {
                let names =
                    Vec::from_iter(stranded(restore, facts).iter().map(|it| it.name.clone()));
                for volume in restore
                    .volumes
                    .iter_mut()
                    .filter(|it| names.contains(&it.name))
                {
                    (volume.to, volume.is_copied, volume.is_switched) =
                        (node.clone(), false, false);
                }
                restore.phase = RestorePhase::Copying;
            }
            (Step::Relocate(_), Outcome::Failed(why) | Outcome::Unreachable(why)) => {
                return Some(format!("the node of its volumes is down, and {why}"));
            }
            (
                Step::Copy(at) | Step::Switch { at, .. },
                Outcome::Failed(why) | Outcome::Unreachable(why),
            ) => {
                // Any other restore must go on, or its volumes would stay from different times.
                let may_give_up = match step {
                    Step::Copy(_) => is_reachable && !restore.has_begun_to_switch(),
                    _ => restore.is_of_chosen_copy(),
                };
                self.failures += u32::from(may_give_up);
                if self.failures >= MAX_FAILURES {
                    (restore.phase, self.failures) = (RestorePhase::Failed, 0);
                }
                return Some(format!("volume {}: {why}", restore.volumes[*at].name));
            }
            _ => {}
        }
        self.failures = 0;
        None
    }
}
