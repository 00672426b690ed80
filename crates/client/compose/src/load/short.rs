//! The short syntax of ports, mounts, devices and commands.

use core::ops::RangeInclusive;

use crate::model::PROPAGATIONS;
use crate::yaml::{Node, Value};

/// Builds a map from the entries that are not empty.
fn map(at: &Node, entries: &[(&str, &str)]) -> Node {
    let entries = entries.iter().filter(|it| !it.1.is_empty());
    at.here(Value::Map(
        entries
            .map(|&(key, text)| (key.to_owned(), at.here(Value::text(text))))
            .collect(),
    ))
}

/// `80` or `80-89`.
pub(crate) fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(format!("{text:?} is not a valid port or port range")),
    }
}

/// `[[ADDRESS:][PORTS]:]PORTS[/PROTOCOL]`
pub(super) fn ports(at: &Node, text: &str) -> Result<Vec<Node>, String> {
    let (outside, inside) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, published) = outside.rsplit_once(':').unwrap_or(("", outside));
    let (targets, protocol) = inside.split_once('/').unwrap_or((inside, ""));
    let targets = range(targets)?;
    let port = |target: u16, published: &str| {
        let address = address.trim_matches(['[', ']']);
        let mut port = map(
            at,
            &[
                ("host_ip", address),
                ("published", published),
                ("protocol", protocol),
            ],
        );
        port.fill("target", Value::bare(target));
        Node {
            tag: at.tag,
            ..port
        }
    };
    match (!published.is_empty())
        .then(|| range(published))
        .transpose()?
    {
        Some(hosts) if hosts.len() == targets.len() => Ok(targets
            .zip(hosts)
            .map(|(it, host)| port(it, &host.to_string()))
            .collect()),
        Some(_) if targets.len() > 1 => Err(format!("the two ranges of {text:?} differ in length")),
        _ => Ok(targets.map(|it| port(it, published)).collect()),
    }
}

/// `[SOURCE:]TARGET[:OPTIONS]`
pub(super) fn mount(at: &Node, text: &str, warn: &mut dyn FnMut(String)) -> Result<Value, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts[..] {
        _ if parts.contains(&"") => {
            return Err(format!(
                "{text:?} has an empty part: write [SOURCE:]TARGET[:OPTIONS]"
            ));
        }
        [target] => ("", target, ""),
        [target, options @ ("ro" | "rw")] => ("", target, options),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => {
            return Err(format!(
                "{text:?} has too many colons: write [SOURCE:]TARGET[:OPTIONS]"
            ));
        }
    };
    let kind = if source.starts_with(['.', '/', '~']) {
        "bind"
    } else {
        "volume"
    };
    let (mut mount, mut own) = (
        map(
            at,
            &[("type", kind), ("source", source), ("target", target)],
        ),
        map(at, &[]),
    );
    for option in options.split_terminator(',') {
        match (kind, option) {
            (_, "ro" | "rw") => mount.set("read_only", at.here(Value::bare(option == "ro"))),
            // These options tune file sharing on macOS. Linux always provides at least what they request.
            (_, "cached" | "delegated" | "consistent") => {}
            ("volume", "nocopy") => own.fill("nocopy", Value::bare(true)),
            ("bind", "z" | "Z") => own.fill("selinux", Value::text(option)),
            // Docker Compose keeps the label of a volume below `bind` too.
            (_, "z" | "Z") => mount.set("bind", map(at, &[("selinux", option)])),
            ("bind", _) if PROPAGATIONS.contains(&option) => {
                own.fill("propagation", Value::text(option))
            }
            _ => warn(format!(
                "ignored: {option:?} is not a valid option for a {kind}"
            )),
        }
    }
    mount.set(kind, own);
    Ok(mount.value)
}

/// `SOURCE[:TARGET][:PERMISSIONS]`
pub(super) fn device(at: &Node, text: &str) -> Result<Value, String> {
    let (source, target, permissions) = match text.split(':').collect::<Vec<_>>()[..] {
        [source] => (source, "", ""),
        // The name of a partition of a GPU has a colon.
        _ if notation::cdi::split(text).is_some() => (text, "", ""),
        [source, permissions] if permissions.chars().all(|c| "rwm".contains(c)) => {
            (source, "", permissions)
        }
        [source, target] => (source, target, ""),
        [source, target, permissions] => (source, target, permissions),
        _ => {
            return Err(format!(
                "{text:?} has too many colons: write SOURCE[:TARGET][:PERMISSIONS]"
            ));
        }
    };
    Ok(map(
        at,
        &[
            ("source", source),
            ("target", target),
            ("permissions", permissions),
        ],
    )
    .value)
}

/// The first unquoted operator of a shell in a command. Docker Compose ends the command there.
pub(super) fn shell_operator(text: &str) -> Option<&str> {
    let is_operator = |c| ";&|<>".contains(c);
    let (mut quote, mut is_escaped) = (None, false);
    let start = text.find(|c| {
        match (std::mem::take(&mut is_escaped), c) {
            (true, _) => {}
            (_, '\\') => is_escaped = quote != Some('\''),
            (_, '"' | '\'') if quote.is_none() => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            _ => return quote.is_none() && is_operator(c),
        }
        false
    })?;
    text[start..].split(|c| !is_operator(c)).next()
}

/// Splits a command into words. Unlike a shell, Compose interprets `\n` and `\t` outside of single quotes.
pub(super) fn words(text: &str) -> Result<Vec<String>, String> {
    let (mut quote, mut is_escaped) = (None, false);
    let read = |c| {
        match (std::mem::take(&mut is_escaped), c) {
            (true, 'n') => return '\n',
            (true, 't') => return '\t',
            (false, '\\') => is_escaped = quote != Some('\''),
            (false, '"' | '\'') if quote.is_none() => quote = Some(c),
            (false, _) if quote == Some(c) => quote = None,
            _ => {}
        }
        c
    };
    notation::words::split_arguments(&text.chars().map(read).collect::<String>())
}
