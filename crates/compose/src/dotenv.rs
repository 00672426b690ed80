//! `.env`, `env_file` and `label_file`. Messages never quote a line of these files, because it may be a secret.

use crate::interpolate::{LookUp, expand};
use crate::yaml::SourceLocation;
use crate::{Error, Texts, Warning};

/// Reads variable files. Later files override earlier ones.
pub(crate) struct Reader<'a> {
    /// A lookup that takes precedence over the files.
    pub(crate) outer: LookUp<'a>,
    pub(crate) warnings: &'a mut Vec<Warning>,
    pub(crate) values: Texts,
}

impl Reader<'_> {
    /// Reads one file. In a raw file, everything after `=` is the value.
    pub(crate) fn read(&mut self, file: &str, text: &str, is_raw: bool) -> Result<(), Error> {
        let text = text
            .trim_start_matches('\u{feff}')
            .replace("\r\n", "\n")
            .replace('\r', "\n");
        let mut lines = (1..).zip(text.lines());
        while let Some((number, line)) = lines.next() {
            let line = line.trim_start();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let location = SourceLocation {
                file: file.into(),
                line: number,
            };
            let line = line
                .strip_prefix("export")
                .filter(|it| it.starts_with([' ', '\t']))
                .unwrap_or(line);
            let parts = line.split_once(|c| c == '=' || (c == ':' && !is_raw));
            let name = parts.map_or(line, |it| it.0).trim();
            if name.is_empty()
                || !name
                    .chars()
                    .all(|c| c.is_alphanumeric() || "_.-[]/".contains(c))
            {
                return Err(location.error(
                    "this is not NAME=value: a name may contain only letters, digits and _ . -",
                ));
            }
            let value = match parts {
                None => (self.outer)(name),
                Some((_, value)) if is_raw => Some(value.to_owned()),
                Some((_, value)) => {
                    let look_up =
                        |name: &str| (self.outer)(name).or_else(|| self.values.get(name).cloned());
                    let value = unquote(value.trim_start(), lines.by_ref().map(|it| it.1));
                    let value =
                        value.and_then(|it| expand(&it, &look_up, &location, self.warnings));
                    Some(value.map_err(|why| location.error(why))?)
                }
            };
            self.values
                .extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok(())
    }
}

/// Unquotes the value that starts with `first`. Literal dollar signs are escaped as `$$`.
fn unquote<'a>(first: &'a str, mut more: impl Iterator<Item = &'a str>) -> Result<String, String> {
    let mut chars = first.chars();
    let Some(quote @ ('"' | '\'')) = chars.next() else {
        return Ok(first
            .split_once(" #")
            .map_or(first, |it| it.0)
            .trim_end()
            .to_owned());
    };
    let mut value = String::new();
    loop {
        match chars.next() {
            None => {
                chars = more.next().ok_or("unterminated quoted value")?.chars();
                value.push('\n');
            }
            Some(c) if c == quote => break,
            Some('$') if quote == '\'' => value += "$$",
            Some('\\') => {
                value += match (quote, chars.clone().next()) {
                    ('\'', Some('\'')) => "'",
                    ('\'', Some('\\')) => "\\\\",
                    ('"', Some('"')) => "\"",
                    ('"', Some('\\')) => "\\",
                    ('"', Some('$')) => "$$",
                    ('"', Some('n')) => "\n",
                    ('"', Some('r')) => "\r",
                    ('"', Some('t')) => "\t",
                    _ => {
                        value.push('\\');
                        continue;
                    }
                };
                chars.next();
            }
            Some(c) => value.push(c),
        }
    }
    match chars.as_str().trim_start().chars().next() {
        None | Some('#') => Ok(value),
        Some(_) => Err(
            "unexpected text after the closing quote: put the whole value in one pair of quotes"
                .to_owned(),
        ),
    }
}
