//! A later file over the earlier ones. Both are in their long forms.

use super::{is_external, warn};
use crate::yaml::{Node, Tag, Value};
use crate::{Files, Warning, dotenv};

/// Removes from `base` what `over` replaces in Docker's stacks and could not be kept beside it. Warns about the other
/// differences of the two ways to merge.
pub(in crate::load) fn reconcile(
    base: &mut Node,
    over: &Node,
    files: &dyn Files,
    warnings: &mut Vec<Warning>,
) {
    Merger { files, warnings }.visit(base, over, &[]);
}

struct Merger<'a> {
    files: &'a dyn Files,
    warnings: &'a mut Vec<Warning>,
}

impl Merger<'_> {
    fn warn(&mut self, node: &Node, path: &[&str], why: impl std::fmt::Display) {
        warn(self.warnings, node, &path.join("."), why);
    }

    fn visit(&mut self, base: &mut Node, over: &Node, path: &[&str]) {
        // Docker's stacks have no tags, so a file that uses one means Compose's rules.
        if over.tag != Tag::Merge {
            return;
        }
        match path {
            ["networks" | "volumes" | "secrets" | "configs", _] => {
                return self.object(base, over, path);
            }
            ["services", _] => self.env_files(base, over, path),
            ["services", _, "ports"] => self.ports(base, over, path),
            ["services", _, "secrets" | "configs"] => self.file_uses(base, over, path),
            ["services", _, "networks", _] if !over.is_null() => {
                let aliases = |it: &Node| {
                    let all = it.get("aliases").into_iter().flat_map(Node::items);
                    Vec::from_iter(all.filter_map(Node::text).map(str::to_owned))
                };
                let is_tagged = over.get("aliases").is_some_and(|it| it.tag != Tag::Merge);
                if !is_tagged && aliases(base).iter().any(|it| !aliases(over).contains(it)) {
                    self.warn(over, path, "the aliases of the earlier file are kept, where Docker's stacks drop them: `!override` drops them here");
                }
            }
            ["services", _, key @ ..] if clears(key, base, over) => {
                self.warn(over, path, "this clears the value of the earlier file, which Docker's stacks keep: confirm it with `!override`");
            }
            _ => {}
        }
        for (key, over) in over.entries() {
            if let Some(base) = base.get_mut(key) {
                self.visit(base, over, &[path, &[key]].concat());
            }
        }
    }

    /// Docker's stacks replace a network, volume, secret or config as a whole.
    fn object(&mut self, base: &mut Node, over: &Node, path: &[&str]) {
        if is_external(over) {
            let described: &[&str] = match path[0] {
                "volumes" => &["driver", "driver_opts", "labels"],
                "networks" => &[],
                _ => &["file", "environment", "content"],
            };
            for key in described {
                base.take(key);
            }
        } else if is_external(base) && over.get("external").is_none() {
            // These cannot be combined with `external`, unless they are empty.
            let is_given = |key: &str| {
                let has_entries = |it: &Node| !it.entries().is_empty() || !it.items().is_empty();
                !over.text_of(key).is_empty() || over.get(key).is_some_and(has_entries)
            };
            let is_described = ["driver", "driver_opts", "labels"]
                .into_iter()
                .any(is_given);
            if is_given("file") || (path[0] == "volumes" && is_described) {
                base.value = Value::Null;
                self.warn(over, path, "it replaces the external one of the earlier file, so the stack gets its own: confirm it with `!override`");
            }
        }
        // Docker's stacks refuse a secret or config without a source.
        if matches!(path[0], "secrets" | "configs") && !over.has("file") && !is_external(over) {
            return;
        }
        let kept = base.entries().iter().map(|it| it.0.as_str());
        let kept =
            Vec::from_iter(kept.filter(|key| over.get(key).is_none() && !key.starts_with("x-")));
        if !kept.is_empty() {
            let why = format!(
                "it keeps {} from the earlier file, where Docker's stacks replace the whole entry: `!override` replaces it here",
                kept.join(", ")
            );
            self.warn(over, path, why);
        }
    }

    /// Docker's stacks identify a port by its published number alone.
    fn ports(&mut self, base: &mut Node, over: &Node, path: &[&str]) {
        let Value::List(earlier) = &mut base.value else {
            return;
        };
        let is_same = |a: &Node, b: &Node, keys: &[(&str, &str)]| {
            keys.iter()
                .all(|&(key, default)| or(a, key, default) == or(b, key, default))
        };
        let (published, target) = (("published", "0"), ("target", ""));
        let (address, protocol) = (("host_ip", "0.0.0.0"), ("protocol", "tcp"));
        let later = || over.items().iter().filter(|it| it.has("target"));
        earlier.retain(|old| {
            let is_fixed = or(old, "published", "0") != "0";
            if later().any(|new| is_same(old, new, &[published, address, protocol]) && (is_fixed || is_same(old, new, &[target]))) {
                // With the same target, the merge replaces it in its place.
                return later().any(|new| is_same(old, new, &[published, address, protocol, target]));
            }
            // No host can open a port both on all addresses and on one, and the later file may be meant to close it.
            let is_open = |it: &Node| or(it, "host_ip", "0.0.0.0") == "0.0.0.0";
            if is_fixed && is_open(old) && later().any(|new| is_same(old, new, &[published, protocol])) {
                return false;
            }
            if let Some(new) = later().find(|new| old.has("target") && is_same(old, new, &[published])) {
                let why = format!(
                    "the port at {} is published too, where Docker's stacks drop it: `!override` replaces the list",
                    old.location
                );
                self.warn(new, path, why);
            }
            true
        });
    }

    /// Docker's stacks identify a secret or config of a service by its source.
    fn file_uses(&mut self, base: &Node, over: &Node, path: &[&str]) {
        for old in base.items() {
            let source = old.text_of("source");
            let target = or(old, "target", source);
            let mut later = over.items().iter();
            let is_repeated = later
                .clone()
                .any(|new| or(new, "target", new.text_of("source")) == target);
            if let Some(new) = later.find(|new| !is_repeated && new.text_of("source") == source) {
                let why = format!(
                    "{source} is also mounted as {target}, where Docker's stacks keep only the later target: `!override` replaces the list"
                );
                self.warn(new, path, why);
            }
        }
    }

    /// In Docker's stacks, a later file's `env_file` wins over an earlier file's `environment`.
    fn env_files(&mut self, base: &Node, over: &Node, path: &[&str]) {
        let sets = |service: &Node, name: &str| {
            service
                .get("environment")
                .is_some_and(|it| it.get(name).is_some())
        };
        for file in over.get("env_file").into_iter().flat_map(Node::items) {
            // An unreadable file is reported when its values are needed.
            let text = self
                .files
                .text(file.text_of("path"))
                .ok()
                .flatten()
                .unwrap_or_default();
            for (name, _) in text.lines().filter_map(dotenv::as_written) {
                if sets(base, name) && !sets(over, name) {
                    let why = format!(
                        "{name} keeps its value from `environment` of the earlier file, where Docker's stacks take it from this env_file"
                    );
                    self.warn(file, path, why);
                }
            }
        }
    }
}

fn or<'a>(node: &'a Node, key: &str, default: &'a str) -> &'a str {
    Some(node.text_of(key))
        .filter(|it| !it.is_empty())
        .unwrap_or(default)
}

/// Whether `over` replaces a value with an empty one, which Docker's stacks treat as not given.
fn clears(key: &[&str], base: &Node, over: &Node) -> bool {
    let is_empty = |node: &Node| match (key, &node.value) {
        (["environment", _], value) => matches!(value, Value::Null) || node.text() == Some(""),
        (["command" | "entrypoint"], Value::List(items)) => items.is_empty(),
        (
            [
                "hostname" | "user" | "working_dir" | "stop_signal" | "stop_grace_period"
                | "read_only" | "tty" | "stdin_open" | "init" | "oom_score_adj",
            ]
            | [
                "healthcheck",
                "disable" | "interval" | "timeout" | "start_period" | "start_interval",
            ]
            | [
                "deploy",
                ..,
                "delay"
                | "monitor"
                | "window"
                | "max_failure_ratio"
                | "max_replicas_per_node"
                | "memory"
                | "pids",
            ],
            value,
        ) => {
            matches!(node.text(), Some("" | "0s"))
                || matches!(value, Value::Bare(it) if it == "false" || it == "0")
        }
        _ => false,
    };
    is_empty(over) && !is_empty(base) && !base.is_null()
}
