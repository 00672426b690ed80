//! Values in a service's spec with which Docker runs tasks, although it ignores them or they are probably mistakes.
//!
//! Each causes a warning. Most are stored as sent. Those that an older node or manager would fail on are corrected.

use api_types::service::{PortConfig, ServiceSpec};
use api_types::task::{ContainerSpec, Placement};
use model::Labels;
use model::task::predefined_network;

const LABEL_PREFIXES: [&str; 2] = ["node.labels.", "engine.labels."];

/// Corrects `sent` where necessary, and returns the warnings.
pub(crate) fn tolerate(sent: &mut ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::from_iter(super::line_end_warning(sent));
    let warn = &mut |text: String| warnings.push(text);
    let (mode, task) = (&sent.mode, &mut sent.task_template);
    let is_job = mode.replicated_job.is_some() || mode.global_job.is_some();
    if is_job && sent.rollback_config.is_some() {
        warn("the rollback config is ignored: a job is run again, not updated".into());
    }
    if let Some(asked) = &mut task.placement {
        if asked.max_replicas > 0 && (mode.global.is_some() || mode.global_job.is_some()) {
            warn("a global service has one task on each node: remove the maximum of replicas per node".into());
        }
        placement(asked, warn);
    }
    for network in task.networks.iter().chain(&sent.networks) {
        if !network.driver_opts.is_empty() {
            let names = Vec::from_iter(network.driver_opts.keys().map(String::as_str)).join(", ");
            warn(format!(
                "the driver options of a service's network are ignored: {names}"
            ));
        }
        if !network.aliases.is_empty() && predefined_network(&network.target).is_some() {
            warn("aliases on the networks host and bridge are ignored: these have no name resolution".into());
        }
    }
    for asked in sent.endpoint_spec.iter_mut().flat_map(|it| &mut it.ports) {
        port(asked, warn);
    }
    labels(&mut sent.labels, warn);
    if let Some(asked) = &mut task.container_spec {
        container(asked, warn);
    }
    warnings
}

/// The prefix in lower case and the name, if `text` starts with a reference to a label.
fn label_of(text: &str) -> Option<(&'static str, &str)> {
    LABEL_PREFIXES.into_iter().find_map(|prefix| {
        let (head, name) = text.split_at_checked(prefix.len())?;
        (head.eq_ignore_ascii_case(prefix) && !name.is_empty()).then_some((prefix, name))
    })
}

fn placement(asked: &mut Placement, warn: &mut impl FnMut(String)) {
    for preference in &mut asked.preferences {
        let descriptor = &preference.spread.get_or_insert_default().spread_descriptor;
        if label_of(descriptor).is_none() {
            warn(format!(
                "the placement preference {descriptor:?} is ignored: tasks are spread over nodes anyway, and a preference names node.labels.NAME or engine.labels.NAME"
            ));
        }
    }
    for constraint in &mut asked.constraints {
        if let Some((prefix, rest)) = label_of(constraint)
            && !constraint.starts_with(prefix)
        {
            let read = format!("{prefix}{rest}");
            warn(format!("the constraint {constraint:?} is read as {read:?}"));
            *constraint = read;
        }
    }
}

fn port(asked: &mut PortConfig, warn: &mut impl FnMut(String)) {
    let number = asked.target_port;
    for (what, text, known) in [
        ("mode", &mut asked.publish_mode, &["ingress", "host"][..]),
        ("protocol", &mut asked.protocol, &["tcp", "udp", "sctp"][..]),
    ] {
        text.make_ascii_lowercase();
        if !text.is_empty() && !known.contains(&text.as_str()) {
            warn(format!(
                "port {number} is published with the {what} {}: {text:?} is not one of {}",
                known[0],
                known.join(", ")
            ));
            text.clear();
        }
    }
}

fn labels(asked: &mut Labels, warn: &mut impl FnMut(String)) {
    if asked.remove("").is_some() {
        warn("a label without a key was removed".into());
    }
}

fn container(asked: &mut ContainerSpec, warn: &mut impl FnMut(String)) {
    labels(&mut asked.labels, warn);
    asked.isolation.make_ascii_lowercase();
    for mount in &mut asked.mounts {
        mount.kind.make_ascii_lowercase();
        if mount.kind.is_empty() {
            mount.kind = "bind".into();
        }
    }
    // These are what variables that are not set leave in a file.
    asked.hosts.retain(|line| {
        let is_complete = line.split_ascii_whitespace().count() > 1;
        if !is_complete {
            warn(format!(
                "the extra host {:?} was removed: it needs an address and a name",
                line.trim()
            ));
        }
        is_complete
    });
    if let Some(dns) = &mut asked.dns_config {
        for list in [&mut dns.nameservers, &mut dns.search, &mut dns.options] {
            if list.iter().any(String::is_empty) {
                list.retain(|it| !it.is_empty());
                warn("an empty DNS server, search domain or option was removed".into());
            }
        }
    }
    if let Some([kind, _, _, ..]) = asked.healthcheck.as_ref().map(|it| &it.test[..])
        && kind == "CMD-SHELL"
    {
        warn("the shell runs only the first string after CMD-SHELL in the health check: join the strings, or use CMD".into());
    }
}

#[cfg(test)]
mod tests {
    use super::super::{service_spec, service_spec_out};
    use super::*;
    use serde_json::{Value, json};

    /// Sends a spec that has `value` at `path`, and expects `shown` there and one warning with `text`, if it is given.
    #[track_caller]
    fn check(path: &str, value: Value, shown: Option<Value>, text: &str) {
        let mut spec = json!({"Name": "w", "Mode": {"GlobalJob": {}}, "TaskTemplate": {"ContainerSpec": {"Image": "i"}}});
        let at = path.split('/').fold(&mut spec, |at, key| &mut at[key]);
        *at = value.clone();
        let mut sent: ServiceSpec = api_types::from_value(spec).expect("JSON");
        let warnings = tolerate(&mut sent);
        assert_eq!(
            warnings.len(),
            usize::from(!text.is_empty()),
            "{warnings:?}"
        );
        assert!(warnings.concat().contains(text), "{warnings:?}");
        let stored = service_spec(sent).expect("a spec");
        model::validate::service(&stored).expect("a valid spec");
        let echo = json!(service_spec_out(&stored, false));
        assert_eq!(
            echo.pointer(&format!("/{path}")),
            Some(&shown.unwrap_or(value))
        );
    }

    #[test]
    fn what_docker_ignores_is_stored_with_a_warning() {
        let spread = |over| json!([{"Spread": {"SpreadDescriptor": over}}]);
        let host = model::task::HOST_NETWORK_ID;
        for (path, value, text) in [
            (
                "Placement/Preferences",
                spread("node.id"),
                "\"node.id\" is ignored",
            ),
            ("Placement/Preferences", spread("Node.Labels.a"), ""),
            ("Placement/MaxReplicas", json!(1), "one task on each node"),
            (
                "Networks",
                json!([{"Target": "n", "DriverOpts": {"a": "b"}}]),
                "are ignored: a",
            ),
            (
                "Networks",
                json!([{"Target": host, "Aliases": ["a"]}]),
                "no name resolution",
            ),
            (
                "ContainerSpec/Healthcheck/Test",
                json!(["CMD-SHELL", "a", "b"]),
                "only the first",
            ),
            (
                "ContainerSpec/Healthcheck/Test",
                json!(["CMD", "a", "b"]),
                "",
            ),
        ] {
            check(&format!("TaskTemplate/{path}"), value, None, text);
        }
        check(
            "RollbackConfig/Parallelism",
            json!(2),
            None,
            "a job is run again",
        );
    }

    #[test]
    fn what_older_versions_would_fail_on_is_corrected() {
        let bind = json!([{"Type": "bind", "Source": "/a", "Target": "/b"}]);
        for (path, value, shown, text) in [
            (
                "Placement/Constraints",
                json!(["Node.Labels.A==b"]),
                json!(["node.labels.A==b"]),
                "is read as",
            ),
            (
                "ContainerSpec/Hosts",
                json!([" a", "::1 b"]),
                json!(["::1 b"]),
                "\"a\" was removed",
            ),
            (
                "ContainerSpec/DNSConfig/Search",
                json!(["", "a"]),
                json!(["a"]),
                "empty DNS",
            ),
            (
                "ContainerSpec/Labels",
                json!({"": "", "a": ""}),
                json!({"a": ""}),
                "without a key",
            ),
            (
                "ContainerSpec/Mounts",
                json!([{"Source": "/a", "Target": "/b"}]),
                bind,
                "",
            ),
        ] {
            check(&format!("TaskTemplate/{path}"), value, Some(shown), text);
        }
        let port = |mode| json!([{"Protocol": "tcp", "TargetPort": 80, "PublishMode": mode}]);
        check("EndpointSpec/Ports", port("HOST"), Some(port("host")), "");
        check(
            "EndpointSpec/Ports",
            port("bridge"),
            Some(port("ingress")),
            "with the mode ingress",
        );
    }
}
