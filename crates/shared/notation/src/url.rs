//! Percent escapes in the paths and queries of URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// All but the unreserved characters of RFC 3986.
const IN_QUERY: AsciiSet = NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const IN_PATH: AsciiSet = IN_QUERY.remove(b'/').remove(b':').remove(b'@');

/// Escapes text for a path. Slashes are kept, since image names contain them.
pub fn escape_path(text: &str) -> String {
    utf8_percent_encode(text, &IN_PATH).to_string()
}

/// Escapes a name or a value of a query. A space becomes `%20`.
pub fn escape_query(text: &str) -> String {
    utf8_percent_encode(text, &IN_QUERY).to_string()
}

/// Decodes `%41` and `+`. A malformed escape stays, and invalid UTF-8 in the result is replaced.
pub fn unescape_query(text: &str) -> String {
    percent_decode_str(&text.replace('+', " "))
        .decode_utf8_lossy()
        .into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_round_trips_and_malformed_escapes_stay() {
        let (text, escaped) = ("a-._~ +/&=%é", "a-._~%20%2B%2F%26%3D%25%C3%A9");
        assert_eq!(escape_query(text), escaped);
        assert_eq!(unescape_query(escaped), text);
        assert_eq!(unescape_query("a+b%zz%ff%4"), "a b%zz\u{fffd}%4");
    }
}
