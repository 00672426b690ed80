//! Warnings about content that is stored unchanged but is probably a mistake.

/// Longer lines are keys and certificates, which normally end in a line ending.
const PASSWORD_BYTES: usize = 128;

/// Returns warnings about the content, without quoting any of it.
pub fn find(kind: &str, data: &[u8]) -> Vec<String> {
    let mut words = Vec::new();
    let mark = match data {
        [0xEF, 0xBB, 0xBF, ..] => "begins with a byte-order mark",
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => "is UTF-16, not UTF-8",
        _ => "",
    };
    if !mark.is_empty() {
        words.push(format!(
            "the {kind} {mark}, which programs in containers may not expect: save the file as UTF-8 without one"
        ));
    }
    if let Some(end) = end_of_password(data).filter(|_| kind == "secret") {
        words.push(format!(
            "the secret ends in a line ending ({end}), which is part of it: if it is a password, send it with printf %s \"$PASSWORD\""
        ));
    }
    if data.starts_with(b"#!") && first_line(data).ends_with(b"\r") {
        words.push(format!(
            "the {kind} is a script with Windows line endings (CR LF): containers will not find its interpreter, so save it with LF"
        ));
    }
    words
}

fn first_line(data: &[u8]) -> &[u8] {
    data.split(|byte| *byte == b'\n').next().unwrap_or(data)
}

/// Returns the name of the line ending if the file is one short word followed by one.
fn end_of_password(data: &[u8]) -> Option<&'static str> {
    let text = std::str::from_utf8(data).ok()?;
    let ends = [("\r\n", "CR LF"), ("\n", "LF"), ("\r", "CR")];
    let (word, name) = ends
        .iter()
        .find_map(|(end, name)| Some((text.strip_suffix(end)?, *name)))?;
    let is_word = !word.is_empty() && !word.contains(char::is_whitespace);
    (is_word && word.len() <= PASSWORD_BYTES).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_scripts_from_editors() {
        let check = |kind: &str, data: &[u8], expected: &[&str]| {
            let found = find(kind, data);
            assert_eq!(found.len(), expected.len(), "{found:?}");
            for (words, part) in found.iter().zip(expected) {
                assert!(words.contains(part), "{words}");
            }
        };
        check("secret", b"pass\r\n", &["(CR LF)"]);
        check("secret", b"pass\n", &["(LF)"]);
        check("secret", b"pass", &[]);
        check("secret", b"-----BEGIN KEY-----\nabc\n", &[]);
        check("secret", &[0xff, 0xfe, b'a', 0], &["is UTF-16"]);
        check(
            "secret",
            b"\xef\xbb\xbfpass\n",
            &["byte-order mark", "(LF)"],
        );
        check("config", b"a=1\n", &[]);
        check(
            "config",
            b"#!/bin/sh\r\necho\r\n",
            &["Windows line endings (CR LF)"],
        );
    }
}
