//! JSON text that is parsed only along the paths that are edited. All else, also the order of keys, stays as it was.

use serde_json::value::RawValue;
use std::collections::BTreeMap;

#[derive(Clone)]
pub(super) enum Node<'a> {
    /// Any value, not parsed yet.
    Text(&'a str),
    Object(Members<'a>),
    Array(Vec<Node<'a>>),
}

pub(super) type Members<'a> = Vec<(String, Node<'a>)>;

impl<'a> Node<'a> {
    /// Calls `edit` for each object at a dotted path, in which `*` stands for all items or members.
    pub(super) fn each(&mut self, path: &str, edit: &mut impl FnMut(&mut Members<'a>)) {
        let (key, rest) = path.split_once('.').unwrap_or((path, ""));
        self.open();
        match self {
            Node::Object(members) if path.is_empty() => edit(members),
            Node::Object(members) => members
                .iter_mut()
                .filter(|(name, _)| key == "*" || name == key)
                .for_each(|(_, member)| member.each(rest, edit)),
            Node::Array(items) if key == "*" => {
                items.iter_mut().for_each(|item| item.each(rest, edit));
            }
            _ => {}
        }
    }

    /// Parses one level.
    fn open(&mut self) {
        let Node::Text(text) = *self else {
            return;
        };
        if text.starts_with('[')
            && let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text)
        {
            *self = Node::Array(items.into_iter().map(|it| Node::Text(it.get())).collect());
        } else if text.starts_with('{')
            && let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text)
        {
            let mut members = Vec::from_iter(members);
            // The values are slices of `text`, so their addresses give the original order.
            members.sort_by_key(|(_, value)| value.get().as_ptr());
            let members = members.into_iter();
            *self = Node::Object(members.map(|(k, v)| (k, Node::Text(v.get()))).collect());
        }
    }

    pub(super) fn write(&self, out: &mut String) {
        match self {
            Node::Text(text) => out.push_str(text),
            Node::Object(members) => {
                out.push('{');
                for (at, (name, member)) in members.iter().enumerate() {
                    out.push_str(if at == 0 { "" } else { "," });
                    out.push_str(&serde_json::to_string(name).expect("a string"));
                    out.push(':');
                    member.write(out);
                }
                out.push('}');
            }
            Node::Array(items) => {
                out.push('[');
                for (at, item) in items.iter().enumerate() {
                    out.push_str(if at == 0 { "" } else { "," });
                    item.write(out);
                }
                out.push(']');
            }
        }
    }
}

/// A copy of the value at a dotted path, in which a number selects an item.
pub(super) fn copy<'a>(members: &Members<'a>, path: &str) -> Option<Node<'a>> {
    let named = |members: &Members<'a>, key: &str| {
        let found = members.iter().find(|(name, _)| name == key);
        found.map(|(_, member)| member.clone())
    };
    let mut keys = path.split('.');
    let first = named(members, keys.next()?)?;
    keys.try_fold(first, |mut node, key| {
        node.open();
        match node {
            Node::Object(members) => named(&members, key),
            Node::Array(items) => items.into_iter().nth(key.parse().ok()?),
            Node::Text(_) => None,
        }
    })
}
