//! The `filters` parameter of lists.

use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Filter names and their requested values. Any one value of a name may match, except for labels, where all must.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filters(BTreeMap<String, BTreeSet<String>>);

/// An invalid filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FilterError {
    /// Not JSON, or not a map of names to values.
    Malformed(String),
    /// The route does not support a filter of this name.
    Unknown(String),
    /// The filter does not accept this value.
    Value {
        /// The filter's name.
        name: String,
        /// The rejected value.
        value: String,
    },
}

impl fmt::Display for FilterError {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            FilterError::Malformed(why) => write!(f, "invalid filter: {why}"),
            FilterError::Unknown(name) => write!(f, "invalid filter '{name}'"),
            FilterError::Value { name, value } => write!(f, "invalid filter '{name}={value}'"),
        }
    }
}

impl std::error::Error for FilterError {}

impl Filters {
    /// Creates an empty set of filters.
    pub fn new() -> Self {
        Filters::default()
    }

    /// Parses both forms, `{"name":{"a":true}}` and `{"name":["a"]}`. Empty text means no filters.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        if text.is_empty() {
            return Ok(Filters::default());
        }
        let value: Value =
            serde_json::from_str(text).map_err(|err| FilterError::Malformed(err.to_string()))?;
        let map = match value {
            Value::Null => return Ok(Filters::default()),
            Value::Object(map) => map,
            other => {
                return Err(FilterError::Malformed(format!(
                    "expected a map of names to values, got {other}"
                )));
            }
        };
        map.into_iter()
            .map(|(name, values)| Ok((name.clone(), read_values(&name, values)?)))
            .collect::<Result<_, _>>()
            .map(Filters)
    }

    /// Refuses names that are not in `allowed`.
    pub fn allow(&self, allowed: &[&str]) -> Result<(), FilterError> {
        match self.0.keys().find(|name| !allowed.contains(&name.as_str())) {
            Some(name) => Err(FilterError::Unknown(name.clone())),
            None => Ok(()),
        }
    }

    /// Adds a value.
    pub fn add(&mut self, name: impl Into<String>, value: impl Into<String>) -> &mut Self {
        self.0.entry(name.into()).or_default().insert(value.into());
        self
    }

    /// Whether no filter is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the filter `name` is set.
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The values of the filter `name`, sorted. Empty if the filter is not set.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.get(name).into_iter().flatten().map(String::as_str)
    }

    /// True if the filter is not set, or `matches` accepts one of its values.
    pub fn any(&self, name: &str, matches: impl FnMut(&str) -> bool) -> bool {
        self.0.get(name).is_none_or(|values| {
            values.is_empty() || values.iter().map(String::as_str).any(matches)
        })
    }

    /// True if the filter is not set, or `value` is one of its values.
    pub fn exact(&self, name: &str, value: &str) -> bool {
        self.any(name, |wanted| wanted == value)
    }

    /// True if the filter is not set, or `value` starts with one of its values (for IDs and names of swarm objects).
    pub fn prefix(&self, name: &str, value: &str) -> bool {
        self.any(name, |wanted| value.starts_with(wanted))
    }

    /// True if `labels` contains every value of the filter, given as `key` or `key=value`.
    pub fn labels(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(name)
            .all(|wanted| match wanted.split_once('=') {
                Some((key, value)) => labels.get(key).is_some_and(|there| there == value),
                None => labels.contains_key(wanted),
            })
    }

    /// The value of a boolean filter such as `dangling`, or `None` if it is not set.
    pub fn boolean(&self, name: &str) -> Result<Option<bool>, FilterError> {
        let Some(values) = self.0.get(name) else {
            return Ok(None);
        };
        let wrong = |value: &str| FilterError::Value {
            name: name.to_owned(),
            value: value.to_owned(),
        };
        let mut values = values.iter().map(String::as_str);
        match (values.next(), values.next()) {
            (Some("1" | "true"), None) => Ok(Some(true)),
            (Some("0" | "false"), None) => Ok(Some(false)),
            (first, second) => Err(wrong(second.or(first).unwrap_or(""))),
        }
    }

    /// Encodes the filters in the form that Docker's client sends.
    pub fn to_json(&self) -> String {
        let map: serde_json::Map<String, Value> = self
            .0
            .iter()
            .map(|(name, values)| {
                (
                    name.clone(),
                    values
                        .iter()
                        .map(|value| (value.clone(), json!(true)))
                        .collect::<Value>(),
                )
            })
            .collect();
        Value::Object(map).to_string()
    }
}

fn read_values(name: &str, values: Value) -> Result<BTreeSet<String>, FilterError> {
    let wrong = |value: &Value| {
        FilterError::Malformed(format!(
            "expected a list of values for '{name}', got {value}"
        ))
    };
    match values {
        Value::Object(map) => Ok(map
            .into_iter()
            .filter(|(_, on)| on.as_bool() != Some(false))
            .map(|(value, _)| value)
            .collect()),
        Value::Array(list) => list
            .into_iter()
            .map(|value| match value {
                Value::String(text) => Ok(text),
                other => Err(wrong(&other)),
            })
            .collect(),
        other => Err(wrong(&other)),
    }
}
