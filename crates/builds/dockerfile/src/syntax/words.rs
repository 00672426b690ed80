//! Splits a line into words.

use super::Heredoc;

/// Docker splits at these characters. It trims, and separates flags and pairs, at any Unicode whitespace.
pub(super) const BLANKS: [char; 5] = [' ', '\t', '\r', '\x0b', '\x0c'];

/// Returns the first word, and the rest without leading whitespace.
pub(super) fn first(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(BLANKS).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Splits at all whitespace, quoted or not.
pub(super) fn plain(text: &str) -> Vec<String> {
    text.split(BLANKS)
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns the first word as written, the same word without quotes and escapes, and the rest.
pub(super) fn first_quoted(text: &str, escape: char) -> (&str, String, &str) {
    let (mut chars, mut quote, mut bare) = (text.char_indices(), None, String::new());
    while let Some((at, c)) = chars.next() {
        match c {
            c if quote.is_none() && c.is_whitespace() => {
                return (&text[..at], bare, text[at..].trim_start());
            }
            '\'' | '"' if quote.is_none_or(|open| open == c) => quote = quote.xor(Some(c)),
            c if c == escape && quote != Some('\'') => bare.extend(chars.next().map(|(_, c)| c)),
            c => bare.push(c),
        }
    }
    (text, bare, "")
}

/// Splits at whitespace that is not quoted or escaped. The words stay as written.
pub(super) fn quoted(mut text: &str, escape: char) -> Vec<&str> {
    let mut words = Vec::new();
    while !text.is_empty() {
        let (word, _, rest) = first_quoted(text, escape);
        words.push(word);
        text = rest;
    }
    words
}

/// Like [`quoted`], but `<< EOF` and `$((1 << 2))` each count as one word.
pub(crate) fn shell_words(text: &str) -> Vec<String> {
    let (mut words, mut joins, mut arithmetic) = (Vec::<String>::new(), false, false);
    for word in quoted(text, '\\') {
        match words.last_mut() {
            Some(last) if joins || arithmetic => last.extend([" ", word]),
            _ => words.push(word.into()),
        }
        joins = matches!(
            word.trim_start_matches(|c: char| c.is_ascii_digit()),
            "<<" | "<<-"
        );
        arithmetic =
            (arithmetic || (word.contains("$((") && !word.contains('\''))) && !word.contains("))");
    }
    words
}

/// Returns the heredoc that a word opens, without its body.
pub(crate) fn heredoc(word: &str) -> Option<Heredoc> {
    let rest = word
        .trim_start_matches(|c: char| c.is_ascii_digit())
        .strip_prefix("<<")?;
    let (written, name, _) = first_quoted(
        rest.strip_prefix('-')
            .unwrap_or(rest)
            .trim_start_matches(BLANKS),
        '\\',
    );
    let sound = !name.is_empty() && !name.contains(['<', '\r']);
    sound.then(|| Heredoc {
        expand: written == name,
        name,
        strip_tabs: rest.starts_with('-'),
        raw: String::new(),
    })
}

/// Returns the strings of a JSON array, or `None` if the text is not an array.
pub(super) fn json(text: &str) -> Result<Option<Vec<String>>, String> {
    let Ok(values) = serde_json::from_str::<Vec<serde_json::Value>>(text) else {
        return Ok(None);
    };
    let words: Option<_> = values
        .iter()
        .map(|value| value.as_str().map(str::to_owned))
        .collect();
    words.map(Some).ok_or_else(|| "when using JSON array syntax, arrays must be comprised of strings only: put each word in double quotes".into())
}
