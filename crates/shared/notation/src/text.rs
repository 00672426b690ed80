//! Decodes text files, including those saved on Windows, and makes other people's text safe for a terminal.

use encoding_rs::UTF_8;

/// Whether a character controls a terminal, or the layout of what follows it, as by reversing its direction.
pub fn is_control(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Makes text one line that cannot control a terminal: line breaks and tabs become spaces, other control characters `?`.
pub fn printable(text: &str) -> String {
    printable_lines(text).replace(['\r', '\n', '\t'], " ")
}

/// Like [`printable`], but keeps line breaks and tabs.
pub fn printable_lines(text: &str) -> String {
    let shown = |(at, letter): (usize, char)| {
        let is_layout = matches!(letter, '\n' | '\t') || text[at..].starts_with("\r\n");
        match is_control(letter) && !is_layout {
            true => '?',
            false => letter,
        }
    };
    text.char_indices().map(shown).collect()
}

/// Names the first `limit` items and counts the others: `a, b and 3 more`.
pub fn listed(items: impl IntoIterator<Item = impl AsRef<str>>, limit: usize) -> String {
    let mut items = items.into_iter();
    let first = items
        .by_ref()
        .take(limit)
        .map(|item| item.as_ref().to_owned());
    let names = Vec::from_iter(first).join(", ");
    match items.count() {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// Two lowercase hexadecimal digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes UTF-8 with or without a byte-order mark, and UTF-16 with one. The error for other input gives the location.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_except(bytes, |_| false)
}

/// Like [`decode`], but a line that `is_ignored`, such as a comment, may be in any encoding.
pub fn decode_except(bytes: &[u8], is_ignored: fn(&str) -> bool) -> Result<String, String> {
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    let is_invalid =
        |line: &str| has_errors && line.contains(char::REPLACEMENT_CHARACTER) && !is_ignored(line);
    let (index, fault) = if let Some(index) = text.lines().position(is_invalid) {
        let expected = if encoding == UTF_8 {
            "is not UTF-8"
        } else {
            "is not valid UTF-16"
        };
        (index, expected)
    } else if let Some(index) = text.lines().position(|line| line.contains('\0')) {
        (
            index,
            "has NUL bytes, which suggests UTF-16 without a byte-order mark",
        )
    } else {
        return Ok(text.into_owned());
    };
    Err(format!(
        "line {} {fault}: save the file as UTF-8",
        index + 1
    ))
}

/// Like [`decode`], for a file that is only searched. Invalid bytes become U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_editors_write() {
        let utf16 = |mark: [u8; 2], bytes: fn(u16) -> [u8; 2]| {
            let text = "A=ü\r\n".encode_utf16().flat_map(bytes);
            mark.into_iter().chain(text).collect::<Vec<u8>>()
        };
        for bytes in [
            "A=ü\r\n".as_bytes().to_vec(),
            "\u{feff}A=ü\r\n".as_bytes().to_vec(),
            utf16([0xFF, 0xFE], u16::to_le_bytes),
            utf16([0xFE, 0xFF], u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), "A=ü\r\n");
            assert_eq!(decode_lossy(&bytes), "A=ü\r\n");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn only_the_first_mark_is_removed() {
        let text = "\u{feff}a\u{fffd}\r\n";
        assert_eq!(decode(format!("\u{feff}{text}").as_bytes()).unwrap(), text);
    }

    #[test]
    fn ignored_lines_may_have_any_encoding() {
        let read = |bytes| decode_except(bytes, |line| line.starts_with('#'));
        assert_eq!(read(b"#\xfc\na").unwrap(), "#\u{fffd}\na");
        assert!(read(b"#\xfc\n\xfc").unwrap_err().starts_with("line 2 "));
        assert_eq!(decode_lossy(b"\xfc\na"), "\u{fffd}\na");
    }

    #[test]
    fn a_long_list_ends_with_a_count() {
        let lists = [0, 2, 4].map(|length| listed(&["a", "b", "c", "d"][..length], 2));
        assert_eq!(lists, ["", "a, b", "a, b and 2 more"]);
    }

    #[test]
    fn hex_keeps_leading_zeros() {
        assert_eq!(hex(&[0, 0x0a, 0xff]), "000aff");
    }

    #[test]
    fn invalid_text_is_located() {
        for (bytes, why) in [
            (&b"a\nb\xfc\n"[..], "line 2 is not UTF-8"),
            (b"A\0=\0", "line 1 has NUL bytes"),
            (b"\0A\0=", "line 1 has NUL bytes"),
            (b"\xff\xfea", "is not valid UTF-16"),
            (b"\xff\xfe\n\0\0\xdc", "line 2 is not valid UTF-16"),
        ] {
            let text = decode(bytes).unwrap_err();
            assert!(text.contains(why), "{text}");
        }
    }

    #[test]
    fn control_characters_are_replaced() {
        let text = "ü\x1b]0;T\x07\u{9b}2K\rfake\r\n\ta\x7f\n";
        assert_eq!(printable_lines(text), "ü?]0;T??2K?fake\r\n\ta?\n");
        assert_eq!(printable(text), "ü?]0;T??2K?fake   a? ");
        assert_eq!(printable("a\u{202e}b\u{2067}\u{2028}שלום"), "a?b??שלום");
    }
}
