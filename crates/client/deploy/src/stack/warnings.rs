//! Prints each kind of a deploy's warnings once.

use console::session::Session;

/// The further names and values that a line lists.
const MAX_LISTED: usize = 8;

/// Whether a word is a key, a name, a path or a number, in which warnings of one kind differ.
fn is_value(word: &str) -> bool {
    let word = word.trim_end_matches([':', ',', ';', '.']);
    word.contains(|it: char| it.is_ascii_digit() || "/._\"".contains(it))
}

/// Shortens `services.db.ports` to `db`, if the same key of another service is among `known`.
fn service_of<'a>(word: &'a str, known: &[String]) -> &'a str {
    let split = |word: &'a str| word.strip_prefix("services.")?.rsplit_once('.');
    let is_known = |key: &str| known.iter().any(|it| it.ends_with(&format!(".{key}")));
    split(word)
        .filter(|(_, key)| is_known(key))
        .map_or(word, |(service, _)| service)
}

/// Merges the texts that differ only in such words. The first stays whole, and lists those of the others.
pub(super) fn merged(texts: impl IntoIterator<Item = String>) -> Vec<String> {
    let kind = |text: &str| {
        // A list in parentheses may have any length.
        let outside = text
            .split('(')
            .map(|part| part.split_once(')').map_or(part, |it| it.1));
        let words = outside.flat_map(str::split_whitespace);
        Vec::from_iter(words.filter(|it| !is_value(it)).map(str::to_owned))
    };
    let mut kinds = Vec::<(Vec<String>, String, Vec<String>)>::new();
    for text in texts {
        let own = kind(&text);
        let Some((_, first, others)) = kinds.iter_mut().find(|it| it.0 == own) else {
            kinds.push((own, text, Vec::new()));
            continue;
        };
        let trim = |word: &str| {
            word.trim_matches([':', ',', ';', '`', '(', ')', '\''])
                .to_owned()
        };
        let known = Vec::from_iter(first.split_whitespace().map(trim));
        for word in text.split_whitespace().filter(|it| is_value(it)).map(trim) {
            let short = service_of(&word, &known).to_owned();
            if !known.contains(&word) && !others.contains(&short) {
                others.push(short);
            }
        }
    }
    let line = |(_, first, others): (_, String, Vec<String>)| match others.is_empty() {
        true => first,
        false => format!(
            "{first} (likewise: {})",
            notation::text::listed(others, MAX_LISTED)
        ),
    };
    kinds.into_iter().map(line).collect()
}

/// Prints the warnings that the console has held back, and returns them. It goes on holding the later ones.
pub(super) fn flush(session: &Session) -> Vec<String> {
    let lines = merged(session.console.take_warnings());
    lines.iter().for_each(|line| session.console.line_err(line));
    session.console.hold_warnings();
    lines
}
