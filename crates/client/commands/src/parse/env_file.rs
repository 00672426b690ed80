//! Parses env files by Docker's rules, and warns about lines that are probably mistakes.

use client::{Error, Result, text};
use std::path::Path;

/// A file with more suspicious lines is probably in another format, so the rest are only counted.
const MAX_WARNINGS: usize = 5;

/// The variables in a file, and warnings about lines that are probably mistakes.
#[derive(Debug, Default, PartialEq)]
pub struct EnvFile {
    /// The variables as `NAME=value`.
    pub variables: Vec<String>,
    /// Warnings with file and line. They contain no values, which may be secret.
    pub warnings: Vec<String>,
}

/// Reads an env file. Empty lines and lines starting with `#` are ignored, and a name alone takes its value from the
/// environment. Everything after `=` is the value.
pub fn read(path: &Path) -> Result<EnvFile> {
    read_as(&VARIABLES, path)
}

/// Reads a label file by the same rules, except that a name alone has an empty value.
pub(crate) fn read_labels(path: &Path) -> Result<EnvFile> {
    read_as(&LABELS, path)
}

struct Kind {
    name: &'static str,
    short: &'static str,
    /// Returns the value for a name without `=`.
    alone: fn(&str) -> Option<String>,
}

const VARIABLES: Kind = Kind {
    name: "environment",
    short: "env",
    alone: |name| std::env::var(name).ok(),
};
const LABELS: Kind = Kind {
    name: "label",
    short: "label",
    alone: |_| Some(String::new()),
};

fn read_as(kind: &Kind, path: &Path) -> Result<EnvFile> {
    let bytes = std::fs::read(path).map_err(|source| Error::File {
        what: format!("cannot read the {} file {}", kind.name, path.display()),
        source,
    })?;
    let file = path.display().to_string();
    let text = text::decode(&bytes)
        .map_err(|why| Error::Usage(format!("invalid {} file ({file}): {why}", kind.short)))?;
    parse(kind, &file, &text)
}

fn parse(kind: &Kind, file: &str, text: &str) -> Result<EnvFile> {
    let mut read = EnvFile::default();
    let mut suspicious = 0;
    for (index, line) in text.lines().enumerate() {
        let location = format!("{file}:{}", index + 1);
        let line = line.strip_suffix('\r').unwrap_or(line).trim_start();
        // A line that looks like a comment may hide variables after a bare CR, which is not a line ending here.
        let warning = if line.contains('\r') {
            Some(
                "has bare CR line endings, which are not recognized: save the file with LF"
                    .to_owned(),
            )
        } else {
            None
        };
        let warning = if line.is_empty() || line.starts_with('#') {
            warning
        } else {
            let variable = variable(kind, line).map_err(|why| {
                Error::Usage(format!("invalid {} file ({location}): {why}", kind.short))
            })?;
            read.variables.extend(variable);
            warning.or_else(|| likely_mistake(line))
        };
        if let Some(warning) = warning {
            suspicious += 1;
            if suspicious <= MAX_WARNINGS {
                read.warnings.push(format!("{location}: {warning}"));
            }
        }
    }
    if let Some(more @ 1..) = suspicious.checked_sub(MAX_WARNINGS) {
        read.warnings
            .push(format!("{file}: and {more} more like these"));
    }
    Ok(read)
}

fn variable(kind: &Kind, line: &str) -> std::result::Result<Option<String>, String> {
    let (name, value) = match line.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (line, None),
    };
    if name.is_empty() {
        return Err("no variable name before the =".to_owned());
    }
    if name.contains(char::is_whitespace) {
        return Err(format!("variable '{name}' contains whitespaces"));
    }
    Ok(match value {
        Some(_) => Some(line.to_owned()),
        None => (kind.alone)(name).map(|value| format!("{name}={value}")),
    })
}

/// Warns about the parts of a value that shells and Compose would strip, but Docker keeps.
fn likely_mistake(line: &str) -> Option<String> {
    let (name, value) = line.split_once('=')?;
    let bare = value.trim();
    let quoted = |quote: char| bare.len() > 1 && bare.starts_with(quote) && bare.ends_with(quote);
    let what = if quoted('"') || quoted('\'') {
        "the quotes are"
    } else if value.contains(" #") || value.contains("\t#") {
        "the # and the text after it are"
    } else if value.ends_with([' ', '\t']) {
        "the trailing blanks are"
    } else {
        return None;
    };
    Some(format!("{what} part of the value of {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, variables: &[&str], warnings: &[&str]) {
        let read = parse(&VARIABLES, "f", text).unwrap();
        assert_eq!(read.variables, variables, "{text:?}");
        assert_eq!(read.warnings, warnings, "{text:?}");
    }

    #[test]
    fn values_are_kept_verbatim_and_mistakes_reported() {
        check(
            "# words\n\nA=1\r\n  B=x y\nSTARLING_TEST_NOT_SET\n",
            &["A=1", "B=x y"],
            &[],
        );
        check(
            "A=\"x\"\nB='x'\nC=x  \nD=x # y\nE=\"\nF=a#b\n",
            &["A=\"x\"", "B='x'", "C=x  ", "D=x # y", "E=\"", "F=a#b"],
            &[
                "f:1: the quotes are part of the value of A",
                "f:2: the quotes are part of the value of B",
                "f:3: the trailing blanks are part of the value of C",
                "f:4: the # and the text after it are part of the value of D",
            ],
        );
    }

    #[test]
    fn lines_that_end_in_cr_alone_are_one_line() {
        let why = "f:1: has bare CR line endings, which are not recognized: save the file with LF";
        check("# a\rA=1\rB=2\r", &[], &[why]);
        check("A=1\rB=2\r", &["A=1\rB=2"], &[why]);
    }

    #[test]
    fn excess_warnings_are_counted() {
        let read = parse(&VARIABLES, "f", &"A=x \n".repeat(7)).unwrap();
        assert_eq!(read.warnings.len(), MAX_WARNINGS + 1);
        assert_eq!(read.warnings[MAX_WARNINGS], "f: and 2 more like these");
    }

    #[test]
    fn errors_name_file_and_line() {
        let refused = |text: &str| parse(&VARIABLES, "f", text).unwrap_err().to_string();
        assert_eq!(
            refused("A=1\nexport B=1\n"),
            "invalid env file (f:2): variable 'export B' contains whitespaces"
        );
        assert!(refused("\n\n=secret").ends_with("(f:3): no variable name before the ="));
    }

    #[test]
    fn a_file_of_windows_reads_like_any_other() {
        let path = std::env::temp_dir().join(format!("starling-env-{}", std::process::id()));
        let utf16 = "\u{feff}A=1\r\nB=2\r\n".encode_utf16();
        std::fs::write(&path, utf16.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
        assert_eq!(read(&path).unwrap().variables, ["A=1", "B=2"]);
        std::fs::remove_file(&path).unwrap();
        let why = read(&path).unwrap_err().to_string();
        assert!(why.contains("cannot read the environment file"), "{why}");
    }
}
