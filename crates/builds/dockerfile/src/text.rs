//! The text of a Dockerfile or an ignore file.

/// Decodes a file, and normalizes its line endings to `\n`. Bytes in another encoding are accepted in comments, where they
/// have no effect.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, String> {
    let text =
        notation::text::decode_except(bytes, |line| line.trim_ascii_start().starts_with('#'))?;
    let end = if text.contains('\n') { '\n' } else { '\r' };
    Ok(text
        .split(end)
        .map(|line| line.trim_end_matches('\r'))
        .collect::<Vec<_>>()
        .join("\n"))
}
