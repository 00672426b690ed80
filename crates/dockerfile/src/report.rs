//! Errors and warnings, with their place in the file.

/// Lines shown before and after the ones that are meant, as buildx does.
const LINES_AROUND: usize = 2;
/// Letters in which a slip differs from what was meant.
const MAX_SLIP: usize = 2;
/// Bytes of a name for which a like one is looked for; comparing takes their square.
const MAX_COMPARED: usize = 64;

/// ` (did you mean X?)` with `mark` before the nearest name, or nothing.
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
        (distance <= MAX_SLIP.min(word.len() / 2))
            .then(|| (distance, format!(" (did you mean {mark}{name}?)")))
    });
    near.min().unwrap_or_default().1
}

/// A range of lines, counted from 1, both ends included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lines {
    /// The first.
    pub start: usize,
    /// The last.
    pub end: usize,
}

impl Lines {
    pub(crate) fn error(self, message: impl Into<String>) -> Error {
        Error {
            message: message.into(),
            lines: Some(self),
        }
    }

    /// These lines of a file, marked by `>>>` among their neighbours.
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
    /// Docker's words, then what to do.
    pub message: String,
    /// Where, if it is about a place.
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
    /// Where.
    pub lines: Lines,
    /// `StageNameCasing`.
    pub rule: &'static str,
    /// What the rule asks for in general.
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
