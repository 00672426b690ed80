//! The inputs of the loader.

use crate::Texts;

/// The client's files.
pub trait Files {
    /// The bytes at an absolute path, or of standard input for `-`. `None` if there is no such file.
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String>;

    /// Like `read`, decoded as text.
    fn text(&self, path: &str) -> Result<Option<String>, String> {
        let bytes = self.read(path)?;
        bytes.as_deref().map(notation::text::decode).transpose()
    }
}

/// In-memory files by absolute path.
impl Files for Texts {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(self.get(path).cloned().map(String::into_bytes))
    }
}

/// The value that a running stack has for a variable.
#[derive(Clone, Default, PartialEq)]
pub struct Fallback {
    /// The variable's name.
    pub name: String,
    /// It may be a password.
    pub value: String,
    /// The absolute path of the `env_file` that gets it. It is empty for a variable of the Compose files.
    pub env_file: String,
}

impl std::fmt::Debug for Fallback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Fallback({})", self.name)
    }
}

/// The settings from the command line and the environment. `COMPOSE_*` variables supply those that are not given.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The absolute working directory.
    pub working_directory: String,
    /// The client's variables.
    pub environment: Texts,
    /// `--file`.
    pub files: Vec<String>,
    /// `--project-name`.
    pub name: Option<String>,
    /// `--project-directory`.
    pub directory: Option<String>,
    /// `--env-file`.
    pub env_files: Vec<String>,
    /// `--profile`.
    pub profiles: Vec<String>,
    /// The services that the command names: they must exist, and their profiles are enabled.
    pub services: Vec<String>,
    /// Whether the project is a stack, whose name may have capitals. Without `name`, it and its objects stay unnamed.
    pub is_stack: bool,
    /// Whether the stack's files were written for Compose, so that nobody expects what Docker's stacks would do.
    pub is_protected: bool,
    /// The variables that the swarm keeps for the stack. They stand for its `.env`, and replace the values of any file.
    pub swarm_variables: Texts,
    /// In a protected stack, values that take precedence over the client's. Their `env_file` may be missing.
    pub fallbacks: Vec<Fallback>,
    /// Whether the load only finds out what the client lacks. Any `env_file` may then be missing, and the fallbacks only
    /// stand in for variables without a value.
    pub is_trial: bool,
    /// Whether the command only acts on existing containers. A missing `env_file` or `label_file` is then a warning.
    pub existing_only: bool,
    /// Leaves variables as they are written, for [`merged`](crate::merged).
    pub no_interpolation: bool,
    /// Leaves relative paths unresolved.
    pub no_path_resolution: bool,
    /// Skips the consistency checks.
    pub no_consistency: bool,
}

impl Options {
    /// Whether the loader notes how the files use variables.
    pub(crate) fn notes_variables(&self) -> bool {
        self.is_protected || !self.swarm_variables.is_empty()
    }

    /// Whether to warn where Docker's stacks read the files differently.
    pub(crate) fn compares_with_docker(&self) -> bool {
        self.is_stack && !self.is_protected
    }
}
