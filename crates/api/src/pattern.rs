//! Image name patterns in the syntax of Go's `path.Match`, which Docker uses: `team/*:1.?`, `app:[^a-z]*`.

use std::fmt::Write as _;
use std::iter::Peekable;
use std::str::Chars;

use regex::RegexSet;

use crate::ApiError;

/// Patterns that match whole names. `*` and `?` stand for anything but a slash.
pub(crate) struct Patterns(RegexSet);

impl Patterns {
    /// Reads the values of `filter`.
    pub(crate) fn read(filter: &str, values: &[&str]) -> Result<Self, ApiError> {
        let advice = |_| r"syntax error in pattern (write a literal [ as \[)".to_owned();
        crate::filter::compile(filter, values, translate, advice).map(Self)
    }

    pub(crate) fn is_match(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

fn translate(pattern: &str) -> Option<String> {
    let mut regex = r"(?s)\A".to_owned();
    let mut rest = pattern.chars().peekable();
    while let Some(character) = rest.next() {
        match character {
            '*' => regex.push_str("[^/]*"),
            '?' => regex.push_str("[^/]"),
            '[' => class(&mut rest, &mut regex)?,
            '\\' => regex.push_str(&regex::escape(rest.next()?.encode_utf8(&mut [0; 4]))),
            plain => regex.push_str(&regex::escape(plain.encode_utf8(&mut [0; 4]))),
        }
    }
    regex.push_str(r"\z");
    Some(regex)
}

/// Translates the rest of `[a-z]` after its opening bracket. A class has at least one range.
fn class(rest: &mut Peekable<Chars<'_>>, regex: &mut String) -> Option<()> {
    regex.push('[');
    if rest.next_if_eq(&'^').is_some() {
        regex.push('^');
    }
    let mut is_empty = true;
    while is_empty || rest.next_if_eq(&']').is_none() {
        is_empty = false;
        let low = bound(rest)?;
        let high = match rest.next_if_eq(&'-') {
            Some(_) => bound(rest)?,
            None => low,
        };
        let (low, high) = (u32::from(low), u32::from(high));
        write!(regex, r"\u{{{low:x}}}-\u{{{high:x}}}").ok()?;
    }
    regex.push(']');
    Some(())
}

fn bound(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    match rest.next()? {
        '-' | ']' => None,
        '\\' => rest.next(),
        plain => Some(plain),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_as_in_go() {
        for (pattern, name, want) in [
            ("busybox", "busybox", true),
            ("busy", "busybox", false),
            ("busy*", "busybox:1.36", true),
            ("*box", "team/busybox", false),
            ("*/*box", "team/busybox", true),
            ("app:?", "app:1", true),
            ("app:?", "app:10", false),
            ("app:[0-9]", "app:7", true),
            ("app:[^0-9]", "app:7", false),
            ("app:[^0-9]*", "app:latest", true),
            (r"app\:[\]a]", "app:a", true),
            ("a.p", "app", false),
            ("", "app", false),
        ] {
            let matches = Patterns::read("reference", &[pattern])
                .unwrap()
                .is_match(name);
            assert_eq!(matches, want, "{pattern} {name}");
        }
        for malformed in ["[", "[]a]", "[a", "[-]", "[z-a]", "a\\"] {
            let error = Patterns::read("reference", &[malformed]).err().unwrap();
            assert_eq!(error.status, http::StatusCode::BAD_REQUEST, "{malformed}");
        }
    }
}
