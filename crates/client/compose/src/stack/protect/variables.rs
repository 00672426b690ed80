//! The variables in a stack's record. It has no values, but says where the running services have them.

use std::collections::BTreeSet;

use api_types::service::{Service, ServiceSpec};
use api_types::stack_record::{RecordedVariable, StackRecord, TRACKED};
use notation::mounts::DIRECTORY_LABEL;

use super::files::Checkout;
use super::git::origin;
use super::places::shown_from;
use super::{Work, mounts};
use crate::stack::{IMAGE, Stack, full_name};
use crate::{Fallback, Texts, VariableUse};

/// The texts of a spec that a variable may be part of. Their names are stored, and outlast a change of order.
fn texts(spec: &ServiceSpec) -> Texts {
    let container = (spec.task_template.container_spec.clone()).unwrap_or_default();
    let mut all = Texts::new();
    for variable in &container.env {
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        all.insert(format!("Env.{name}"), value.replace(r#"{{"{{"}}"#, "{{"));
    }
    let test = container.healthcheck.unwrap_or_default().test;
    for (name, words) in [
        ("Command", container.command),
        ("Args", container.args),
        ("Test", test),
    ] {
        let words = words.into_iter().enumerate();
        all.extend(words.map(|(at, word)| (format!("{name}.{at}"), word)));
    }
    for (name, labels) in [
        ("Labels", &spec.labels),
        ("ContainerLabels", &container.labels),
    ] {
        let is_own = |key: &str| key.starts_with("starling.stack.") || key.ends_with(".namespace");
        let labels = labels.iter().filter(|it| !is_own(it.0));
        all.extend(labels.map(|(key, value)| (format!("{name}.{key}"), value.clone())));
    }
    for port in spec.endpoint_spec.iter().flat_map(|it| &it.ports) {
        let address = port.host_ip.clone() + if port.host_ip.is_empty() { "" } else { ":" };
        all.insert(
            format!("Ports.{}/{}", port.target_port, port.protocol),
            format!("{address}{}", port.published_port),
        );
    }
    for mount in mounts(spec) {
        let options = mount.volume_options.clone().unwrap_or_default();
        let source = match options.labels.get(DIRECTORY_LABEL) {
            Some(root) => super::files::inside(root, &options.subpath),
            None => mount.source.clone(),
        };
        all.insert(format!("Mounts.{}", mount.target), source);
    }
    all.insert("Hostname".into(), container.hostname);
    all.insert("User".into(), container.user);
    all.insert("Dir".into(), container.dir);
    all
}

/// The keys of a service from which a text of [`texts`] comes.
fn keys_of(field: &str) -> &'static [&'static str] {
    match field.split_once('.').unwrap_or((field, "")) {
        ("Env", _) => &["environment"],
        ("Command" | "Args", _) => &["command", "entrypoint"],
        ("Test", _) => &["healthcheck"],
        ("Labels", IMAGE) => &["image"],
        ("Labels", _) => &["deploy"],
        ("ContainerLabels", _) => &["labels"],
        ("Ports", _) => &["ports"],
        ("Mounts", _) => &["volumes"],
        ("Hostname", _) => &["hostname"],
        ("User", _) => &["user"],
        _ => &["working_dir"],
    }
}

/// The values that the running services have for the variables of `record`.
pub fn fallbacks(record: &StackRecord, deployed: &[Service]) -> Vec<Fallback> {
    let value = |variable: &RecordedVariable| {
        let service = deployed
            .iter()
            .find(|it| it.spec.name == variable.service)?;
        let text = texts(&service.spec).remove(&variable.field)?;
        let end = text.len().checked_sub(variable.after as usize)?;
        Some(Fallback {
            name: variable.name.clone(),
            value: text.get(variable.before as usize..end)?.to_owned(),
            file: variable.file.clone(),
            is_env_file: variable.is_env_file,
            is_committed: variable.origin == TRACKED,
        })
    };
    record.variables.iter().filter_map(value).collect()
}

impl Work<'_> {
    /// How the enabled services use a variable.
    pub(super) fn use_of(&self, name: &str) -> Option<&VariableUse> {
        let is_enabled = |it: &(String, String)| !self.project.disabled.contains_key(&it.0);
        let used = self.project.inputs.variables.get(name);
        used.filter(|it| it.keys.iter().any(is_enabled))
    }

    /// Whether the swarm has supplied the value.
    pub(super) fn is_supplied(&self, variable: &RecordedVariable) -> bool {
        self.project.inputs.supplied.iter().any(|it| {
            (&it.name, &it.file, it.is_env_file)
                == (&variable.name, &variable.file, variable.is_env_file)
        })
    }
}

/// The variables of this deploy.
pub(super) fn record(
    work: &Work<'_>,
    stack: &Stack,
    checkout: &dyn Checkout,
) -> Vec<RecordedVariable> {
    let (project, before) = (work.project, &work.before.variables);
    let texts = Vec::from_iter(stack.services.iter().map(|it| (&it.name, texts(it))));
    let of_file = |path: &String| {
        let file = shown_from(&project.directory, path);
        let earlier = before.iter().find(|it| it.file == file);
        RecordedVariable {
            origin: origin(checkout, path, earlier.map(|it| &it.origin)),
            file,
            ..RecordedVariable::default()
        }
    };
    // A kept variable stays what it was, so that the next deploy from a complete checkout changes nothing.
    let entry = |name: &String, is_env_file: bool, file: &RecordedVariable| {
        let is_same = |it: &&RecordedVariable| {
            (&it.name, it.is_env_file) == (name, is_env_file)
                && (!is_env_file || it.file == file.file)
        };
        let kept = before
            .iter()
            .filter(is_same)
            .find(|it| work.is_supplied(it));
        let from = kept.unwrap_or(file);
        RecordedVariable {
            name: name.clone(),
            file: from.file.clone(),
            origin: from.origin.clone(),
            is_env_file,
            ..RecordedVariable::default()
        }
    };
    // It is not known which of several files has set a variable, so one that another checkout may lack stands for all.
    let files = project.env_files.iter().map(of_file);
    let file = (files.min_by_key(|it| it.origin == TRACKED)).unwrap_or_default();
    let mut all = Vec::new();
    for name in project.inputs.variables.keys() {
        let Some(used) = work.use_of(name).filter(|it| it.has_effect) else {
            continue;
        };
        let mut variable = match used.is_from_client {
            true => entry(name, false, &RecordedVariable::default()),
            false => entry(name, false, &file),
        };
        let value = project.environment.get(name).filter(|it| !it.is_empty());
        let mut places = Vec::new();
        for (service, texts) in &texts {
            for (field, text) in texts {
                let Some((at, value)) = value.and_then(|it| text.find(it).zip(Some(it))) else {
                    continue;
                };
                let has_key = |it: &&(String, String)| {
                    it.1.is_empty() || keys_of(field).contains(&it.1.as_str())
                };
                let users = Vec::from_iter(used.keys.iter().filter(has_key));
                let is_user = users
                    .iter()
                    .any(|it| full_name(project, &it.0) == **service);
                let rank = (!is_user, !field.ends_with(name.as_str()), text.len());
                let around = [at, text.len() - at - value.len()].map(|it| it as u64);
                places.extend((!users.is_empty()).then_some((rank, *service, field, around)));
            }
        }
        if let Some((_, service, field, [before, after])) = places.into_iter().min() {
            (variable.service, variable.field) = (service.clone(), field.clone());
            (variable.before, variable.after) = (before, after);
        }
        all.push(variable);
    }
    for (path, names) in &project.inputs.env_files {
        let file = of_file(path);
        let mut seen = BTreeSet::new();
        for (name, service) in names.iter().filter(|it| !it.1.is_empty()) {
            all.extend(seen.insert(name).then(|| RecordedVariable {
                service: full_name(project, service),
                field: format!("Env.{name}"),
                ..entry(name, true, &file)
            }));
        }
    }
    all
}
