//! What the loader is given.

use crate::Texts;

/// The client's files.
pub trait Files {
    /// The bytes at an absolute path, or of standard input for `-`. `None` if there is no such file.
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String>;

    /// The same as text. Who knows more encodings than UTF-8 reads them here.
    fn text(&self, path: &str) -> Result<Option<String>, String> {
        let text = self.read(path)?.map(String::from_utf8).transpose();
        text.map_err(|_| "it is not UTF-8".to_owned())
    }
}

/// Texts by their absolute paths.
impl Files for Texts {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(self.get(path).cloned().map(String::into_bytes))
    }
}

/// What the command line and its surroundings say. The variables `COMPOSE_*` stand in for what is not given.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Absolute.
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
    /// The project is a stack, whose name may have capitals. Without `name`, it and its parts get no names.
    pub is_stack: bool,
    /// The command is about containers that are there: an `env_file` or a `label_file` that is gone is only a warning.
    pub makes_nothing: bool,
    /// Leaves variables as they are written, for [`merged`](crate::merged).
    pub no_interpolation: bool,
    /// Leaves relative paths so.
    pub no_path_resolution: bool,
    /// Does not check that the parts fit together.
    pub no_consistency: bool,
}
