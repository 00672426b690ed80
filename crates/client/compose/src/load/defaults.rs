//! Fills in defaults and validates individual values. This runs after the merge, because a default would otherwise
//! override a value from an earlier file.

use core::net::IpAddr;
use std::convert::Infallible;

use super::short::range;
use crate::yaml::{Node, Value};
use crate::{Condition, Error};

pub(super) fn fill(root: &mut Node, base: Option<&str>, is_stack: bool) -> Result<(), Error> {
    fill_contexts(root, base);
    root.walk(&[], &mut |path, node| {
        let done = match path {
            ["services" | "volumes" | "secrets" | "configs", name] => check_name(name),
            ["services", _, key @ ..] => of_service(key, node, is_stack),
            // The daemon would refuse an invalid value only after the old network has been removed.
            ["networks", _, "ipam", "config", _, key] => {
                check_pool(key, node.text().unwrap_or_default())
            }
            _ => Ok(()),
        };
        done.map_err(|why| node.error(&path.join("."), why))
    })
}

/// Fills in build contexts. This is a separate step because an included project has its own directory.
pub(super) fn fill_contexts(root: &mut Node, base: Option<&str>) {
    let Ok(()) = root.walk::<Infallible>(&[], &mut |path, node| {
        if matches!(path, ["services", _, "build"]) && !node.is_null() {
            fill_text(node, "context", base.unwrap_or("."));
        }
        Ok(())
    });
}

/// Sets a key that is missing, or that interpolation left empty.
fn fill_text(node: &mut Node, key: &str, text: &str) {
    if node
        .get(key)
        .is_none_or(|it| it.is_null() || it.text() == Some(""))
    {
        node.set(key, node.here(Value::text(text)));
    }
}

fn check_name(name: &str) -> Result<(), String> {
    match !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    {
        true => Ok(()),
        false => Err("a name may contain only letters, digits and . _ -".to_owned()),
    }
}

fn check_pool(key: &str, text: &str) -> Result<(), String> {
    let is_subnet = || {
        let (address, length) = text.split_once('/')?;
        let bits = if address.parse::<IpAddr>().ok()?.is_ipv4() {
            32
        } else {
            128
        };
        Some(length.parse::<u8>().ok()? <= bits)
    };
    match key {
        _ if text.is_empty() => Ok(()),
        "subnet" | "ip_range" if is_subnet() != Some(true) => {
            Err(format!("invalid subnet {text}: write it as 10.1.0.0/24"))
        }
        "gateway" if text.parse::<IpAddr>().is_err() => Err(format!("invalid IP address: {text}")),
        _ => Ok(()),
    }
}

fn of_service(key: &[&str], node: &mut Node, is_stack: bool) -> Result<(), String> {
    match (key, node.text().filter(|it| !it.is_empty())) {
        (["depends_on", _], _) => {
            fill_text(node, "condition", Condition::Started.as_str());
            node.fill("required", Value::bare(true));
        }
        _ if node.is_null() => {}
        (["build"], _) if node.text_of("dockerfile_inline").is_empty() => {
            fill_text(node, "dockerfile", "Dockerfile")
        }
        (["ports", _], _) => {
            fill_text(node, "mode", "ingress");
            fill_text(node, "protocol", "tcp");
        }
        (["devices", _], _) => {
            let source = node.text_of("source").to_owned();
            fill_text(node, "target", &source);
            fill_text(node, "permissions", "rwm");
        }
        (["gpus", _] | ["deploy", .., "devices", _], _) if !node.has("device_ids") => {
            node.fill("count", Value::bare(-1))
        }
        // In a cluster, a task on the wrong node must not start over with an empty directory.
        (["volumes", _, "bind"], _) => node.fill("create_host_path", Value::bare(!is_stack)),
        (["ports", _, "published"], Some(text)) => _ = range(text)?,
        (["expose", _], Some(text)) => _ = range(text.split_once('/').map_or(text, |it| it.0))?,
        (
            ["ports", _, "host_ip"] | ["networks", _, "ipv4_address" | "ipv6_address"],
            Some(text),
        ) if text.parse::<IpAddr>().is_err() => {
            return Err(format!("invalid IP address: {text}"));
        }
        (["healthcheck", "test", "0"], first)
            if !matches!(first, Some("CMD" | "CMD-SHELL" | "NONE")) =>
        {
            return Err("the list must begin with CMD, CMD-SHELL or NONE".to_owned());
        }
        _ => {}
    }
    Ok(())
}
