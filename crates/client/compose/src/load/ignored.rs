//! The variables of Docker Compose that have no effect here.

use super::Loader;
use crate::Warning;

/// Each switch, and what happens instead.
const IGNORED: [(&str, &str); 2] = [
    (
        "COMPOSE_COMPATIBILITY",
        "the deploy section always applies, and names are joined with '-'",
    ),
    ("COMPOSE_STATUS_STDOUT", "progress goes to standard error"),
];

impl Loader<'_> {
    /// Docker's stacks do not read these variables, so a stack gets no warning.
    pub(super) fn warn_of_ignored_variables(&mut self) {
        for (name, why) in IGNORED {
            let value = self.project.environment.get(name);
            let is_on = value
                .is_some_and(|it| matches!(it.to_lowercase().as_str(), "1" | "t" | "true" | "y"));
            if is_on && !self.options.is_stack {
                self.warnings.push(Warning {
                    about: name.to_owned(),
                    message: format!("ignored: {why}"),
                });
            }
        }
    }
}
