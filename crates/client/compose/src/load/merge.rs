//! Merges one tree over another. Both are in their long forms.

use std::collections::BTreeMap;
use std::convert::Infallible;

use crate::paths::join;
use crate::schema::*;
use crate::yaml::{Node, Tag, Value};

/// Merges a document over the earlier ones.
pub(super) fn apply(base: &mut Node, over: Node) {
    merge(base, over, &[]);
    settle(base, &[]);
}

/// Merges `over` into `base`. Tags are kept, because those of an extending service also apply to earlier files.
pub(super) fn merge(base: &mut Node, mut over: Node, path: &[&str]) {
    let is_replaced = match path {
        ["services", _, "command" | "entrypoint"]
        | ["services", _, "healthcheck", "test"]
        | [
            "services",
            _,
            ..,
            "ulimits" | "environment" | "args" | "labels",
            _,
        ] => true,
        ["services", _, "logging"] => {
            base.has("driver")
                && over.has("driver")
                && base.text_of("driver") != over.text_of("driver")
        }
        _ => false,
    };
    // A secret or config is often a file in development and external in production.
    if matches!(path, ["secrets" | "configs", _])
        && over
            .get("external")
            .is_some_and(|it| bool::read(it, "").unwrap_or(false))
    {
        for source in ["file", "environment", "content"] {
            base.take(source);
        }
    }
    match (&mut base.value, &mut over.value) {
        _ if is_replaced || over.tag != Tag::Merge => *base = over,
        (_, Value::Null) => {}
        (Value::List(items), Value::List(more)) => items.append(more),
        (Value::Map(_), Value::Map(more)) => {
            for (key, node) in more.drain(..) {
                match base.get_mut(&key) {
                    Some(old) => merge(old, node, &[path, &[&key]].concat()),
                    None => base.set(&key, node),
                }
            }
        }
        _ => *base = over,
    }
}

/// Drops reset values, all tags, and the earlier of two list entries that have the same identity.
pub(super) fn settle(node: &mut Node, path: &[&str]) {
    let Ok(()) = node.walk::<Infallible>(path, &mut |path, node| {
        node.tag = Tag::Merge;
        match &mut node.value {
            Value::Map(entries) => entries.retain(|it| it.1.tag != Tag::Reset),
            Value::List(items) => {
                let mut indexes = BTreeMap::new();
                for item in std::mem::take(items)
                    .into_iter()
                    .filter(|it| it.tag != Tag::Reset)
                {
                    let at =
                        identity(path, &item).map(|it| *indexes.entry(it).or_insert(items.len()));
                    match at.and_then(|at| items.get_mut(at)) {
                        Some(earlier) => *earlier = item,
                        None => items.push(item),
                    }
                }
            }
            _ => {}
        }
        Ok(())
    });
}

/// The identity of a list entry, or `None` in lists where duplicates are meaningful.
fn identity(path: &[&str], item: &Node) -> Option<String> {
    let or = |key, default| {
        Some(item.text_of(key))
            .filter(|it| !it.is_empty())
            .unwrap_or(default)
    };
    let target = or("target", item.text_of("source"));
    Some(match path {
        [
            ..,
            "command" | "entrypoint" | "test" | "runtime_flags" | "ignore" | "include",
        ]
        | [_, _, "provider", ..] => return None,
        _ if path.iter().any(|key| key.starts_with("x-")) => return None,
        _ if item.text().is_some() => item.text()?.to_owned(),
        ["services", _, "ports"] => [
            or("host_ip", "0.0.0.0"),
            or("published", ""),
            target,
            or("protocol", "tcp"),
        ]
        .join(" "),
        ["services", _, "volumes" | "devices" | "configs"] => join("/", target),
        ["services", .., "secrets"] => join("/run/secrets", target),
        ["services", _, "env_file"] | ["services", _, "blkio_config", _] => {
            or("path", "").to_owned()
        }
        ["networks", _, "ipam", "config"] => or("subnet", "").to_owned(),
        _ => item.value.to_json().to_string(),
    })
}
