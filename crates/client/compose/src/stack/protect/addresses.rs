//! Refuses the fixed addresses that the application depends on, since tasks get others.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::Work;
use super::files::Entry;
use crate::stack::Stack;
use crate::{Service, Warning};

/// Looks for them in the services' settings, secrets and configs.
pub(super) fn check_file(work: &mut Work<'_>, stack: &Stack) {
    let mut attachments = (work.project.services.values()).flat_map(|it| it.networks.values());
    if attachments.all(|it| it.ipv4_address.is_empty() && it.ipv6_address.is_empty()) {
        return;
    }
    for (user, service) in &work.project.services {
        let (place, texts) = (format!("service {user}"), settings(service));
        refuse(work, &place, &texts, |key| {
            format!("write the name {key} there")
        });
        let hosts = Vec::from_iter(service.extra_hosts.iter().map(|it| &it.address));
        refuse(work, &format!("`extra_hosts` of {user}"), &hosts, |key| {
            format!("move that name to the `aliases` of {key}")
        });
        // A resolver cannot be found by a name.
        refuse(work, &format!("`dns` of {user}"), &service.dns, |key| {
            format!(
                "remove that entry, or publish port 53 of {key} behind a firewall and write a host's or a floating address there"
            )
        });
    }
    for wanted in &stack.secrets_and_configs {
        let content = BASE64_STANDARD
            .decode(&wanted.spec.data)
            .unwrap_or_default();
        let place = format!("{} {}", wanted.kind.name(), wanted.spec.name);
        refuse(work, &place, &[content], |key| {
            format!("write the name {key} there")
        });
    }
}

/// Looks for them in the files that are uploaded from the path `shown`.
pub(super) fn check_upload(work: &mut Work<'_>, shown: &str, entries: &[Entry]) {
    for entry in entries {
        let place = format!("{shown}/{}", entry.path);
        refuse(work, place.trim_end_matches('/'), &[&entry.data], |key| {
            format!("write the name {key} there")
        });
    }
}

fn settings(service: &Service) -> Vec<String> {
    let words = [&service.command, &service.entrypoint]
        .into_iter()
        .flatten();
    let mut all = crate::containers::variables(&service.environment);
    all.extend(words.flatten().cloned());
    all
}

fn refuse(
    work: &mut Work<'_>,
    place: &str,
    texts: &[impl AsRef<[u8]>],
    cure: impl Fn(&str) -> String,
) {
    for (key, service) in &work.project.services {
        for (network, attachment) in &service.networks {
            for address in [&attachment.ipv4_address, &attachment.ipv6_address] {
                if !address.is_empty() && texts.iter().any(|it| names(it.as_ref(), address)) {
                    work.refusals.push(Warning {
                        about: format!("services.{key}.networks.{network}"),
                        message: format!(
                            "tasks get no fixed address, but {place} names {address}: {}, and remove the address here",
                            cure(key)
                        ),
                    });
                }
            }
        }
    }
}

/// Whether `text` has `address`, and not only a longer one.
fn names(text: &[u8], address: &str) -> bool {
    let text = String::from_utf8_lossy(text);
    let is_digit = |it: char| it.is_digit(if address.contains(':') { 16 } else { 10 });
    text.match_indices(address).any(|(at, _)| {
        !text[..at].ends_with(is_digit) && !text[at + address.len()..].starts_with(is_digit)
    })
}
