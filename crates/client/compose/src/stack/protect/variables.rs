//! The variables in a stack's record. It has no values, but says where the running services have them.

use std::collections::BTreeMap;

use api_types::service::ServiceSpec;
use api_types::stack_record::{RecordedVariable, SWARM, StackRecord, TRACKED};
use notation::mounts::DIRECTORY_LABEL;

use super::files::Checkout;
use super::git::Origins;
use super::places::shown_from;
use super::{Work, mounts, names, templates};
use crate::stack::{IMAGE, Stack, full_name};
use crate::{Project, Texts, VariableUse};

/// The texts of a spec that a variable may be part of. Their names are stored, and outlast a change of order.
pub(super) fn texts(spec: &ServiceSpec) -> Texts {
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
        ("Env", _) => &["environment", "pre_start"],
        ("Command" | "Args", _) => &["command", "entrypoint", "pre_start"],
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

/// A checksum of the text around a value.
fn checksum(before: &str, after: &str) -> u64 {
    match (before, after) {
        ("", "") => 0,
        _ => names::hash(&format!("{before}\0{after}")),
    }
}

/// The value that a running service has for a variable. After a rollback of that service alone, its text may be another.
pub(super) fn running_value(
    variable: &RecordedVariable,
    texts: &BTreeMap<&String, Texts>,
) -> Option<String> {
    if variable.is_empty {
        return Some(String::new());
    }
    let text = texts.get(&variable.service)?.get(&variable.field)?;
    let (before, rest) = text.split_at_checked(variable.before as usize)?;
    let (value, after) = rest.split_at_checked(rest.len().checked_sub(variable.after as usize)?)?;
    (checksum(before, after) == variable.around).then(|| value.to_owned())
}

/// How the enabled services use a variable.
pub(super) fn use_of<'a>(project: &'a Project, name: &str) -> Option<&'a VariableUse> {
    let is_enabled = |it: &(String, String)| !project.disabled.contains_key(&it.0);
    let used = project.inputs.variables.get(name);
    used.filter(|it| it.keys.iter().any(is_enabled))
}

/// Asks Git once for each file of variables.
pub(super) struct Sources<'a> {
    project: &'a Project,
    checkout: &'a dyn Checkout,
    before: &'a [RecordedVariable],
    known: BTreeMap<String, Origins<'a>>,
    templates: BTreeMap<String, Vec<(String, Texts)>>,
}

impl<'a> Sources<'a> {
    pub(super) fn of(
        project: &'a Project,
        checkout: &'a dyn Checkout,
        before: &'a StackRecord,
    ) -> Self {
        Sources {
            project,
            checkout,
            before: &before.variables,
            known: BTreeMap::new(),
            templates: BTreeMap::new(),
        }
    }

    /// The file and the origin, as a record has them. An empty `path` is the client's environment.
    pub(super) fn get(&mut self, path: &str, name: &str) -> (String, String) {
        if path.is_empty() {
            return Default::default();
        }
        let file = shown_from(&self.project.directory, path);
        let origins = self.known.entry(path.into()).or_insert_with(|| {
            let earlier = self.before.iter().filter(|it| it.file == file);
            Origins::of(self.checkout, path, earlier.collect())
        });
        (file, origins.get(name))
    }

    /// The templates of the file at `path` that have the variable, each with its path and its value.
    pub(super) fn in_templates(&mut self, path: &str, name: &str) -> Vec<(String, String)> {
        if path.is_empty() || self.get(path, name).1 == TRACKED {
            return Vec::new();
        }
        let all = self.templates.entry(path.into());
        let all = all.or_insert_with(|| templates::beside(self.checkout, path));
        let shown = |template| shown_from(&self.project.directory, template);
        Vec::from_iter(
            all.iter().filter_map(|(template, values)| {
                Some((shown(template), values.get(name)?.clone()))
            }),
        )
    }
}

/// Fills in where a service has the variable's value.
fn locate(
    variable: &mut RecordedVariable,
    used: &VariableUse,
    project: &Project,
    texts: &[(&String, Texts)],
) {
    let Some(value) = used
        .value
        .as_ref()
        .filter(|it| !it.is_empty() && !used.is_ambiguous)
    else {
        return;
    };
    let mut places = Vec::new();
    for (service, texts) in texts {
        for (field, text) in texts {
            let Some(around) = text.split_once(value) else {
                continue;
            };
            let has_key =
                |it: &&(String, String)| it.1.is_empty() || keys_of(field).contains(&it.1.as_str());
            let users = Vec::from_iter(used.keys.iter().filter(has_key));
            let is_user = users
                .iter()
                .any(|it| full_name(project, &it.0) == **service);
            let rank = (!is_user, !field.ends_with(&variable.name), text.len());
            places.extend((!users.is_empty()).then_some((rank, *service, field, around)));
        }
    }
    if let Some((_, service, field, (before, after))) = places.into_iter().min() {
        (variable.service, variable.field) = (service.clone(), field.clone());
        (variable.before, variable.after) = (before.len() as u64, after.len() as u64);
        variable.around = checksum(before, after);
    }
}

/// The variables of this deploy.
pub(super) fn record(
    work: &Work<'_>,
    stack: &Stack,
    checkout: &dyn Checkout,
) -> Vec<RecordedVariable> {
    let (project, mut all) = (work.project, Vec::new());
    let texts = Vec::from_iter(stack.services.iter().map(|it| (&it.name, texts(it))));
    let mut sources = Sources::of(project, checkout, work.before);
    let running = work
        .facts
        .deployed
        .iter()
        .map(|it| (&it.spec.name, self::texts(&it.spec)));
    let running = BTreeMap::from_iter(running);
    let mut entry = |name: &String, value: &str, source: &String, is_env_file: bool| {
        let env_file = if is_env_file { source } else { "" };
        let plain = RecordedVariable {
            name: name.clone(),
            is_env_file,
            is_empty: value.is_empty(),
            ..RecordedVariable::default()
        };
        if project.inputs.of_swarm.contains(name) {
            let file = is_env_file.then(|| shown_from(&project.directory, source));
            return RecordedVariable {
                file: file.unwrap_or_default(),
                origin: SWARM.into(),
                ..plain
            };
        }
        let mut missing = project.inputs.missing.iter();
        let missing = missing.find(|it| it.variable.name == *name && it.env_file == env_file);
        // A variable that is kept, or that a pipeline repeats, stays what it was. The next deploy from a complete checkout
        // then changes nothing.
        let is_repeated = |it: &&RecordedVariable| {
            source.is_empty()
                && it.origin != SWARM
                && it.name == *name
                && !it.is_env_file
                && running_value(it, &running).is_some_and(|it| it == value)
        };
        let kept = missing.filter(|it| it.is_kept).map(|it| &it.variable);
        let kept = kept.or(work.before.variables.iter().find(is_repeated));
        let templates = sources.in_templates(source, name);
        let differs = !templates.is_empty() && templates.iter().all(|it| it.1 != value);
        let (file, mut origin) = match kept {
            Some(it) if is_env_file => (shown_from(&project.directory, source), it.origin.clone()),
            Some(it) => (it.file.clone(), it.origin.clone()),
            None => sources.get(source, name),
        };
        // Without Git, the origin would be inherited for ever.
        if missing.is_some_and(|it| !it.is_kept) && matches!(checkout.repository(), Ok(None)) {
            origin.clear();
        }
        RecordedVariable {
            file,
            origin,
            differs_from_template: kept.map_or(differs, |it| it.differs_from_template),
            ..plain
        }
    };
    for name in project.inputs.variables.keys() {
        let used = use_of(project, name).filter(|it| it.has_effect);
        if let Some((used, value)) = used.and_then(|it| Some((it, it.value.as_ref()?))) {
            let mut variable = entry(name, value, &used.source, false);
            locate(&mut variable, used, project, &texts);
            all.push(variable);
            let others = used
                .sources
                .iter()
                .filter(|it| used.is_ambiguous && **it != used.source);
            all.extend(others.map(|source| entry(name, value, source, false)));
        }
    }
    for (path, used) in &project.inputs.env_files {
        all.extend(used.users.iter().map(|(name, service)| RecordedVariable {
            service: full_name(project, service),
            field: format!("Env.{name}"),
            ..entry(name, &used.values[name], path, true)
        }));
    }
    all
}
