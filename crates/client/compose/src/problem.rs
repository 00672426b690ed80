//! Errors and warnings.

use std::fmt;

/// Why a project cannot be loaded or converted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No file was named, and none was found. Commands that need only a project's name can continue.
    #[error(
        "no configuration file provided: there is no compose.yaml or docker-compose.yml in {0} or above it"
    )]
    NoFile(String),
    /// A message, which starts with the file and line if they are known.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    /// Creates an error with this message.
    pub fn new(message: impl Into<String>) -> Self {
        Self::Invalid(message.into())
    }
}

/// A setting that does not take effect as written, or that is probably a mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// A key (`services.web.gpus`) or a location (`/app/compose.yaml:7`).
    pub about: String,
    /// What happens, and what to do.
    pub message: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.about, self.message)
    }
}

/// Collects a converter's warnings and errors for the keys below one path.
pub struct Remarks<'a> {
    path: String,
    warnings: &'a mut Vec<Warning>,
}

impl<'a> Remarks<'a> {
    /// Creates a collector for the keys below `path`, such as `services.web`.
    pub fn new(path: impl Into<String>, warnings: &'a mut Vec<Warning>) -> Self {
        Self {
            path: path.into(),
            warnings,
        }
    }

    /// Warns about a key, once.
    pub fn warn(&mut self, key: &str, message: impl Into<String>) {
        let warning = Warning {
            about: format!("{}.{key}", self.path),
            message: message.into(),
        };
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Warns that a key has no effect, if it is given.
    pub fn ignore<T: Default + PartialEq>(&mut self, key: &str, value: &T, why: &str) {
        if *value != T::default() {
            self.warn(key, format!("ignored: {why}"));
        }
    }

    /// Fails if the key is given.
    pub fn refuse<T: Default + PartialEq>(
        &self,
        key: &str,
        value: &T,
        why: &str,
    ) -> Result<(), Error> {
        match *value == T::default() {
            true => Ok(()),
            false => Err(self.error(key, why)),
        }
    }

    /// Creates an error about a key.
    pub fn error(&self, key: &str, why: impl fmt::Display) -> Error {
        Error::new(format!("{}.{key}: {why}", self.path))
    }
}

/// `; did you mean "x"?` if `given` looks like a typo of one of `known`, or else an empty string.
pub(crate) fn suggestion<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let lower = given.to_lowercase();
    let distances = known
        .into_iter()
        .map(|word| (strsim::osa_distance(&lower, word), word));
    match distances.min() {
        Some((distance, word)) if distance <= word.len().div_ceil(4) => {
            format!("; did you mean {word:?}?")
        }
        _ => String::new(),
    }
}
