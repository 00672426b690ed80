//! A hold keeps this node at an earlier release, but cannot take back a state that has a later format.

use super::{Swarm, SwarmError};
use model::doctor::Problem;
use model::node::END_HOLD;

impl Swarm {
    /// The problem of a manager whose log has moved on before its hold began.
    pub(crate) fn hold_problem(&self) -> Option<Problem> {
        let release = self.inner.config.release;
        let format = self.manager()?.local(|view| view.format());
        (format > release.format()).then(|| {
            let problem = format!(
                "this manager cannot return to {}, because its log had a later format before hold-version was set",
                release.version()
            );
            Problem::warning(Problem::ROLE, problem, END_HOLD)
        })
    }

    /// Refuses to restore a state of this format if the hold forbids it.
    pub(super) fn hold_allows(&self, format: u32) -> Result<(), SwarmError> {
        let release = self.inner.config.release;
        if format <= release.format() {
            return Ok(());
        }
        Err(SwarmError::Invalid(format!(
            "cannot restore the backup: this host is held at version {}, which cannot read its state: {END_HOLD}",
            release.version()
        )))
    }
}
