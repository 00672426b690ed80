//! Paths as strings, with `/` as the separator.

/// Returns the shortest equivalent path, like Go's `path.Clean`: `.` for an empty path, and no `..` above the root.
pub fn clean(path: &str) -> String {
    let absolute = path.starts_with('/');
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if absolute || parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    match parts.join("/") {
        joined if absolute => format!("/{joined}"),
        joined if joined.is_empty() => ".".into(),
        joined => joined,
    }
}

/// Resolves `path` against `directory`. The result is absolute and clean.
pub fn absolute(directory: &str, path: &str) -> String {
    let directory = if path.starts_with('/') { "" } else { directory };
    clean(&format!("/{directory}/{path}"))
}

/// The byte that an escape at the start of `text` stands for. Only a backslash and bytes beyond ASCII are escaped, so
/// that names such as systemd's `a\x2db` stay as they are.
fn escaped_byte(text: &[u8]) -> Option<u8> {
    let digits = std::str::from_utf8(text.strip_prefix(br"\x")?.get(..2)?).ok()?;
    let byte = u8::from_str_radix(digits, 16).ok()?;
    (byte == b'\\' || !byte.is_ascii()).then_some(byte)
}

/// Writes a file's name as text, with `\xe9` for a byte that is not UTF-8. [`unescape`] returns the same bytes.
pub fn escape(name: &[u8]) -> String {
    let mut text = String::new();
    for chunk in name.utf8_chunks() {
        for (at, letter) in chunk.valid().char_indices() {
            match escaped_byte(&chunk.valid().as_bytes()[at..]) {
                Some(_) => text.push_str(r"\x5c"),
                None => text.push(letter),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!(r"\x{byte:02x}")));
    }
    text
}

/// The bytes of a name or path that [`escape`] has written. It yields no separator or dot that the text lacks.
pub fn unescape(text: &str) -> Vec<u8> {
    let (mut name, mut rest) = (Vec::new(), text.as_bytes());
    while let Some(first) = rest.first() {
        let (byte, length) = escaped_byte(rest).map_or((*first, 1), |byte| (byte, br"\x00".len()));
        name.push(byte);
        rest = &rest[length..];
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_a_text_of_its_own() {
        for (name, text) in [
            (&b"caf\xe9"[..], r"caf\xe9"),
            ("café".as_bytes(), "café"),
            (br"caf\xe9", r"caf\x5cxe9"),
            (br"\x5c", r"\x5cx5c"),
            (b"\\\xe9\\x", r"\\xe9\x"),
            (br"\x2e\x2e\x2f", r"\x2e\x2e\x2f"),
        ] {
            assert_eq!((escape(name), unescape(text)), (text.into(), name.into()));
        }
    }

    #[test]
    fn only_a_relative_path_keeps_leading_parents() {
        assert_eq!(clean(""), ".");
        assert_eq!(clean("a/../../../b//./c/"), "../../b/c");
        assert_eq!(clean("/../a/.."), "/");
        assert_eq!(absolute("/a/b", "../c"), "/a/c");
        assert_eq!(absolute("/a/b", "/../c"), "/c");
    }
}
