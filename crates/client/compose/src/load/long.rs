//! Converts each key of a document to its canonical long form, and makes paths absolute.

use super::short;
use crate::paths::{is_address, join};
use crate::schema::Field;
use crate::yaml::{Node, Value};
use crate::{Condition, Error, ExtraHost, Texts, Warning};

/// Modes that tools write as decimal numbers, although they could be misread as octal.
const USUAL_MODES: [u32; 6] = [0o400, 0o555, 0o640, 0o644, 0o777, 0o1777];

pub(super) struct Normalizer<'a> {
    /// The base directory of relative paths.
    pub(super) base: Option<&'a str>,
    pub(super) variables: &'a Texts,
    /// Whether interpolation is off, in which case a text that contains a variable cannot be parsed.
    pub(super) is_raw: bool,
    pub(super) warnings: &'a mut Vec<Warning>,
    /// Gets [`crate::Project::relative_binds`].
    pub(super) relative_binds: &'a mut Texts,
    /// Gets each service with a variable of its `environment` that has no value, and so takes the client's.
    pub(super) passed: &'a mut Vec<(String, String)>,
}

impl Normalizer<'_> {
    pub(super) fn normalize(&mut self, document: &mut Node) -> Result<(), Error> {
        document.walk(&[], &mut |path, node| match path {
            ["services", service, key @ ..] => {
                if let (["environment", name], true) = (key, node.is_null()) {
                    self.passed.push(((*service).into(), (*name).into()));
                }
                self.of_service(key, node, &path.join("."))
            }
            _ => self.of_project(path, node),
        })
    }

    fn of_project(&mut self, path: &[&str], node: &mut Node) -> Result<(), Error> {
        match path {
            ["include", _] => nest(node, "path"),
            ["include", _, "path" | "env_file"] => wrap_in_list(node),
            ["networks" | "volumes" | "secrets" | "configs", _] => {
                external_name(node, &path.join("."))?
            }
            ["networks" | "volumes" | "secrets" | "configs", _, "labels"] => {
                pairs(node, &path.join("."))?
            }
            ["secrets" | "configs", _, "file"] => self.resolve(node),
            ["volumes", _, "driver_opts"] if node.text_of("o") == "bind" => {
                self.resolve_key(node, "device")
            }
            _ => {}
        }
        Ok(())
    }

    fn of_service(&mut self, key: &[&str], node: &mut Node, path: &str) -> Result<(), Error> {
        // Hooks and builds each share some keys with a service.
        let key = match key {
            ["post_start" | "pre_start" | "pre_stop", _, rest @ ..]
            | ["develop", "watch", _, "exec", rest @ ..]
                if matches!(rest, ["command" | "environment", ..]) =>
            {
                rest
            }
            ["build", rest @ ..]
                if matches!(rest, ["labels" | "extra_hosts" | "ulimits" | "secrets", ..]) =>
            {
                rest
            }
            _ => key,
        };
        let text = self.known(node).map(str::to_owned);
        match (key, text.as_deref()) {
            ([], _) => {
                if let Some(mode) = node.take("cgroupns_mode") {
                    node.set("cgroup", mode);
                }
            }
            (["extends"], _) => nest(node, "service"),
            (["build"], _) => nest(node, "context"),
            (["secrets" | "configs", _], _) => nest(node, "source"),
            (["env_file", _], _) => nest(node, "path"),
            (["dns"], _) => {
                wrap_in_list(node);
                // The empty entry that `${V:-}` leaves.
                if let Value::List(items) = &mut node.value {
                    items.retain(|it| it.text() != Some(""));
                }
            }
            (
                ["dns_search" | "tmpfs" | "env_file" | "label_file"]
                | ["build", "no_cache_filter"]
                | ["develop", "watch", _, "ignore" | "include"],
                _,
            ) => wrap_in_list(node),
            (
                ["environment" | "labels" | "annotations" | "sysctls" | "networks" | "models"]
                | ["build", "args" | "additional_contexts"]
                | ["deploy", "labels"]
                | ["volumes", _, "volume", "labels"]
                | ["gpus", _, "options"]
                | ["deploy", .., "devices", _, "options"],
                _,
            ) => {
                let has_open_name = |it: &Node| {
                    it.text()
                        .and_then(|it| it.split('=').next())
                        .is_some_and(|it| it.contains('$'))
                };
                if !(self.is_raw && node.items().iter().any(has_open_name)) {
                    pairs(node, path)?;
                }
            }
            (["depends_on"], _) => {
                let is_list = matches!(node.value, Value::List(_));
                pairs(node, path)?;
                // The list form also sets the condition, overriding that of an earlier file.
                if let (true, Value::Map(entries)) = (is_list, &mut node.value) {
                    for (_, it) in entries.iter_mut().filter(|it| it.1.is_null()) {
                        it.value = Value::Map(Vec::new());
                        it.fill("condition", Value::text(Condition::Started.as_str()));
                        it.fill("required", Value::bare(true));
                    }
                }
            }
            (["environment", name] | ["build", "args", name], _)
                if node.is_null() && !self.is_raw =>
            {
                node.value = self.variables.get(*name).map_or(Value::Null, Value::text);
            }
            (["extra_hosts"], _) => {
                unpair(node, path)?;
                self.split_addresses(node);
            }
            (["build", "ssh"], _) => unpair(node, path)?,
            (["extra_hosts", _], Some(_)) => node.value = ExtraHost::read(node, path)?.write(),
            (["build", "ssh", _], Some(text)) => {
                if let Some((id, file)) = text.split_once('=') {
                    node.value = Value::Text(format!("{id}={}", self.absolute(file)));
                }
            }
            (["build", "context"] | ["build", "additional_contexts", _], Some(text))
                if !is_address(text) =>
            {
                self.resolve(node)
            }
            (["env_file", _, "path"] | ["label_file", _] | ["develop", "watch", _, "path"], _) => {
                self.resolve(node)
            }
            (["command" | "entrypoint"], Some(text)) => self.command(node, text, path)?,
            (["healthcheck", "test"], Some(text)) => node.value = list(node, ["CMD-SHELL", text]),
            (["ulimits", _], Some(_)) => {
                let limit = node.value.clone();
                node.nest("soft");
                node.fill("hard", limit);
            }
            (["gpus"], Some("all")) => {
                node.nest("count");
                node.value = Value::List(vec![node.here(node.value.clone())]);
            }
            (["gpus", _, "count"] | ["deploy", .., "devices", _, "count"], Some("all")) => {
                node.value = Value::bare(-1)
            }
            (["ports"], _) => self.ports(node, path)?,
            (["ports", _, "protocol"], Some(text)) => node.value = Value::Text(text.to_lowercase()),
            (["devices", _], Some(text)) => {
                node.value = short::device(node, text).map_err(|why| node.error(path, why))?
            }
            (["volumes", _], text) => {
                if let Some(text) = text {
                    let warn = &mut |why| {
                        self.warnings
                            .push(node.location.warning(format!("{path}: {why}")))
                    };
                    node.value =
                        short::mount(node, text, warn).map_err(|why| node.error(path, why))?;
                }
                if node.text_of("type") == "bind" {
                    let written = node.text_of("source").to_owned();
                    self.resolve_key(node, "source");
                    if !written.starts_with('/') {
                        self.relative_binds
                            .insert(node.text_of("source").into(), written);
                    }
                }
            }
            (["volumes", _, "target"], Some(text)) if text.starts_with('/') => {
                node.value = Value::Text(join("/", text))
            }
            (["secrets" | "configs", _, "mode"] | ["volumes", _, "tmpfs", "mode"], _) => {
                self.warn_of_decimal_mode(node, path)
            }
            _ => {}
        }
        Ok(())
    }

    fn known<'n>(&self, node: &'n Node) -> Option<&'n str> {
        node.text().filter(|it| !(self.is_raw && it.contains('$')))
    }

    fn absolute(&self, path: &str) -> String {
        let below_home = path
            .strip_prefix('~')
            .filter(|it| it.is_empty() || it.starts_with('/'));
        match (self.base, below_home.zip(self.variables.get("HOME"))) {
            (None, _) => path.to_owned(),
            (Some(base), Some((rest, home))) => join(base, &format!("{home}{rest}")),
            (Some(base), None) => join(base, path),
        }
    }

    fn resolve(&self, node: &mut Node) {
        if let Some(path) = self.known(node).filter(|it| !it.is_empty()) {
            node.value = Value::Text(self.absolute(path));
        }
    }

    fn resolve_key(&self, node: &mut Node, key: &str) {
        if let Some(node) = node.get_mut(key) {
            self.resolve(node);
        }
    }

    fn command(&mut self, node: &mut Node, text: &str, path: &str) -> Result<(), Error> {
        let words = short::words(text).map_err(|why| node.error(path, why))?;
        if let Some(operator) = short::shell_operator(text) {
            let why = format!(
                "{path}: this is not run by a shell, so {operator} and what follows are ordinary arguments: write sh -c '...'"
            );
            self.warnings.push(node.location.warning(why));
        }
        node.value = list(node, words);
        Ok(())
    }

    /// Converts `[h=a,b]` to `[h=a, h=b]`.
    fn split_addresses(&self, node: &mut Node) {
        if let Value::List(items) = &mut node.value {
            for item in std::mem::take(items) {
                match self.known(&item).and_then(|it| it.split_once(['=', ':'])) {
                    Some((host, all)) if all.contains(',') => {
                        items.extend(all.split(',').map(|address| Node {
                            tag: item.tag,
                            ..item.here(Value::Text(format!("{host}={address}")))
                        }))
                    }
                    _ => items.push(item),
                }
            }
        }
    }

    fn ports(&self, node: &mut Node, path: &str) -> Result<(), Error> {
        if let Value::List(items) = &mut node.value {
            for item in std::mem::take(items) {
                match self.known(&item) {
                    Some(text) => items
                        .extend(short::ports(&item, text).map_err(|why| item.error(path, why))?),
                    None => items.push(item),
                }
            }
        }
        Ok(())
    }

    fn warn_of_decimal_mode(&mut self, node: &Node, path: &str) {
        if let Value::Bare(text) = &node.value
            && !text.starts_with('0')
            && !text.contains(['8', '9'])
            && let Ok(mode @ 8..) = text.parse::<u32>()
            && !USUAL_MODES.contains(&mode)
        {
            let why = format!(
                "{path}: {text} is a decimal number, the mode 0{mode:o}; did you mean 0{text}?"
            );
            self.warnings.push(node.location.warning(why));
        }
    }
}

fn list(at: &Node, texts: impl IntoIterator<Item = impl Into<String>>) -> Value {
    Value::List(
        texts
            .into_iter()
            .map(|it| at.here(Value::text(it)))
            .collect(),
    )
}

/// Converts `x` to `{key: x}`.
fn nest(node: &mut Node, key: &str) {
    if node.text().is_some() {
        node.nest(key);
    }
}

/// Converts `x` to `[x]`.
fn wrap_in_list(node: &mut Node) {
    if let Some(text) = node.text() {
        node.value = list(node, Some(text).filter(|it| !it.is_empty()));
    }
}

/// Converts `[a=1, b]` to `{a: "1", b: null}`.
fn pairs(node: &mut Node, path: &str) -> Result<(), Error> {
    let Value::List(items) = &node.value else {
        return Ok(());
    };
    let mut map = node.here(Value::Map(Vec::new()));
    for item in items {
        let why = "an entry of this list must be a string: omit the dashes to write `name: value`, or put it in quotes";
        let text = item.text().ok_or_else(|| item.error(path, why))?;
        match text
            .split_once('=')
            .map_or((text, Value::Null), |(key, value)| {
                (key, Value::text(value))
            }) {
            // The empty entry that `${V:+A=1}` leaves.
            ("", Value::Null) => {}
            ("", _) => return Err(item.error(path, "there is no name before the =")),
            (key, value) => map.set(
                key,
                Node {
                    tag: item.tag,
                    ..item.here(value)
                },
            ),
        }
    }
    node.value = map.value;
    Ok(())
}

/// Converts `{a: [1, 2], b: null}` to `[a=1, a=2, b]`.
fn unpair(node: &mut Node, path: &str) -> Result<(), Error> {
    let Value::Map(entries) = &mut node.value else {
        return Ok(());
    };
    let mut items = Vec::new();
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    for (key, values) in entries {
        wrap_in_list(values);
        let texts = match Option::<Vec<String>>::read(values, path)? {
            Some(all) if !all.is_empty() => {
                all.iter().map(|value| format!("{key}={value}")).collect()
            }
            _ => vec![key.clone()],
        };
        items.extend(texts.into_iter().map(|it| values.here(Value::Text(it))));
    }
    node.value = Value::List(items);
    Ok(())
}

/// Converts the legacy form `external: {name: x}`.
fn external_name(node: &mut Node, path: &str) -> Result<(), Error> {
    if let Some([(key, name)]) = node.get("external").map(Node::entries)
        && key == "name"
    {
        if node.has("name") && name.text() != Some(node.text_of("name")) {
            return Err(name.error(path, "name and external.name differ: use only name"));
        }
        node.set("name", name.clone());
        node.set("external", node.here(Value::bare(true)));
    }
    Ok(())
}
