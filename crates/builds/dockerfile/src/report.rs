//! Errors and warnings, with their location in the file.

/// The number of context lines shown before and after the marked lines, as in buildx.
const LINES_AROUND: usize = 2;
/// The maximum edit distance between a typo and the intended name.
const MAX_EDIT_DISTANCE: usize = 2;
/// The maximum length in bytes of a name for which a suggestion is sought. Comparison takes quadratic time.
const MAX_COMPARED: usize = 64;

/// Returns ` (did you mean X?)` with `mark` before the closest name, or an empty string.
pub(crate) fn did_you_mean(
    word: &str,
    mark: &str,
    names: impl IntoIterator<Item = impl AsRef<str>>,
) -> String {
    let near = names.into_iter().filter_map(|name| {
        let name = name.as_ref();
        let comparable = name != word && name.len().max(word.len()) <= MAX_COMPARED;
        let distance =
            comparable.then(|| strsim::osa_distance(&word.to_lowercase(), &name.to_lowercase()))?;
        (distance <= MAX_EDIT_DISTANCE.min(word.len() / 2))
            .then(|| (distance, format!(" (did you mean {mark}{name}?)")))
    });
    near.min().unwrap_or_default().1
}

/// A range of lines, counted from 1, both ends included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lines {
    /// The first line.
    pub start: usize,
    /// The last line.
    pub end: usize,
}

impl Lines {
    pub(crate) fn error(self, message: impl Into<String>) -> Error {
        Error {
            message: message.into(),
            lines: Some(self),
        }
    }

    /// Formats these lines of a file with their context, marked by `>>>`.
    pub fn excerpt(self, file_name: &str, file: &[u8]) -> String {
        const RULE: &str = "--------------------\n";
        let shown = self.start.saturating_sub(LINES_AROUND)..=self.end.saturating_add(LINES_AROUND);
        let mut out = format!("{file_name}:{}\n{RULE}", self.start);
        let text = crate::text::decode(file).unwrap_or_default();
        for (number, line) in (1..)
            .zip(text.lines())
            .filter(|(number, _)| shown.contains(number))
        {
            let mark = if (self.start..=self.end).contains(&number) {
                ">>>"
            } else {
                "   "
            };
            out += &format!(" {number:3} | {mark} {line}\n");
        }
        out + RULE
    }
}

/// Why a Dockerfile cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Docker's message, followed by advice.
    pub message: String,
    /// The location, if the error has one.
    pub lines: Option<Lines>,
}

impl Error {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            lines: None,
        }
    }
}

/// What a check found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The location.
    pub lines: Lines,
    /// The rule's name, such as `StageNameCasing`.
    pub rule: &'static str,
    /// A general description of the rule.
    pub description: &'static str,
    /// Where the rule is explained.
    pub url: String,
    /// What is wrong here.
    pub message: String,
}

impl Warning {
    /// `Rule: text (line N)`.
    pub fn short(&self) -> String {
        format!(
            "{}: {} (line {})",
            self.rule, self.message, self.lines.start
        )
    }
}
