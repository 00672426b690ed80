//! Consistency checks of a project.

use std::collections::{BTreeMap, BTreeSet};

use crate::paths::join;
use crate::problem::suggestion;
use crate::yaml::Node;
use crate::{Error, Project, SecretOrConfig, Service};

/// The key below an entry, and what is wrong with it.
type CheckResult = Result<(), (&'static str, String)>;

/// Checks the project. `root` supplies the line numbers for errors.
pub(super) fn check(project: &Project, root: &Node) -> Result<(), Error> {
    let located = |section: &str, name: &str, verdict: CheckResult| {
        verdict.map_err(|(key, why)| {
            let path: Vec<&str> = [section, name]
                .into_iter()
                .chain(key.split_terminator('.'))
                .collect();
            let node = path
                .iter()
                .fold(root, |node, key| node.get(key).unwrap_or(node));
            node.error(&path.join("."), why)
        })
    };
    let mut containers = BTreeMap::new();
    for (name, service) in &project.services {
        located(
            "services",
            name,
            check_service_keys(service)
                .and(mounts(service))
                .and(references(project, service)),
        )?;
        if !service.container_name.is_empty()
            && let Some(other) = containers.insert(&service.container_name, name)
        {
            located(
                "services",
                name,
                Err((
                    "container_name",
                    format!("the service {other:?} already uses that name"),
                )),
            )?;
        }
    }
    if let Some(cycle @ [first, ..]) = cycle(project).as_deref() {
        located(
            "services",
            first,
            Err((
                "depends_on",
                format!("dependency cycle detected: {}", cycle.join(" -> ")),
            )),
        )?;
    }
    for (name, secret) in &project.secrets {
        let inline = forbid(
            secret.content.is_some(),
            "content",
            "a secret does not belong in this file: use file or environment",
        );
        located(
            "secrets",
            name,
            inline.and(source(secret, "file, environment and external")),
        )?;
    }
    for (name, config) in &project.configs {
        located(
            "configs",
            name,
            source(config, "file, environment, content and external"),
        )?;
    }
    for (name, it) in &project.volumes {
        let is_described =
            !(it.driver.is_empty() && it.driver_opts.is_empty() && it.labels.is_empty());
        let why = "an external volume cannot have a driver, driver_opts or labels";
        located(
            "volumes",
            name,
            forbid(it.external && is_described, "external", why),
        )?;
    }
    Ok(())
}

fn forbid(is_wrong: bool, key: &'static str, why: &str) -> CheckResult {
    if is_wrong {
        Err((key, why.to_owned()))
    } else {
        Ok(())
    }
}

fn source(it: &SecretOrConfig, sources: &str) -> CheckResult {
    let given = [
        !it.file.is_empty(),
        !it.environment.is_empty(),
        it.content.is_some(),
        it.external,
    ];
    let count = given.iter().filter(|it| **it).count();
    forbid(
        count > 1 || (count == 0 && it.driver.is_empty()),
        "",
        &format!("needs exactly one of {sources}"),
    )
}

fn check_service_keys(it: &Service) -> CheckResult {
    let has_nothing = it.image.is_empty() && it.build.is_none() && it.provider.is_none();
    forbid(
        has_nothing,
        "",
        "has neither an image nor a build context specified",
    )?;
    forbid(
        !it.network_mode.is_empty() && !it.networks.is_empty(),
        "network_mode",
        "cannot be combined with networks",
    )?;
    forbid(
        !it.container_name.is_empty() && it.replicas() > 1,
        "container_name",
        "several replicas cannot share one name",
    )?;
    forbid(
        it.scale
            .zip(it.deploy.replicas)
            .is_some_and(|(a, b)| a != b),
        "scale",
        "differs from deploy.replicas: keep one",
    )?;
    forbid(
        it.ports.iter().any(|it| it.target == 0),
        "ports",
        "0 is not a valid container port",
    )?;
    let resources = &it.deploy.resources;
    for (key, old, other, new) in [
        ("cpus", it.cpus, "limits.cpus", resources.limits.cpus),
        (
            "mem_limit",
            it.mem_limit,
            "limits.memory",
            resources.limits.memory,
        ),
        (
            "pids_limit",
            it.pids_limit,
            "limits.pids",
            resources.limits.pids,
        ),
        (
            "mem_reservation",
            it.mem_reservation,
            "reservations.memory",
            resources.reservations.memory,
        ),
    ] {
        forbid(
            old != 0 && new != 0 && old != new,
            key,
            &format!("differs from deploy.resources.{other}: keep one"),
        )?;
    }
    for (name, limit) in &it.ulimits {
        notation::ulimit::check(name, limit.soft, limit.hard).map_err(|why| ("ulimits", why))?;
    }
    if let Some(build) = &it.build {
        let has_both = !build.dockerfile.is_empty() && !build.dockerfile_inline.is_empty();
        forbid(
            has_both,
            "build.dockerfile",
            "cannot be combined with dockerfile_inline",
        )?;
        let lacks = !it.platform.is_empty()
            && !build.platforms.is_empty()
            && !build.platforms.contains(&it.platform);
        forbid(
            lacks,
            "build.platforms",
            "must include the service's platform",
        )?;
    }
    for watch in &it.develop.watch {
        let (key, action) = ("develop.watch", &watch.action);
        forbid(action.is_empty(), key, "needs the key \"action\"")?;
        forbid(
            action.starts_with("sync") && watch.target.is_empty(),
            key,
            "to sync, it needs the key \"target\"",
        )?;
        forbid(
            action == "sync+exec" && watch.exec.is_none(),
            key,
            "sync+exec needs the key \"exec\"",
        )?;
    }
    Ok(())
}

fn mounts(service: &Service) -> CheckResult {
    for it in &service.volumes {
        let (kind, target) = (it.r#type.as_str(), &it.target);
        let forbid = |is_wrong, why: &str| {
            forbid(
                is_wrong,
                "volumes",
                &format!("the mount at {target:?} {why}"),
            )
        };
        forbid(kind.is_empty(), "needs the key \"type\"")?;
        forbid(target.is_empty(), "needs a target")?;
        forbid(
            matches!(kind, "bind" | "image") && it.source.is_empty(),
            "needs a source",
        )?;
        forbid(
            kind == "tmpfs" && !it.source.is_empty(),
            "is a tmpfs, which has no source",
        )?;
        for (other, is_given) in [
            ("bind", it.has_bind_options()),
            ("volume", it.volume != Default::default()),
            ("tmpfs", it.tmpfs != Default::default()),
            ("image", it.image != Default::default()),
        ] {
            forbid(
                is_given && other != kind,
                &format!("has the type {kind}, but options for {other}"),
            )?;
        }
        let mut in_memory = service.tmpfs.iter().filter_map(|it| it.split(':').next());
        forbid(
            in_memory.any(|it| join("/", it) == *target),
            "is also listed in tmpfs",
        )?;
    }
    Ok(())
}

fn defined<'a, T>(
    key: &'static str,
    kind: &str,
    mut used: impl Iterator<Item = &'a String>,
    known: &BTreeMap<String, T>,
) -> CheckResult {
    let Some(name) = used.find(|it| !known.contains_key(*it)) else {
        return Ok(());
    };
    let mut hint = suggestion(name, known.keys().map(String::as_str));
    if hint.is_empty() {
        let path = if kind == "volume" {
            ", or start a path with ./"
        } else {
            ""
        };
        hint = format!(": declare it below the top-level key `{kind}s`{path}");
    }
    Err((key, format!("refers to undefined {kind} {name}{hint}")))
}

fn references(project: &Project, it: &Service) -> CheckResult {
    let volumes = it
        .volumes
        .iter()
        .filter(|it| it.r#type == "volume" && !it.source.is_empty());
    defined(
        "volumes",
        "volume",
        volumes.map(|it| &it.source),
        &project.volumes,
    )?;
    defined("networks", "network", it.networks.keys(), &project.networks)?;
    defined(
        "secrets",
        "secret",
        it.secrets.iter().map(|it| &it.source),
        &project.secrets,
    )?;
    defined(
        "configs",
        "config",
        it.configs.iter().map(|it| &it.source),
        &project.configs,
    )?;
    defined("models", "model", it.models.keys(), &project.models)?;
    let is_not_disabled = |name: &&String| !project.disabled.contains_key(*name);
    if let Some(build) = &it.build {
        defined(
            "build.secrets",
            "secret",
            build.secrets.iter().map(|it| &it.source),
            &project.secrets,
        )?;
        let bases: Vec<String> = build
            .additional_contexts
            .values()
            .filter_map(|it| it.strip_prefix("service:"))
            .map(Into::into)
            .collect();
        defined(
            "build.additional_contexts",
            "service",
            bases.iter().filter(is_not_disabled),
            &project.services,
        )?;
    }
    let required = || {
        it.depends_on
            .iter()
            .filter(|it| it.1.required)
            .map(|it| it.0)
    };
    if let Some((name, other)) = required().find_map(|name| project.disabled.get_key_value(name)) {
        let profiles = other.profiles.join(" or ");
        return Err((
            "depends_on",
            format!(
                "the service {name} is disabled: enable the profile {profiles}, or set `required: false`"
            ),
        ));
    }
    defined("depends_on", "service", required(), &project.services)
}

/// Finds a dependency cycle. Each service that cannot be ordered depends on another such service.
fn cycle(project: &Project) -> Option<Vec<&str>> {
    let ordered: BTreeSet<&str> = project.in_order().into_iter().collect();
    let is_stuck =
        |name: &&String| project.services.contains_key(*name) && !ordered.contains(name.as_str());
    let (mut chain_so_far, mut name) = (Vec::new(), project.services.keys().find(is_stuck)?);
    loop {
        let start = chain_so_far.iter().position(|it| it == name);
        chain_so_far.push(name.as_str());
        if let Some(start) = start {
            return Some(chain_so_far.split_off(start));
        }
        name = project
            .services
            .get(name)?
            .depends_on
            .keys()
            .find(is_stuck)?;
    }
}
