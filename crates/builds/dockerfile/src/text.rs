//! Decodes the encodings and line endings that editors produce.

/// Decodes a UTF-8 or UTF-16 file, removing the BOM and normalizing line endings to `\n`. Bytes in another encoding are
/// accepted in comments, where they have no effect.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, _, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes))?,
    };
    if text.contains('\0') {
        return Err("the file contains NUL bytes, so it is not text: save it as UTF-8".into());
    }
    let text = text.trim_start_matches('\u{feff}');
    let end = if text.contains('\n') { '\n' } else { '\r' };
    Ok(text
        .split(end)
        .map(|line| line.trim_end_matches('\r'))
        .collect::<Vec<_>>()
        .join("\n"))
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    let foreign =
        |line: &[u8]| str::from_utf8(line).is_err() && !line.trim_ascii_start().starts_with(b"#");
    match bytes.split(|byte| *byte == b'\n').position(foreign) {
        Some(index) => Err(format!(
            "line {} is not UTF-8 (perhaps Latin-1 or Windows-1252): save the file as UTF-8",
            index + 1
        )),
        None => Ok(String::from_utf8_lossy(bytes).into_owned()),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok()
        .filter(|_| rest.is_empty())
        .ok_or_else(|| "the file is not valid UTF-16: save it as UTF-8".into())
}
