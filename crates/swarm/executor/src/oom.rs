//! The order in which the kernel kills tasks when their host runs out of memory.
//!
//! It adds a thousandth of the host's memory to a process's size for each point, and kills the largest.

use model::DesiredState;
use model::assignment::AssignedTask;
use model::volume::storage::{Declared, Storage};
use std::sync::LazyLock;

/// For jobs and previews, which are killed first.
const DISPOSABLE: i32 = 900;
/// For tasks without data. Those with data keep the score of plain containers.
const ORDINARY: i32 = 500;

/// A process may be forbidden to lower the score that it has inherited.
static INHERITED: LazyLock<i32> = LazyLock::new(|| {
    let text = std::fs::read_to_string("/proc/self/oom_score_adj").unwrap_or_default();
    text.trim().parse().unwrap_or(0)
});

/// The score of a task whose spec has none.
pub(crate) fn default_score(task: &AssignedTask) -> Option<i32> {
    let is_job = task.desired == DesiredState::Complete || task.spec.one_off_of().is_some();
    let declared = Declared::of(&task.service_labels);
    let mut written = task.spec.container.mounts.iter().filter(|it| !it.read_only);
    let has_data = written.any(|it| {
        matches!(
            declared.storage(it, false),
            Storage::Claimable | Storage::Host | Storage::Shared
        )
    });
    let score = match (is_job || !task.stamp.is_empty(), has_data) {
        (true, _) => DISPOSABLE,
        (false, false) => ORDINARY,
        (false, true) => return None,
    };
    Some(score.max(*INHERITED))
}
