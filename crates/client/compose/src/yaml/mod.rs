//! YAML as a tree whose nodes record their source location.
//!
//! Scalars stay text until a key's type interprets them: `22:22` is not a time, and `1.10` keeps its zero.

mod parse;
mod print;

pub(crate) use parse::parse;
pub(crate) use print::print;

use std::fmt;
use std::sync::Arc;

use serde_json::Value as Json;

use crate::{Error, Warning};

/// A line of a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceLocation {
    pub(crate) file: Arc<str>,
    pub(crate) line: usize,
}

impl SourceLocation {
    pub(crate) fn error(&self, why: impl fmt::Display) -> Error {
        Error::new(format!("{self}: {why}"))
    }

    pub(crate) fn warning(&self, message: impl Into<String>) -> Warning {
        Warning {
            about: self.to_string(),
            message: message.into(),
        }
    }
}

impl fmt::Display for SourceLocation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.file, self.line)
    }
}

/// How a node combines with the value from earlier files.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Tag {
    #[default]
    Merge,
    Reset,
    Override,
}

#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    /// Written without quotes, so it may be a number or a boolean.
    Bare(String),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

/// A value with its location. The value of a map entry has the location of its key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub(crate) value: Value,
    pub(crate) location: SourceLocation,
    pub(crate) tag: Tag,
    /// Whether it was written with an anchor, so that other places may use it.
    pub(crate) has_anchor: bool,
}

impl From<Value> for Node {
    fn from(value: Value) -> Self {
        Self {
            value,
            ..Self::default()
        }
    }
}

impl Value {
    pub(crate) fn text(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }

    pub(crate) fn bare(value: impl ToString) -> Self {
        Self::Bare(value.to_string())
    }

    pub(crate) fn to_json(&self) -> Json {
        match self {
            Self::Null => Json::Null,
            Self::Bare(text) => match serde_json::from_str(text) {
                // Convert only numbers that print back identically, so that nothing is lost.
                Ok(Json::Number(number)) if number.to_string() == *text => number.into(),
                Ok(Json::Bool(truth)) => truth.into(),
                _ => text.as_str().into(),
            },
            Self::Text(text) => text.as_str().into(),
            Self::List(items) => items.iter().map(|it| it.value.to_json()).collect(),
            Self::Map(entries) => entries
                .iter()
                .map(|(key, it)| (key, it.value.to_json()))
                .collect(),
        }
    }
}

impl Node {
    /// Creates a node with another value at the same location.
    pub(crate) fn here(&self, value: Value) -> Node {
        Node {
            value,
            location: self.location.clone(),
            tag: Tag::Merge,
            has_anchor: false,
        }
    }

    /// Creates an error about the value at `path`.
    pub(crate) fn error(&self, path: &str, why: impl fmt::Display) -> Error {
        self.location.error(format_args!("{path}: {why}"))
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Bare(text) | Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The scalar value of a key, or an empty string.
    pub(crate) fn text_of(&self, key: &str) -> &str {
        self.get(key).and_then(Node::text).unwrap_or("")
    }

    pub(crate) fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            _ => &[],
        }
    }

    pub(crate) fn entries(&self) -> &[(String, Node)] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        self.entries().iter().find(|it| it.0 == key).map(|it| &it.1)
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        match &mut self.value {
            Value::Map(entries) => entries
                .iter_mut()
                .find(|it| it.0 == key)
                .map(|it| &mut it.1),
            _ => None,
        }
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some_and(|it| !it.is_null())
    }

    pub(crate) fn take(&mut self, key: &str) -> Option<Node> {
        let Value::Map(entries) = &mut self.value else {
            return None;
        };
        let at = entries.iter().position(|it| it.0 == key)?;
        Some(entries.remove(at).1)
    }

    /// Sets a key. Null becomes a map. Any other non-map is left for the schema to refuse.
    pub(crate) fn set(&mut self, key: &str, node: Node) {
        if let Some(old) = self.get_mut(key) {
            *old = node;
        } else if let Value::Map(entries) = &mut self.value {
            entries.push((key.to_owned(), node));
        } else if self.is_null() {
            self.value = Value::Map(vec![(key.to_owned(), node)]);
        }
    }

    /// Sets a key that has no value.
    pub(crate) fn fill(&mut self, key: &str, value: Value) {
        if !self.has(key) {
            self.set(key, self.here(value));
        }
    }

    /// Wraps the value in a map with this single key.
    pub(crate) fn nest(&mut self, key: &str) {
        let value = std::mem::take(&mut self.value);
        self.fill(key, value);
    }

    /// Visits each node, and then its children as they are after the visit. The keys of a list are its indexes.
    pub(crate) fn walk<E>(
        &mut self,
        path: &[&str],
        visit: &mut impl FnMut(&[&str], &mut Node) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.tag == Tag::Reset {
            return Ok(());
        }
        visit(path, self)?;
        let mut below = |key: &str, node: &mut Node| node.walk(&[path, &[key]].concat(), visit);
        match &mut self.value {
            Value::List(items) => items
                .iter_mut()
                .enumerate()
                .try_for_each(|(at, it)| below(&at.to_string(), it)),
            Value::Map(entries) => entries.iter_mut().try_for_each(|(key, it)| below(key, it)),
            _ => Ok(()),
        }
    }
}
