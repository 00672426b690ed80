//! What of a Dockerfile is not shown.

/// A password in a URL is for its server, not for the progress or for all who get the image.
pub(crate) fn without_credentials(line: &str) -> String {
    let hide = |word: &str| {
        let (scheme, rest) = word
            .split_once("://")
            .filter(|(scheme, _)| !scheme.ends_with("ssh"))?;
        Some(format!(
            "{scheme}://xxxxx{}",
            &rest[rest.split('/').next()?.rfind('@')?..]
        ))
    };
    line.split_inclusive([' ', '\t', '\n', ','])
        .map(|word| hide(word).unwrap_or_else(|| word.into()))
        .collect()
}

/// A Dockerfile for those who quote from it: in UTF-8, line for line, without the credentials of URLs.
pub fn quotable(file: &[u8]) -> String {
    without_credentials(&crate::text::decode(file).unwrap_or_default())
}
