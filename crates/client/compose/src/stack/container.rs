//! The process of a task, and its privileges.

use std::collections::BTreeSet;

use api_types::container::HealthConfig;
use api_types::task::{AppArmorOpts, Privileges, SeccompOpts};
use base64::prelude::{BASE64_STANDARD, Engine};

use crate::{Error, Files, Healthcheck, Project, Remarks, paths};

/// A spec's command and arguments. In a spec, an empty list means the image's default.
pub(super) fn process(
    entrypoint: Option<Vec<String>>,
    command: Option<Vec<String>>,
    remarks: &mut Remarks,
) -> (Vec<String>, Vec<String>) {
    let clears_command = entrypoint.is_none() && command.as_ref().is_some_and(Vec::is_empty);
    remarks.ignore(
        "command",
        &clears_command,
        "to drop the image's command, name its entrypoint",
    );
    let command = command.unwrap_or_default();
    match entrypoint {
        Some(words) if words.iter().all(String::is_empty) => {
            remarks.ignore(
                "entrypoint",
                &command.is_empty(),
                "to drop the image's entrypoint, name a command",
            );
            if words.is_empty() && !command.is_empty() {
                remarks.warn("entrypoint", "the image's entrypoint is dropped, where Docker's stacks keep it: [\"\"] drops it in both");
            }
            (command, Vec::new())
        }
        entrypoint => (entrypoint.unwrap_or_default(), command),
    }
}

/// A capability that is both added and dropped is added.
pub(super) fn capabilities(add: &[String], drop: &[String]) -> (Vec<String>, Vec<String>) {
    let [add, drop] =
        [add, drop].map(
            |names| match names.iter().any(|it| it.eq_ignore_ascii_case("all")) {
                true => BTreeSet::from(["ALL".to_owned()]),
                false => names
                    .iter()
                    .map(|it| format!("CAP_{}", it.to_uppercase().trim_start_matches("CAP_")))
                    .collect(),
            },
        );
    let drop = drop.difference(&add).cloned().collect();
    (Vec::from_iter(add), drop)
}

pub(super) fn healthcheck(check: Healthcheck) -> HealthConfig {
    let Healthcheck {
        test,
        timeout,
        interval,
        retries,
        start_period,
        start_interval,
        disable,
    } = check;
    let retries = i64::try_from(retries).unwrap_or(i64::MAX);
    match disable {
        true => HealthConfig {
            test: vec!["NONE".to_owned()],
            ..HealthConfig::default()
        },
        false => HealthConfig {
            test,
            interval,
            timeout,
            start_period,
            start_interval,
            retries,
        },
    }
}

pub(super) fn privileges(
    project: &Project,
    options: &[String],
    files: &dyn Files,
    remarks: &mut Remarks,
) -> Result<Privileges, Error> {
    let mut all = Privileges::default();
    let seccomp = |mode: &str, profile: &str| {
        Some(SeccompOpts {
            mode: mode.to_owned(),
            profile: BASE64_STANDARD.encode(profile),
        })
    };
    for option in options {
        match option.splitn(3, ['=', ':']).collect::<Vec<_>>()[..] {
            ["no-new-privileges"] | ["no-new-privileges", "true"] => all.no_new_privileges = true,
            ["no-new-privileges", "false"] => all.no_new_privileges = false,
            ["seccomp", "unconfined"] => all.seccomp = seccomp("unconfined", ""),
            ["seccomp", "builtin"] => all.seccomp = seccomp("default", ""),
            ["seccomp", file] => {
                let profile = crate::load::text(files, &paths::join(&project.directory, file));
                all.seccomp = seccomp(
                    "custom",
                    &profile.map_err(|why| remarks.error("security_opt", why))?,
                );
            }
            ["apparmor", "unconfined"] => {
                all.app_armor = Some(AppArmorOpts {
                    mode: "disabled".to_owned(),
                })
            }
            ["label", "disable"] => all.se_linux_context.get_or_insert_default().disable = true,
            ["label", "user", user] => {
                all.se_linux_context.get_or_insert_default().user = user.to_owned()
            }
            ["label", "role", role] => {
                all.se_linux_context.get_or_insert_default().role = role.to_owned()
            }
            ["label", "type", kind] => {
                all.se_linux_context.get_or_insert_default().kind = kind.to_owned()
            }
            ["label", "level", level] => {
                all.se_linux_context.get_or_insert_default().level = level.to_owned()
            }
            _ => remarks.warn(
                "security_opt",
                format!("ignored: the services of a swarm cannot have {option}"),
            ),
        }
    }
    Ok(all)
}
