//! Replaces `{name}` in text, paths and JSON.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

#[derive(Default)]
pub(crate) struct Variables(pub(crate) BTreeMap<String, Value>);

impl Variables {
    /// Gives a variable some value, so that a template can be checked by expanding it.
    pub(crate) fn declare(&mut self, name: &str) -> Result<(), String> {
        match self.0.insert(name.into(), true.into()) {
            None => Ok(()),
            Some(_) => Err(format!(
                "the variable {name:?} exists already; choose another name"
            )),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Value, String> {
        self.0.get(name).ok_or_else(|| {
            let names = Vec::from_iter(self.0.keys().map(String::as_str)).join(", ");
            format!("the variable {name:?} has no value here; use one of {names}")
        })
    }

    pub(crate) fn text(&self, text: &str) -> Result<String, String> {
        self.expand(text, str::to_owned)
    }

    pub(crate) fn path(&self, path: &str) -> Result<String, String> {
        let expanded = self.expand(path, percent_encode)?;
        // These would address the parent of a resource, such as the zone instead of its record.
        let parents = |path: &str| {
            let segments = path.split('?').next().unwrap_or_default().split('/');
            segments.filter(|s| matches!(*s, "" | "." | "..")).count()
        };
        if parents(&expanded) > parents(path) {
            return Err("a value in the path is empty or only dots".into());
        }
        Ok(expanded)
    }

    pub(crate) fn header(&self, name: &str, value: &str) -> Result<String, String> {
        let value = self.text(value)?;
        if value.contains(char::is_control) {
            return Err(format!(
                "the header {name} has a control character; remove it from the token or the template"
            ));
        }
        Ok(value)
    }

    /// A string that is just one variable takes that variable's type, because APIs refuse a numeric ID in quotes.
    pub(crate) fn json(&self, value: &Value) -> Result<Value, String> {
        match value {
            Value::String(text) => match text.strip_prefix('{').and_then(|t| t.split_once('}')) {
                Some((name, "")) => self.get(name).cloned(),
                _ => self.text(text).map(Value::String),
            },
            Value::Array(items) => items.iter().map(|item| self.json(item)).collect(),
            Value::Object(fields) => fields
                .iter()
                .map(|(key, value)| Ok((self.text(key)?, self.json(value)?)))
                .collect(),
            other => Ok(other.clone()),
        }
    }

    fn expand(&self, mut rest: &str, encode: fn(&str) -> String) -> Result<String, String> {
        let mut expanded = String::new();
        while let Some((before, after)) = rest.split_once('{') {
            let (name, after) = after
                .split_once('}')
                .ok_or("a brace is not closed; write a variable as {name}")?;
            expanded += before;
            expanded += &match self.get(name)? {
                Value::String(text) => encode(text),
                other => encode(&other.to_string()),
            };
            rest = after;
        }
        Ok(expanded + rest)
    }
}

/// Keeps `@`, which names a zone's apex and separates nothing in a path or a query.
fn percent_encode(text: &str) -> String {
    const ESCAPED: AsciiSet = NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~')
        .remove(b'@');
    utf8_percent_encode(text, &ESCAPED).to_string()
}
