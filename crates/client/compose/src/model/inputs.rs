//! What a protected stack takes from its client besides the text of its files. Another checkout may lack it.

use std::collections::{BTreeMap, BTreeSet};

/// The variables and files that the loader has asked for. It is empty unless the stack is protected.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inputs {
    /// The variables that the files use, by name.
    pub variables: BTreeMap<String, VariableUse>,
    /// The variables in each `env_file`, by its absolute path. Each has the key of a service that gets its value, or an
    /// empty one where something overrides it. A missing file has none.
    pub env_files: BTreeMap<String, BTreeSet<(String, String)>>,
    /// The [fallbacks](crate::Options::fallbacks) that were needed.
    pub supplied: Vec<crate::Fallback>,
    /// The override file that Compose would read, although no flag names it.
    pub unread_override: Option<String>,
    /// Whether a flag or a variable has named the Compose files.
    pub names_files: bool,
    /// The client's working directory.
    pub working_directory: String,
}

/// How the files use a variable.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VariableUse {
    /// Each service and its key, such as `ports`. Both are empty for a use outside of the services.
    pub keys: BTreeSet<(String, String)>,
    /// Whether it has a value. An empty one from the client does not count: a pipeline passes that for a missing secret.
    pub is_set: bool,
    /// Whether a text would be another without it.
    pub has_effect: bool,
    /// Whether the client's environment has it.
    pub is_from_client: bool,
}
