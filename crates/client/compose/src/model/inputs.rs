//! What a protected stack takes from its client besides the text of its files. Another checkout may lack it.

use std::collections::{BTreeMap, BTreeSet};

use api_types::stack_record::RecordedVariable;

use crate::Texts;

/// The variables and files that the loader has asked for. It is empty unless the stack is protected.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inputs {
    /// The variables that the files use, by name.
    pub variables: BTreeMap<String, VariableUse>,
    /// The file that has set a variable to a value. Included projects have files of their own.
    pub(crate) sources: BTreeMap<(String, String), String>,
    /// The absolute paths of the files that were read for those variables.
    pub variable_files: BTreeSet<String>,
    /// Each `env_file`, by its absolute path.
    pub env_files: BTreeMap<String, EnvFileUse>,
    /// The variables of the running stack that this client lacks.
    pub missing: Vec<Missing>,
    /// The services with a port whose address is a variable that is not set, each with that variable.
    pub blank_addresses: Texts,
    /// The override file that Compose would read, although no flag names it.
    pub unread_override: Option<String>,
    /// The client's working directory.
    pub working_directory: String,
    /// The flags that have selected the files.
    pub flags: Flags,
    /// In any stack, the names of the variables that the swarm keeps.
    pub of_swarm: BTreeSet<String>,
    /// In any stack, those among them that a file gives another value, by its absolute path.
    pub replaced: BTreeMap<String, BTreeSet<String>>,
}

/// What the command line says about a project's files.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Flags {
    /// Whether it names the Compose files.
    pub names_files: bool,
    /// The absolute paths of `--env-file`.
    pub env_files: Vec<String>,
    /// `--profile`.
    pub profiles: Vec<String>,
}

/// How the files use a variable.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VariableUse {
    /// Each service and its key, such as `ports`. Both are empty for a use outside of the services.
    pub keys: BTreeSet<(String, String)>,
    /// An empty one from the client does not count: a pipeline passes that for a missing secret.
    pub value: Option<String>,
    /// The absolute path of the file that has set it; empty for the client's environment.
    pub source: String,
    /// The files that have set it in any project, as `source`.
    pub sources: BTreeSet<String>,
    /// Whether some project lacks it.
    pub is_ever_unset: bool,
    /// Whether included projects give it different values, or only some give it one.
    pub is_ambiguous: bool,
    /// Whether a text would be another without it.
    pub has_effect: bool,
}

/// How the services use an `env_file`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EnvFileUse {
    /// Whether the client lacks it.
    pub is_missing: bool,
    /// The keys of the services that name it.
    pub services: BTreeSet<String>,
    /// Its variables.
    pub values: Texts,
    /// For each variable, the key of a service in which nothing overrides it.
    pub users: Texts,
}

/// A variable that the running stack has, that the files still ask for, and that the client lacks.
#[derive(Clone, Debug, PartialEq)]
pub struct Missing {
    /// As the last deploy had it.
    pub variable: RecordedVariable,
    /// The absolute path of the `env_file` that should have it. It is empty for a variable of the Compose files.
    pub env_file: String,
    /// The file that sets another value instead, relative to the project's directory; empty if none does.
    pub instead: String,
    /// Whether that is a template, whose value the variable's own file has now.
    pub is_template: bool,
    /// Whether a running service has its value.
    pub can_be_kept: bool,
    /// Whether `--keep` has supplied that.
    pub is_kept: bool,
    /// Whether `--accept` names it.
    pub is_accepted: bool,
}
