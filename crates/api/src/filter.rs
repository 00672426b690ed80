//! Filters that several lists share.

use crate::ApiError;
use api_types::Filters;
use model::Labels;
use regex::{RegexSet, RegexSetBuilder};
use std::collections::BTreeSet;
use tokio::sync::Semaphore;

/// The bytes of all patterns of one filter: about 200 names. Parsing one byte can take several KiB.
const MAX_EXPRESSION_BYTES: usize = 8 << 10;
/// The bytes of those patterns when they are compiled. `\w` takes about 50 KiB.
const MAX_COMPILED_BYTES: usize = 4 << 20;
/// How many words are searched for in less time than a list takes to serialize.
const FEW_WORDS: usize = 16;
/// The threads for costly filters. Further requests wait, so that their memory does not add up.
static THREADS: Semaphore = Semaphore::const_new(2);

/// IDs and names of swarm objects match by prefix; labels match by key, or by key and value.
pub(crate) fn object(filters: &Filters, id: &str, name: &str, labels: &Labels) -> bool {
    filters.prefix("id", id) && filters.prefix("name", name) && filters.labels("label", labels)
}

/// Runs `work`, which compiles and applies the filters. With `is_costly`, it waits for a thread of its own.
pub(crate) async fn apply<T: Send + 'static>(
    is_costly: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    match is_costly {
        true => isolation::run_limited(&THREADS, work).await,
        false => work(),
    }
}

/// Compiles the values of a filter. `expression` translates one, or rejects it.
pub(crate) fn compile(
    filter: &str,
    values: &[&str],
    expression: impl Fn(&str) -> Option<String>,
    advice: impl Fn(Option<regex::Error>) -> String,
) -> Result<RegexSet, ApiError> {
    let too_large = |what: &str, limit: usize| {
        ApiError::bad_request(format!(
            "invalid filter '{filter}': its patterns {what} more than {limit} bytes in all: send fewer or simpler ones"
        ))
    };
    if values.iter().map(|value| value.len()).sum::<usize>() > MAX_EXPRESSION_BYTES {
        return Err(too_large("have", MAX_EXPRESSION_BYTES));
    }
    let build = |values: &[&str], limit| {
        let expressions: Option<Vec<_>> = values.iter().map(|it| expression(it)).collect();
        let mut set = RegexSetBuilder::new(expressions.ok_or(None)?);
        set.size_limit(limit).build().map_err(Some)
    };
    build(values, MAX_COMPILED_BYTES).map_err(|_| {
        // The error of a set does not say which value is wrong. Without room, a value is only parsed.
        let invalid = values.iter().find_map(|value| match build(&[*value], 0) {
            Ok(_) | Err(Some(regex::Error::CompiledTooBig(_))) => None,
            Err(error) => Some(format!(
                "invalid filter '{filter}={value}': {}",
                advice(error)
            )),
        });
        invalid.map_or_else(
            || too_large("compile to", MAX_COMPILED_BYTES),
            ApiError::bad_request,
        )
    })
}

/// The values of a name filter. Each matches exactly or as a regular expression. An empty list matches all names.
pub(crate) struct Expressions {
    exact: BTreeSet<String>,
    /// The values without special characters, which need not be compiled.
    words: Vec<String>,
    compiled: Option<RegexSet>,
}

impl Expressions {
    /// Reads the values of a filter. Call this and [`Expressions::is_match`] inside [`apply`].
    pub(crate) fn read(filters: &Filters, filter: &str) -> Result<Expressions, ApiError> {
        let (words, others): (Vec<_>, Vec<_>) = filters.values(filter).partition(|it| is_word(it));
        let advice = |error: Option<regex::Error>| {
            // The first lines only mark the position with spaces and a caret.
            let why = error.map(|it| it.to_string()).unwrap_or_default();
            let why = why.lines().last().unwrap_or_default();
            let why = why.trim_start_matches("error: ");
            format!("it is not a valid regular expression ({why})")
        };
        let compiled =
            (!others.is_empty()).then(|| compile(filter, &others, |it| Some(it.into()), advice));
        Ok(Expressions {
            exact: filters.values(filter).map(Into::into).collect(),
            words: words.into_iter().map(Into::into).collect(),
            compiled: compiled.transpose()?,
        })
    }

    /// Whether the values of a filter are costly to compile or to match.
    pub(crate) fn are_costly(filters: &Filters, filter: &str) -> bool {
        filters.values(filter).count() > FEW_WORDS || !filters.values(filter).all(is_word)
    }

    /// Whether any value matches `name`.
    pub(crate) fn is_match(&self, name: &str) -> bool {
        self.exact.is_empty()
            || self.exact.contains(name)
            || self.words.iter().any(|word| name.contains(word))
            || self.compiled.as_ref().is_some_and(|it| it.is_match(name))
    }
}

fn is_word(value: &str) -> bool {
    value
        .chars()
        .all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '/'))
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

    #[test]
    fn the_expressions_of_a_filter_share_their_limits() {
        let error = |count, value: fn(u32) -> String| {
            let mut filters = Filters::new();
            for number in 0..count {
                filters.add("name", value(number));
            }
            assert!(Expressions::are_costly(&filters, "name"));
            Expressions::read(&filters, "name")
                .err()
                .map(|it| it.message)
        };
        assert_eq!(error(2000, |n| format!("project-web-{n}")), None);
        assert_eq!(error(200, |n| format!(r"^/project-web\.{n}$")), None);
        assert!(
            error(2000, |n| format!(r"\w{{4}}{n}"))
                .unwrap()
                .contains("have more than")
        );
        assert!(
            error(2, |n| format!(r"\w{{500}}{n}"))
                .unwrap()
                .contains("compile to more than")
        );
    }
}
