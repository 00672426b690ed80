//! Converts between long-form trees and the model. One declaration defines a record, its keys, its reader and its
//! writer.

mod scalars;

pub(crate) use scalars::{Cpus, Micros, Mode, OneOf, Size, Time};

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::problem::suggestion;
use crate::yaml::{Node, Value};
use crate::{Error, Extensions};

/// A type that has a single representation.
pub(crate) trait Field: Sized {
    fn read(node: &Node, path: &str) -> Result<Self, Error>;
    fn write(&self) -> Value;
}

/// One representation of a `T`.
pub(crate) trait Form<T> {
    /// Whether the key is required, and is printed whatever its value.
    const ALWAYS: bool = false;
    fn read(&self, node: &Node, path: &str) -> Result<T, Error>;
    fn write(&self, value: &T) -> Value;
}

/// The type's own representation.
pub(crate) struct Plain;
/// Like `Plain`, for a required key.
pub(crate) struct Always;

impl<T: Field> Form<T> for Plain {
    fn read(&self, node: &Node, path: &str) -> Result<T, Error> {
        T::read(node, path)
    }

    fn write(&self, value: &T) -> Value {
        value.write()
    }
}

impl<T: Field> Form<T> for Always {
    const ALWAYS: bool = true;

    fn read(&self, node: &Node, path: &str) -> Result<T, Error> {
        T::read(node, path)
    }

    fn write(&self, value: &T) -> Value {
        value.write()
    }
}

/// Declares records: `key: Type`, or `key: Type = Form`.
macro_rules! record {
    (@form) => { Plain };
    (@form $form:expr) => { $form };
    (@key r#type) => { "type" };
    (@key $key:ident) => { stringify!($key) };
    ($($(#[$about:meta])* $name:ident $(+ $extensions:ident)? {
        $($(#[$doc:meta])* $key:ident: $type:ty $(= $form:expr)?),* $(,)?
    })*) => {$(
        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq)]
        #[allow(unreachable_pub, reason = "some records are the loader's own")]
        pub struct $name {
            $(#[doc = concat!("`", record!(@key $key), "`.")] $(#[$doc])* pub $key: $type,)*
            $(#[doc = "The keys that begin with `x-`."] pub $extensions: Extensions,)?
        }

        #[allow(unreachable_pub, reason = "some records are the loader's own")]
        impl $name {
            /// The record's keys.
            pub const KEYS: &[&str] = &[$(record!(@key $key)),*];
        }

        impl Field for $name {
            fn read(node: &$crate::yaml::Node, path: &str) -> Result<Self, $crate::Error> {
                check_keys(node, path, Self::KEYS)?;
                Ok(Self {
                    $($key: read_key(node, path, record!(@key $key), record!(@form $($form)?))?,)*
                    $($extensions: read_extensions(node),)?
                })
            }

            fn write(&self) -> $crate::yaml::Value {
                let mut entries = Vec::new();
                $(write_key(&mut entries, record!(@key $key), &self.$key, record!(@form $($form)?));)*
                $(entries.extend(write_entries(&self.$extensions));)?
                $crate::yaml::Value::Map(entries)
            }
        }
    )*};
}
pub(crate) use record;

pub(crate) fn mismatch(node: &Node, path: &str, wanted: &str) -> Error {
    let found = match node.value {
        Value::Null => "empty",
        Value::Bare(_) | Value::Text(_) => "a single value",
        Value::List(_) => "a list",
        Value::Map(_) => "a mapping",
    };
    node.error(path, format!("must be {wanted}, but is {found}"))
}

pub(crate) fn entries<'a>(node: &'a Node, path: &str) -> Result<&'a [(String, Node)], Error> {
    match node.value {
        Value::Null | Value::Map(_) => Ok(node.entries()),
        _ => Err(mismatch(node, path, "a mapping")),
    }
}

pub(crate) fn check_keys(node: &Node, path: &str, known: &[&str]) -> Result<(), Error> {
    for (key, node) in entries(node, path)? {
        if !known.contains(&key.as_str()) && !key.starts_with("x-") {
            let hint = suggestion(key, known.iter().copied());
            return Err(node.error(path, format!("unknown key {key:?}{hint}")));
        }
    }
    Ok(())
}

pub(crate) fn read_key<T: Default, F: Form<T>>(
    node: &Node,
    path: &str,
    key: &str,
    form: F,
) -> Result<T, Error> {
    match node.get(key).filter(|it| !it.is_null()) {
        Some(node) => form.read(node, format!("{path}.{key}").trim_start_matches('.')),
        None if F::ALWAYS => Err(node.error(path, format!("needs the key {key:?}"))),
        None => Ok(T::default()),
    }
}

pub(crate) fn write_key<T: Default + PartialEq, F: Form<T>>(
    entries: &mut Vec<(String, Node)>,
    key: &str,
    value: &T,
    form: F,
) {
    if F::ALWAYS || *value != T::default() {
        entries.push((key.to_owned(), form.write(value).into()));
    }
}

pub(crate) fn read_extensions(node: &Node) -> Extensions {
    let extensions = node.entries().iter().filter(|it| it.0.starts_with("x-"));
    extensions
        .map(|(key, it)| (key.clone(), it.value.to_json()))
        .collect()
}

pub(crate) fn write_entries<'a, T: Field + 'a>(
    map: impl IntoIterator<Item = (&'a String, &'a T)>,
) -> Vec<(String, Node)> {
    map.into_iter()
        .map(|(key, it)| (key.clone(), it.write().into()))
        .collect()
}

impl<T: Field> Field for Option<T> {
    fn read(node: &Node, path: &str) -> Result<Self, Error> {
        (!node.is_null()).then(|| T::read(node, path)).transpose()
    }

    fn write(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::write)
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(node: &Node, path: &str) -> Result<Self, Error> {
        let Value::List(items) = &node.value else {
            return Err(mismatch(node, path, "a list"));
        };
        let item = |(at, item): (usize, &Node)| match item.is_null() {
            true => Err(item.error(path, "has an empty entry")),
            false => T::read(item, &format!("{path}.{at}")),
        };
        items.iter().enumerate().map(item).collect()
    }

    fn write(&self) -> Value {
        Value::List(self.iter().map(|it| it.write().into()).collect())
    }
}

impl<T: Field> Field for BTreeMap<String, T> {
    fn read(node: &Node, path: &str) -> Result<Self, Error> {
        let entries = entries(node, path)?.iter();
        entries
            .map(|(key, it)| Ok((key.clone(), T::read(it, &format!("{path}.{key}"))?)))
            .collect()
    }

    fn write(&self) -> Value {
        Value::Map(write_entries(self))
    }
}

impl Field for Json {
    fn read(node: &Node, _: &str) -> Result<Self, Error> {
        Ok(node.value.to_json())
    }

    fn write(&self) -> Value {
        match self {
            Json::Null => Value::Null,
            Json::Bool(_) | Json::Number(_) => Value::bare(self),
            Json::String(text) => Value::text(text),
            Json::Array(items) => items.write(),
            Json::Object(entries) => Value::Map(write_entries(entries)),
        }
    }
}
