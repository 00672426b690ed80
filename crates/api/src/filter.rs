//! Filters that several lists share.

use crate::ApiError;
use api_types::Filters;
use model::Labels;
use regex::{Regex, RegexBuilder};

/// The size limit of a compiled regular expression, in bytes. No expression for names needs more.
const MAX_EXPRESSION_BYTES: usize = 256 << 10;

/// IDs and names of swarm objects match by prefix; labels match by key, or by key and value.
pub(crate) fn object(filters: &Filters, id: &str, name: &str, labels: &Labels) -> bool {
    filters.prefix("id", id) && filters.prefix("name", name) && filters.labels("label", labels)
}

/// The values of a name filter. Each matches exactly or as a regular expression. An empty list matches all names.
pub(crate) struct Expressions(Vec<(String, Regex)>);

impl Expressions {
    /// Reads the values of a filter.
    pub(crate) fn read(filters: &Filters, filter: &str) -> Result<Expressions, ApiError> {
        let read = |value: &str| {
            let mut expression = RegexBuilder::new(value);
            let expression = expression.size_limit(MAX_EXPRESSION_BYTES).build();
            let expression = expression.map_err(|error| {
                // The first lines only mark the position with spaces and a caret.
                let why = error.to_string();
                let why = why.lines().last().unwrap_or_default();
                let why = why.trim_start_matches("error: ");
                ApiError::bad_request(format!(
                    "invalid filter '{filter}={value}': it is not a valid regular expression ({why})"
                ))
            })?;
            Ok((value.to_owned(), expression))
        };
        let all: Result<_, ApiError> = filters.values(filter).map(read).collect();
        Ok(Expressions(all?))
    }

    /// Whether any value matches `name`.
    pub(crate) fn is_match(&self, name: &str) -> bool {
        let mut all = self.0.iter();
        self.0.is_empty() || all.any(|(plain, it)| plain == name || it.is_match(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_as_in_docker() {
        let matches = |values: &[&str], name: &str| {
            let mut filters = Filters::new();
            for value in values {
                filters.add("name", *value);
            }
            Expressions::read(&filters, "name").unwrap().is_match(name)
        };
        assert!(matches(&[], "web.1") && matches(&["^web"], "web.1"));
        assert!(matches(&["eb"], "web.1") && matches(&["^db$", r"\.1$"], "web.1"));
        assert!(!matches(&["^eb"], "web.1") && !matches(&["^web$"], "web.1"));
        let mut filters = Filters::new();
        filters.add("name", "*web");
        let error = Expressions::read(&filters, "name").err().unwrap();
        assert_eq!(error.status, http::StatusCode::BAD_REQUEST);
        assert!(error.message.contains("'name=*web'"), "{error}");
    }
}
