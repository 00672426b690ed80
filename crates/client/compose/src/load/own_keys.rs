//! Starling's own `x-` keys. Any other such key is passed over, so a wrong place or spelling would go unnoticed.

use crate::model::{CANARY, HOST_WAIT, SCHEDULE};
use crate::problem::suggestion;
use crate::yaml::{Node, Tag};
use crate::{Error, Warning};

/// Each key, and the keys between it and its service.
const OWN: [(&str, &[&str]); 3] = [
    (SCHEDULE, &[]),
    (HOST_WAIT, &[]),
    (CANARY, &["deploy", "update_config"]),
];

/// The mappings whose keys the user chooses.
#[rustfmt::skip]
const OF_NAMES: [&str; 19] = [
    "additional_contexts", "annotations", "args", "aux_addresses", "configs", "depends_on", "driver_opts", "environment",
    "extra_hosts", "labels", "models", "networks", "options", "secrets", "services", "ssh", "storage_opt", "sysctls", "volumes",
];

/// Refuses Starling's keys where they have no effect, and warns of keys and labels that look like them.
pub(super) fn check(document: &mut Node, warnings: &mut Vec<Warning>) -> Result<(), Error> {
    Checker { document, warnings }.keys(document, &[])?;
    // At the top level they only held anchors. `config` prints no anchors, so its output would be refused.
    for (key, _) in OWN {
        document.take(key);
    }
    Ok(())
}

struct Checker<'a> {
    document: &'a Node,
    warnings: &'a mut Vec<Warning>,
}

impl Checker<'_> {
    /// Checks a node whose keys are those of the Compose format.
    fn keys(&mut self, node: &Node, path: &[&str]) -> Result<(), Error> {
        for (at, item) in node.items().iter().enumerate() {
            self.keys(item, &[path, &[at.to_string().as_str()]].concat())?;
        }
        for (key, value) in node.entries().iter().filter(|it| it.1.tag != Tag::Reset) {
            let below = [path, &[key.as_str()]].concat();
            if key.starts_with("x-") {
                // Its content is another program's, or is checked where an alias uses it.
                if !(path.is_empty() && has_anchor(value)) {
                    self.extension(key, value, path)?;
                }
            } else if key == "labels" {
                self.labels(value, &below);
            } else if OF_NAMES.contains(&key.as_str()) && value.items().is_empty() {
                for (name, named) in value.entries() {
                    self.keys(named, &[&below[..], &[name.as_str()]].concat())?;
                }
            } else {
                self.keys(value, &below)?;
            }
        }
        Ok(())
    }

    fn extension(&mut self, key: &str, node: &Node, path: &[&str]) -> Result<(), Error> {
        let here = [path, &[key]].concat().join(".");
        let Some(&(_, between)) = OWN.iter().find(|own| own.0 == key) else {
            let hint = suggestion(key, OWN.map(|own| own.0));
            if !hint.is_empty() {
                self.warn(node, format!("{here}: ignored{hint}"));
            }
            return Ok(());
        };
        let right = right_path(key, between, path);
        let has_effect = right == [path, &[key]].concat();
        // A rollback often has the update's settings through an alias. The conversion warns of it.
        let is_copy = key == CANARY
            && path.last() == Some(&"rollback_config")
            && (right
                .iter()
                .try_fold(self.document, |node, key| node.get(key)))
            .is_some();
        match has_effect || is_copy || node.is_null() {
            true => Ok(()),
            false => Err(node.error(
                &here,
                format!("has no effect here: move it to {}", right.join(".")),
            )),
        }
    }

    /// Only warns, because another program may read such a label.
    fn labels(&mut self, labels: &Node, path: &[&str]) {
        let listed = labels.items().iter();
        let listed = listed.filter_map(|it| Some((it.text()?.split('=').next()?, it)));
        let mapped = labels.entries().iter().map(|it| (it.0.as_str(), &it.1));
        for (name, node) in listed.chain(mapped) {
            if let Some(&(key, between)) = OWN.iter().find(|own| own.0 == name) {
                let (here, right) = (path.join("."), right_path(key, between, path).join("."));
                self.warn(
                    node,
                    format!(
                        "{here}: {key} is only a label here: for Starling's key, move it to {right}"
                    ),
                );
            }
        }
    }

    fn warn(&mut self, node: &Node, message: String) {
        // A file is read again for each service that extends it.
        let warning = node.location.warning(message);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}

/// Where a key belongs that was found below `path`.
fn right_path<'a>(key: &'a str, between: &[&'a str], path: &[&'a str]) -> Vec<&'a str> {
    let service = match path {
        ["services", name, ..] => *name,
        _ => "NAME",
    };
    [&["services", service][..], between, &[key]].concat()
}

fn has_anchor(node: &Node) -> bool {
    let values = node.entries().iter().map(|it| &it.1);
    node.has_anchor || values.chain(node.items()).any(has_anchor)
}
