//! URL escaping.

pub use notation::url::escape_path as escape;
use notation::url::escape_query;

/// `?a=b&c=d`, or nothing when there are no parameters.
pub(super) fn query(parameters: &[(&str, &str)]) -> String {
    let pairs: Vec<String> = parameters
        .iter()
        .map(|(name, value)| format!("{}={}", escape_query(name), escape_query(value)))
        .collect();
    if pairs.is_empty() {
        String::new()
    } else {
        format!("?{}", pairs.join("&"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes() {
        assert_eq!(
            escape("localhost:5000/a b:1@sha256:aa?#%"),
            "localhost:5000/a%20b:1@sha256:aa%3F%23%25"
        );
        assert_eq!(
            query(&[("filters", r#"{"a":{"b":true}}"#), ("x", "")]),
            "?filters=%7B%22a%22%3A%7B%22b%22%3Atrue%7D%7D&x="
        );
        assert_eq!(query(&[]), "");
    }
}
