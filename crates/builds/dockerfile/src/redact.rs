//! Redacts the parts of a Dockerfile that must not be shown.

/// Masks credentials in URLs, so that they appear neither in progress output nor in the image.
pub fn without_credentials(mut text: &str) -> String {
    let mut shown = String::new();
    while let Some((before, rest)) = text.split_once("://") {
        shown.extend([before, "://"]);
        text = rest;
        // An SSH user name is not secret.
        if let Some(at) = authority(rest)
            .rfind('@')
            .filter(|_| !before.ends_with("ssh"))
        {
            shown += "xxxxx";
            text = &rest[at..];
        }
    }
    shown + text
}

/// A password may contain commas and quotes. Only the sequence `","` ends an argument in the JSON form.
fn authority(after_scheme: &str) -> &str {
    let word = after_scheme
        .split_once(['/', ' ', '\t', '\n'])
        .map_or(after_scheme, |(word, _)| word);
    word.split_once(r#"",""#).map_or(word, |(word, _)| word)
}

/// Returns a Dockerfile that is safe to quote: in UTF-8, with the same lines, and without credentials in URLs.
pub fn quotable(file: &[u8]) -> String {
    without_credentials(&crate::text::decode(file).unwrap_or_default())
}
