//! The ways in which a line is cut into words.

use super::Heredoc;

/// Docker cuts at these; but it trims, and parts flags and pairs, at all of Unicode's spaces.
pub(super) const BLANKS: [char; 5] = [' ', '\t', '\r', '\x0b', '\x0c'];

/// The first word, and what follows the blanks behind it.
pub(super) fn first(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(BLANKS).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// At every blank, quoted or not.
pub(super) fn plain(text: &str) -> Vec<String> {
    text.split(BLANKS)
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// The first word as written, the same without its quotes and escapes, and the rest.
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

/// At blanks that are not quoted or escaped; the words stay as written.
pub(super) fn quoted(mut text: &str, escape: char) -> Vec<&str> {
    let mut words = Vec::new();
    while !text.is_empty() {
        let (word, _, rest) = first_quoted(text, escape);
        words.push(word);
        text = rest;
    }
    words
}

/// As [`quoted`], with `<< EOF` as one word, and `$((1 << 2))` too.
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

/// The heredoc that a word opens, still without its text.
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

/// The words of a JSON array; none if it is no array.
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
