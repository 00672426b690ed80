//! The arguments of Dockerfile instructions: words with quotes, pairs, JSON arrays, durations.

use super::variables::{Then, expand};

/// Expands variables and splits the text into words.
pub(super) fn words(text: &str, env: &[String]) -> Result<Vec<String>, String> {
    notation::words::split_arguments(&expand(text, env, Then::Words)?)
}

/// Parses a JSON array of strings. Returns `None` for anything else.
pub(super) fn json_words(text: &str) -> Option<Vec<String>> {
    serde_json::from_str(text).ok()
}

/// `a=b c="d e"`, or the old form `a b c` that sets `a` to `b c`.
pub(super) fn pairs(text: &str, env: &[String]) -> Result<Vec<(String, String)>, String> {
    let first = text.split_whitespace().next().unwrap_or_default();
    if !first.contains('=') {
        let (name, value) = text
            .split_once(char::is_whitespace)
            .ok_or("a name must have a value")?;
        return Ok(vec![(
            words(name, env)?.concat(),
            expand(value.trim(), env, Then::Whole)?,
        )]);
    }
    let pair = |word: String| match word.split_once('=') {
        Some(("", _)) => Err(format!("a name is empty in {word:?}")),
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(format!(
            "Syntax error - can't find = in {word:?}. Must be of the form: name=value"
        )),
    };
    words(text, env)?.into_iter().map(pair).collect()
}

/// Go's durations: `1m30s`, `1.5h`, `300ms`.
pub(super) fn duration_nanos(text: &str) -> Option<u64> {
    let nanos = notation::units::parse_duration(text).ok()?;
    u64::try_from(nanos).ok().filter(|nanos| *nanos > 0)
}
