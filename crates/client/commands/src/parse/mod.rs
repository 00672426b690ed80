//! Parsers that convert structured flag values to API types.

pub mod env_file;
pub(crate) mod gpus;
pub mod lists;
pub mod mount;
pub mod network;
pub mod publish;

pub use notation::words;

/// The one line of a file, apart from blank ones. Returns `None` if it has several.
pub(crate) fn only_line(text: &str) -> Option<&str> {
    let lines = || text.split(['\r', '\n']);
    let mut filled = lines().filter(|it| !it.trim().is_empty());
    let first = filled.next().or_else(|| lines().next());
    first.filter(|_| filled.next().is_none())
}

/// Splits a CSV line. A quoted field may contain commas, and two quotes in it stand for one.
pub fn csv(line: &str) -> Result<Vec<String>, String> {
    let mut fields = Vec::new();
    let mut rest = line;
    loop {
        let (field, tail) = if let Some(quoted) = rest.strip_prefix('"') {
            quoted_field(quoted, line)?
        } else {
            plain_field(rest)
        };
        fields.push(field);
        match tail {
            Some(tail) => rest = tail,
            None => return Ok(fields),
        }
    }
}

fn plain_field(text: &str) -> (String, Option<&str>) {
    text.split_once(',').map_or_else(
        || (text.to_owned(), None),
        |(field, tail)| (field.to_owned(), Some(tail)),
    )
}

fn quoted_field<'a>(text: &'a str, line: &str) -> Result<(String, Option<&'a str>), String> {
    let mut field = String::new();
    let mut rest = text;
    loop {
        let quote = rest
            .find('"')
            .ok_or_else(|| format!("a quote is not closed in {line:?}"))?;
        field.push_str(&rest[..quote]);
        rest = &rest[quote + 1..];
        match rest.chars().next() {
            Some('"') => {
                field.push('"');
                rest = &rest[1..];
            }
            Some(',') => return Ok((field, Some(&rest[1..]))),
            None => return Ok((field, None)),
            Some(_) => return Err(format!("text follows a closed quote in {line:?}")),
        }
    }
}

/// Parses a boolean as Go's ParseBool does.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses the value of a boolean flag, as in `--flag=false`.
pub fn flag(text: &str) -> Result<bool, String> {
    boolean(text).ok_or_else(|| format!("{text:?} is neither true nor false"))
}

/// Parses a size, or -1 for unlimited.
pub(crate) fn bytes_or_unlimited(text: &str) -> Result<i64, String> {
    if text == "-1" {
        Ok(-1)
    } else {
        notation::units::parse_bytes(text)
    }
}

/// Parses a number as Go's ParseUint with base 0 does: decimal, 0x hexadecimal, 0 or 0o octal, 0b binary.
pub fn unsigned(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a whole number of zero or more");
    let lower = text.to_ascii_lowercase();
    let (digits, base) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', b'b', ..] => (&lower[2..], 2),
        [b'0', _, ..] => (&lower[1..], 8),
        _ => (lower.as_str(), 10),
    };
    if digits.starts_with('+') {
        Err(wrong())
    } else {
        u64::from_str_radix(digits, base).map_err(|_| wrong())
    }
}

/// Parses flags as Docker does: the last of a repeated flag wins, and the next word is its value, even `-1`.
pub fn read_as_docker(command: clap::Command) -> clap::Command {
    command
        .args_override_self(true)
        .mut_args(|arg| {
            let takes_next_word = arg.get_action().takes_values()
                && !arg.is_positional()
                && !arg.is_require_equals_set();
            if takes_next_word {
                arg.allow_hyphen_values(true)
            } else {
                arg
            }
        })
        .mut_subcommands(read_as_docker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields() {
        assert_eq!(csv("a=b,c").unwrap(), ["a=b", "c"]);
        assert_eq!(
            csv(r#"a,"volume-opt=o=x,y ""z""",b"#).unwrap(),
            ["a", r#"volume-opt=o=x,y "z""#, "b"]
        );
        assert_eq!(csv("").unwrap(), [""]);
        assert!(csv("\"a").is_err() && csv("\"a\"b").is_err());
    }

    #[test]
    fn numbers() {
        assert_eq!(
            (
                unsigned("10"),
                unsigned("0x10"),
                unsigned("010"),
                unsigned("0")
            ),
            (Ok(10), Ok(16), Ok(8), Ok(0))
        );
        for text in ["", "-1", "+1", "a", "1.5", "99999999999999999999"] {
            assert!(unsigned(text).is_err(), "{text}");
        }
    }
}
