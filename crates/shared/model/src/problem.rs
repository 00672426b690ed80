//! What needs a person in a swarm. The crate `problems` has the rules.

use crate::Timestamp;

/// How urgent a problem is. The most urgent sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something is broken now.
    Error,
    /// It may cause harm later.
    #[default]
    Warning,
    /// Nothing is wrong, but an operator should know.
    Note,
}

impl Severity {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Note => "note",
        }
    }
}

/// An entry of the list. Names that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problem {
    /// The name of its rule. A later leader may have rules that this version lacks.
    pub kind: String,
    /// What tells it from others of its kind.
    pub subject: String,
    /// It may change while the problem lasts, like the texts.
    pub severity: Severity,
    /// What is wrong.
    pub text: String,
    /// What to do.
    pub remedy: String,
    /// The stack whose deployers see it.
    pub stack: String,
    /// The name of its service.
    pub service: String,
    /// The name of its volume.
    pub volume: String,
    /// The ID of its node.
    pub node: String,
    /// The names of the affected hosts.
    pub hosts: Vec<String>,
    /// When it began, if the state tells.
    pub since: Option<Timestamp>,
}

impl Problem {
    /// Unique, and the same while the problem lasts.
    pub fn id(&self) -> String {
        format!("{}/{}", self.kind, self.subject)
    }

    /// Whether it is more than a note.
    pub fn counts(&self) -> bool {
        self.severity != Severity::Note
    }
}

/// A list of limited length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProblemList {
    /// The most severe first; among equals, causes come before their effects.
    pub problems: Vec<Problem>,
    /// How many more there are.
    pub omitted: u64,
}
