//! Decodes text files, including those saved on Windows, and makes other people's text safe for a terminal.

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

/// Two lowercase hexadecimal digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes UTF-8 with or without a byte-order mark, and UTF-16 with one. The error for other input gives the location.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => utf8(rest)?,
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => utf8(bytes)?,
    };
    match text.find('\0') {
        Some(at) => Err(format!(
            "line {} has NUL bytes, which suggests UTF-16 without a byte-order mark: save the file as UTF-8",
            line_of(text.as_bytes(), at)
        )),
        None => Ok(text),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    let text = std::str::from_utf8(bytes).map_err(|err| {
        let line = line_of(bytes, err.valid_up_to());
        format!("line {line} is not UTF-8: save the file as UTF-8")
    })?;
    Ok(text.to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let units = pairs.iter().map(|pair| unit(*pair));
    let text: Option<String> = char::decode_utf16(units).map(Result::ok).collect();
    text.filter(|_| rest.is_empty()).ok_or_else(|| {
        "it has a UTF-16 byte-order mark but is not valid UTF-16: save the file as UTF-8".to_owned()
    })
}

/// Returns the 1-based line number of a byte offset.
fn line_of(bytes: &[u8], at: usize) -> usize {
    let before = bytes.iter().take(at);
    before.filter(|byte| **byte == b'\n').count() + 1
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
        }
        assert_eq!(decode(b"").unwrap(), "");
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
            (b"\xff\xfea", "is not valid UTF-16"),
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
