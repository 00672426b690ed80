//! The query string, as Go's handlers read it.

use crate::ApiError;
use api_types::{Filters, Timestamp};
use notation::url::unescape_query;
use std::collections::BTreeMap;

/// The values of all filters of a request, each of which is compared with every object. No URL has room for more IDs.
const MAX_FILTER_VALUES: usize = 2048;

/// The parameters of a request. The first value of a repeated key applies, except in [`Query::all`].
pub(crate) struct Query(BTreeMap<String, Vec<String>>);

impl Query {
    pub(crate) fn parse(text: &str) -> Query {
        let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for pair in text.split('&').filter(|p| !p.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            values
                .entry(unescape_query(key))
                .or_default()
                .push(unescape_query(value));
        }
        Query(values)
    }

    pub(crate) fn get(&self, key: &str) -> &str {
        self.0
            .get(key)
            .and_then(|v| v.first())
            .map_or("", String::as_str)
    }

    pub(crate) fn all(&self, key: &str) -> Vec<String> {
        self.0.get(key).cloned().unwrap_or_default()
    }

    /// Go's `httputils.BoolValue`: everything but a few words is true.
    pub(crate) fn flag(&self, key: &str) -> bool {
        let value = self.get(key).trim().to_ascii_lowercase();
        !matches!(value.as_str(), "" | "0" | "no" | "false" | "none")
    }

    /// Go's `strconv.ParseBool`; a missing value is false.
    pub(crate) fn boolean(&self, key: &str) -> Result<bool, ApiError> {
        match self.get(key) {
            "" | "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(false),
            "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(true),
            other => Err(ApiError::bad_request(format!(
                "invalid value for {key}: {other}"
            ))),
        }
    }

    /// A number that may be missing.
    pub(crate) fn number(&self, key: &str) -> Result<Option<u64>, ApiError> {
        match self.get(key) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| {
                ApiError::bad_request(format!("invalid value '{text}' of {key}: send a number"))
            }),
        }
    }

    /// Parses the filters, and rejects keys that are not in `allowed`.
    pub(crate) fn filters(&self, allowed: &[&str]) -> Result<Filters, ApiError> {
        let filters = self.known_filters(allowed)?;
        let known = filters.allow(allowed);
        known.map_err(|error| ApiError::bad_request(error.to_string()))?;
        Ok(filters)
    }

    /// Like [`Query::filters`], for a route that ignores all other filters.
    pub(crate) fn known_filters(&self, allowed: &[&str]) -> Result<Filters, ApiError> {
        let filters = Filters::parse(self.get("filters"));
        let filters = filters.map_err(|error| ApiError::bad_request(error.to_string()))?;
        let count: usize = allowed.iter().map(|it| filters.values(it).count()).sum();
        if count > MAX_FILTER_VALUES {
            return Err(ApiError::bad_request(format!(
                "invalid filter: {count} values are more than {MAX_FILTER_VALUES}: split them among several requests"
            )));
        }
        Ok(filters)
    }

    /// The version that an update was computed from.
    pub(crate) fn version(&self, kind: &str) -> Result<u64, ApiError> {
        let text = self.get("version");
        text.parse().map_err(|_| {
            ApiError::bad_request(format!(
                "invalid {kind} version '{text}': send the Version.Index that was read"
            ))
        })
    }
}

/// The filter `until` of prunes, in nanoseconds since 1970.
pub(crate) fn until(filters: &Filters) -> Result<Option<i64>, ApiError> {
    if filters.values("until").nth(1).is_some() {
        return Err(ApiError::bad_request(
            "more than one until filter specified",
        ));
    }
    Ok(all_until(filters)?.pop())
}

/// Every value of the filter `until`, in nanoseconds since 1970.
pub(crate) fn all_until(filters: &Filters) -> Result<Vec<i64>, ApiError> {
    let read = |text| {
        let point = notation::time::point(text, Timestamp::now().unix_nanos());
        let (seconds, nanos) = point.map_err(ApiError::bad_request)?;
        Ok(Timestamp::new(seconds, nanos).unix_nanos())
    };
    filters.values("until").map(read).collect()
}
