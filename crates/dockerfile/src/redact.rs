//! What of a Dockerfile is not shown.

/// A password in a URL is for its server, not for the progress or for all who get the image.
pub fn without_credentials(mut text: &str) -> String {
    let mut shown = String::new();
    while let Some((before, rest)) = text.split_once("://") {
        shown.extend([before, "://"]);
        text = rest;
        // The user of ssh is no secret.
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

/// Commas and quotes may be part of a password; only together they end a word of the JSON form.
fn authority(after_scheme: &str) -> &str {
    let word = after_scheme
        .split_once(['/', ' ', '\t', '\n'])
        .map_or(after_scheme, |(word, _)| word);
    word.split_once(r#"",""#).map_or(word, |(word, _)| word)
}

/// A Dockerfile for those who quote from it: in UTF-8, line for line, without the credentials of URLs.
pub fn quotable(file: &[u8]) -> String {
    without_credentials(&crate::text::decode(file).unwrap_or_default())
}
