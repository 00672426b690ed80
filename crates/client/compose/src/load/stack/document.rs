//! One document, after interpolation and before its conversion to long forms.

use std::convert::Infallible;

use super::warn;
use crate::load::long::Normalizer;
use crate::load::{defaults, short};
use crate::problem::suggestion;
use crate::schema::Field;
use crate::yaml::{Node, Value};
use crate::{
    BindOptions, Build, Error, FileUse, Service, Texts, TmpfsOptions, VolumeOptions, Warning,
};

/// Keys of a service whose values Docker's stacks never look at.
const UNREAD: [&str; 4] = ["cgroupns_mode", "devices", "expose", "shm_size"];

/// Removes or corrects what Docker's stacks pass over and the loader would refuse.
pub(in crate::load) fn accept_document(document: &mut Node, warnings: &mut Vec<Warning>) {
    let Ok(()) = document.walk::<Infallible>(&[], &mut |path, node| {
        if let ["services", name, key @ ..] = path {
            of_service(name, key, node, &path.join("."), warnings);
        }
        Ok(())
    });
}

fn of_service(name: &str, key: &[&str], node: &mut Node, path: &str, warnings: &mut Vec<Warning>) {
    match key {
        [] => {
            let has_policy = node
                .get("deploy")
                .is_some_and(|it| it.has("restart_policy"));
            for key in UNREAD.into_iter().chain(has_policy.then_some("restart")) {
                if let Some(Err(why)) = node.get(key).map(|it| try_key(name, key, it)) {
                    warnings.push(Warning {
                        about: format!("{path}.{key}"),
                        message: format!("ignored, because it is invalid: {why}"),
                    });
                    node.take(key);
                }
            }
        }
        ["build"] => drop_unknown(node, Build::KEYS, path, warnings),
        ["secrets" | "configs", _] => drop_unknown(node, FileUse::KEYS, path, warnings),
        ["volumes", _, "bind"] => drop_unknown(node, BindOptions::KEYS, path, warnings),
        ["volumes", _, "volume"] => drop_unknown(node, VolumeOptions::KEYS, path, warnings),
        ["volumes", _, "tmpfs"] => drop_unknown(node, TmpfsOptions::KEYS, path, warnings),
        ["command" | "entrypoint"] => command(node, path, warnings),
        ["extra_hosts"] => extra_hosts(node, path, warnings),
        ["deploy", "endpoint_mode"] => {
            if let Some(text) = node.text() {
                node.value = Value::Text(text.to_lowercase());
            }
        }
        ["ports", _, "mode"] => one_of(node, &["ingress", "host"], path, warnings),
        ["ports", _, "protocol"] => one_of(node, &["tcp", "udp", "sctp"], path, warnings),
        _ => {}
    }
}

/// Loads a service that has only this key.
fn try_key(service: &str, key: &str, node: &Node) -> Result<(), Error> {
    let mut root = node.clone();
    for key in [key, service, "services"] {
        root.nest(key);
    }
    let mut normalizer = Normalizer {
        passed: &mut Vec::new(),
        base: None,
        variables: &Texts::new(),
        is_raw: false,
        warnings: &mut Vec::new(),
        relative_binds: &mut Texts::new(),
    };
    normalizer.normalize(&mut root)?;
    defaults::fill(&mut root, None, true)?;
    let mut all = root.get("services").into_iter().flat_map(Node::entries);
    all.try_for_each(|(name, it)| Service::read(it, &format!("services.{name}")).map(drop))
}

fn drop_unknown(node: &mut Node, known: &[&str], path: &str, warnings: &mut Vec<Warning>) {
    if let Value::Map(entries) = &mut node.value {
        entries.retain(|(key, it)| {
            let is_known = known.contains(&key.as_str()) || key.starts_with("x-");
            if !is_known {
                let hint = suggestion(key, known.iter().copied());
                warn(
                    warnings,
                    it,
                    path,
                    format!("ignored: unknown key {key:?}{hint}"),
                );
            }
            is_known
        });
    }
}

/// Any other word means the first of `known`.
fn one_of(node: &mut Node, known: &[&str], path: &str, warnings: &mut Vec<Warning>) {
    let Some(mut text) = node.text().map(str::to_lowercase) else {
        return;
    };
    if !text.is_empty() && !known.contains(&text.as_str()) {
        let why = format!(
            "{text:?} is not one of {}, so it is {}",
            known.join(", "),
            known[0]
        );
        warn(warnings, node, path, why);
        text = known[0].to_owned();
    }
    node.value = Value::Text(text);
}

fn command(node: &mut Node, path: &str, warnings: &mut Vec<Warning>) {
    let Some(text) = node.text() else {
        return;
    };
    match (short::words(text), notation::words::split(text)) {
        (Ok(ours), Ok(dockers)) if ours != dockers => {
            let why = r"Docker's stacks split this differently: there, # starts a comment, and \n and \t are letters. Write it as a list";
            warn(warnings, node, path, why);
        }
        // A comment contains a quote.
        (Err(_), Ok(dockers)) => {
            let words = dockers.into_iter().map(|it| node.here(Value::Text(it)));
            node.value = Value::List(words.collect());
        }
        _ => {}
    }
}

/// Drops the hosts that have no address, as a variable that is not set leaves them.
fn extra_hosts(node: &mut Node, path: &str, warnings: &mut Vec<Warning>) {
    let mut keeps = |it: &Node, lacks_address: bool| {
        if lacks_address {
            warn(warnings, it, path, "ignored: a host without an address");
        }
        !lacks_address
    };
    let is_bare = |text: &str| text.split_once(['=', ':']).is_none_or(|it| it.1.is_empty());
    match &mut node.value {
        Value::List(items) => items.retain(|it| keeps(it, it.text().is_some_and(is_bare))),
        Value::Map(entries) => {
            entries.retain(|(_, it)| keeps(it, it.is_null() || it.text() == Some("")))
        }
        _ => {}
    }
}
