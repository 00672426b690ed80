//! Prints a stack in the forms that Docker's stacks accept. Their schema is older and stricter than Compose's.

use std::convert::Infallible;

use crate::yaml::{Node, Value};
use crate::{Condition, Document};

impl Document {
    /// The same project in Docker's forms, wherever they can express it.
    #[must_use]
    pub fn for_stacks(mut self) -> Self {
        let Ok(()) = self.0.walk::<Infallible>(&[], &mut |path, node| {
            if let ["services", _, key @ ..] = path {
                of_service(key, node);
            }
            Ok(())
        });
        self
    }
}

fn of_service(key: &[&str], node: &mut Node) {
    match (key, node.text()) {
        ([], _) => {
            if let Some(mode) = node.take("cgroup") {
                node.set("cgroupns_mode", mode);
            }
            dependencies(node);
        }
        (["deploy", "resources", _, "cpus"], Some(text)) => node.value = Value::text(text),
        (["ports", _, "published"] | ["volumes", _, "tmpfs", "size"], Some(text)) => {
            if let Ok(number) = text.parse::<u64>() {
                node.value = Value::bare(number);
            }
        }
        (["ports", _], None) => port(node),
        // Docker refuses bind options on a volume, and replaces the tasks for empty ones.
        (["volumes", _], None) => {
            let options = node.get("bind").map_or(&[][..], Node::entries);
            let is_default = |(key, it): &(String, Node)| {
                key == "create_host_path" && it.text() == Some("false")
            };
            if node.text_of("type") == "volume" || options.iter().all(is_default) {
                node.take("bind");
            }
        }
        (["devices", _], None) if node.text_of("source").starts_with('/') => {
            let parts = ["source", "target", "permissions"].map(|key| node.text_of(key));
            node.value = Value::Text(
                Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(":"),
            );
        }
        // Before version 25, Docker dropped entries with an equals sign.
        (["extra_hosts", _], Some(text)) => node.value = Value::Text(text.replacen('=', ":", 1)),
        _ => {}
    }
}

/// Omits the dependencies that other keys imply, and writes the rest as a list if none has a setting.
fn dependencies(service: &mut Node) {
    let Some(mut node) = service.get("depends_on").cloned() else {
        return;
    };
    let Value::Map(entries) = &mut node.value else {
        return;
    };
    let links = service.get("links").into_iter().flat_map(Node::items);
    let linked = links.filter_map(|it| it.text()?.split(':').next());
    let shared = ["ipc", "pid"]
        .into_iter()
        .filter_map(|key| service.text_of(key).strip_prefix("service:"));
    let implied = Vec::from_iter(linked.chain(shared));
    let is_plain = |it: &Node, restart: &str| {
        ["condition", "required", "restart"].map(|key| it.text_of(key))
            == [Condition::Started.as_str(), "true", restart]
    };
    entries.retain(|(name, it)| !(implied.contains(&name.as_str()) && is_plain(it, "true")));
    if entries.iter().all(|it| is_plain(&it.1, "")) {
        node.value = Value::List(entries.iter().map(|it| Value::text(&it.0).into()).collect());
    }
    service.set("depends_on", node);
}

/// Only Docker's short form has an address or a range.
fn port(node: &mut Node) {
    let [address, published, target, protocol] =
        ["host_ip", "published", "target", "protocol"].map(|key| node.text_of(key));
    let needs_long_form =
        node.text_of("mode") == "host" || node.has("name") || node.has("app_protocol");
    if needs_long_form || (address.is_empty() && !published.contains('-')) {
        return;
    }
    let address = match address {
        "" => String::new(),
        v6 if v6.contains(':') => format!("[{v6}]:"),
        v4 => format!("{v4}:"),
    };
    let protocol = super::or(protocol, "tcp");
    node.value = Value::Text(format!("{address}{published}:{target}/{protocol}"));
}
