//! Variables that the files still ask for, and that this deploy would not bring.
//!
//! The rule has one exception for commits: what a tracked file has set may change or go with that file. Any other variable
//! is *missing* if it has no value now, or if another one comes from a place that it did not come from before. Only the
//! client's environment may always set a new value, since it takes precedence over all files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use api_types::service::Service;
use api_types::stack_record::{MODIFIED, RecordedVariable, StackRecord, TRACKED};

use super::settings::keep;
use super::{Loss, listed};
use crate::paths::join;
use crate::stack::full_name;
use crate::stack::protect::files::Checkout;
use crate::stack::protect::git::was_deleted;
use crate::stack::protect::places::{below, shown_from};
use crate::stack::protect::variables::{Sources, running_value, texts, use_of};
use crate::stack::protect::{Work, spellings};
use crate::{Error, Fallback, Files, Loaded, Missing, Options, Project, Warning};

/// A running stack, and the options of its next deploy.
pub struct Running<'a> {
    /// That of its last revision.
    pub record: &'a StackRecord,
    /// Its services.
    pub deployed: &'a [Service],
    /// `--keep`.
    pub keep: &'a [String],
    /// `--accept`.
    pub accept: &'a [String],
}

/// A place where the files ask for a variable.
struct Asked<'a> {
    /// As in [`Missing`].
    env_file: &'a str,
    value: Option<&'a String>,
    /// The absolute path of the file that sets the value; empty for the client's environment.
    source: &'a str,
}

/// Where the files ask for `variable` now. A commit may have changed how they read its file, or renamed that.
fn asked<'a>(
    project: &'a Project,
    running: &Running<'_>,
    variable: &RecordedVariable,
    path: &str,
) -> Vec<Asked<'a>> {
    let (name, env_files) = (&variable.name, &project.inputs.env_files);
    let has_left = variable.is_env_file && !env_files.contains_key(path);
    if has_left && variable.origin == TRACKED {
        return Vec::new();
    }
    let is_deployed =
        |key: &String| (running.deployed.iter()).any(|it| it.spec.name == full_name(project, key));
    let is_own = |key: &String| full_name(project, key) == variable.service;
    let is_renamed = !project.services.keys().any(is_own);
    let is_new = |file: &String| {
        let file = shown_from(&project.directory, file);
        running.record.variables.iter().all(|it| it.file != file)
    };
    let in_files = env_files.iter().filter(|(file, used)| {
        let lacks_it = |key: &String| {
            let service = project
                .services
                .get(key)
                .filter(|_| is_own(key) || (is_renamed && !is_deployed(key)));
            service.is_some_and(|it| !it.environment.contains_key(name))
        };
        match *file == path {
            true => variable.is_env_file || used.is_missing,
            false => {
                has_left && used.is_missing && is_new(file) && used.services.iter().any(lacks_it)
            }
        }
    });
    let in_files = in_files.map(|(file, used)| Asked {
        env_file: file,
        value: used.values.get(name),
        source: file,
    });
    let used = use_of(project, name).filter(|_| has_left || !variable.is_env_file);
    let in_text = used.map(|it| Asked {
        env_file: "",
        value: it.value.as_ref(),
        source: &it.source,
    });
    in_text.into_iter().chain(in_files).collect()
}

/// The missing variables, each with the value that the running services have.
fn find_missing(
    project: &Project,
    running: &Running<'_>,
    values: &[Option<String>],
    checkout: &dyn Checkout,
) -> Vec<(Missing, Option<String>)> {
    let (kept, accepted) = (spellings(running.keep), spellings(running.accept));
    let (mut all, mut sources) = (Vec::new(), Sources::of(project, checkout, running.record));
    for (variable, earlier) in running.record.variables.iter().zip(values) {
        let RecordedVariable {
            name, file, origin, ..
        } = variable;
        let (path, inputs) = (join(&project.directory, file), &project.inputs);
        let is_read = match variable.is_env_file {
            true => inputs.env_files.get(&path).is_some_and(|it| !it.is_missing),
            false => inputs.variable_files.contains(&path),
        };
        let is_gone =
            || checkout.stat(&path, true) == Ok(None) && was_deleted(checkout, &path, origin);
        if origin == TRACKED && (is_read || is_gone()) {
            continue;
        }
        for place in asked(project, running, variable, &path) {
            let mut instead = String::new();
            match place.value {
                Some(value)
                    if place.value == earlier.as_ref()
                        || (place.source.is_empty() && !value.is_empty()) =>
                {
                    continue;
                }
                Some(value) if !value.is_empty() => {
                    let now;
                    (instead, now) = sources.get(place.source, name);
                    // Without Git, nothing says that a file still has its uncommitted change.
                    let is_committed = now == TRACKED
                        || (now == MODIFIED && matches!(checkout.repository(), Ok(None)));
                    let is_same = instead == *file;
                    if (is_same && origin.is_empty())
                        || (!is_committed && (is_same || earlier.is_none()))
                    {
                        continue;
                    }
                }
                _ => {}
            }
            let is_around = |it: &String| !it.is_empty() && below(file, it).is_some();
            let missing = Missing {
                variable: variable.clone(),
                env_file: place.env_file.into(),
                instead,
                can_be_kept: earlier.is_some(),
                is_kept: earlier.is_some() && (kept.contains(name) || kept.iter().any(is_around)),
                is_accepted: accepted.contains(name) || accepted.contains(file),
            };
            all.push((missing, earlier.clone()));
        }
    }
    all
}

/// Loads the files of a running stack's next deploy, with the variables that `--keep` supplies. `checkout` gets the
/// project's directory.
///
/// # Errors
/// As for [`crate::load`], unless a missing variable may be the cause: the comparison then names that.
pub fn load<C: Deref<Target: Checkout + Sized>>(
    mut options: Options,
    files: &dyn Files,
    running: &Running<'_>,
    checkout: impl FnOnce(&str) -> C,
) -> Result<Loaded, Error> {
    let specs = running.deployed.iter().map(|it| &it.spec);
    let texts = BTreeMap::from_iter(specs.map(|it| (&it.name, texts(it))));
    let variables = &running.record.variables;
    let values = Vec::from_iter(variables.iter().map(|it| running_value(it, &texts)));
    let fallback = |name: &String, value: &Option<String>, env_file: &str| {
        Some(Fallback {
            name: name.clone(),
            value: value.clone()?,
            env_file: env_file.into(),
        })
    };
    let stand_ins = variables.iter().zip(&values);
    let trial = Options {
        fallbacks: stand_ins
            .filter_map(|(it, value)| fallback(&it.name, value, ""))
            .collect(),
        is_trial: true,
        ..options.clone()
    };
    let trial = crate::load(&trial, files).or_else(|_| crate::load(&options, files))?;
    let checkout = checkout(&trial.project.directory);
    let missing = find_missing(&trial.project, running, &values, &*checkout);
    let kept = missing.iter().filter(|it| it.0.is_kept);
    options.fallbacks = Vec::from_iter(
        kept.filter_map(|(it, value)| fallback(&it.variable.name, value, &it.env_file)),
    );
    let missing = Vec::from_iter(missing.into_iter().map(|it| it.0));
    let mut loaded = match crate::load(&options, files) {
        Err(_) if missing.iter().any(is_lost) => trial,
        loaded => loaded?,
    };
    for it in missing
        .iter()
        .filter(|it| it.is_kept && !it.instead.is_empty())
    {
        loaded.warnings.push(Warning {
            about: it.instead.clone(),
            message: format!(
                "it sets {}, but --keep keeps the swarm's value",
                it.variable.name
            ),
        });
    }
    loaded.project.inputs.missing = missing;
    Ok(loaded)
}

fn is_lost(missing: &Missing) -> bool {
    !missing.is_kept && !missing.is_accepted
}

/// The name by which `--keep` and `--accept` know the variable, with the others of its file.
pub(super) fn group(missing: &Missing) -> &String {
    match missing.can_be_kept && !missing.variable.file.is_empty() {
        true => &missing.variable.file,
        false => &missing.variable.name,
    }
}

/// One loss for each file of variables, and for each variable of the client's environment.
pub(super) fn compare(work: &Work<'_>) -> Vec<Loss> {
    let mut groups = BTreeMap::<_, Vec<&Missing>>::new();
    for it in work.project.inputs.missing.iter().filter(|it| is_lost(it)) {
        let key = (!it.can_be_kept, group(it), &it.variable.file);
        groups.entry(key).or_default().push(it);
    }
    let loss = |all: Vec<&Missing>| {
        let (first, name) = (all[0], group(all[0]));
        let from = match first.variable.file.as_str() {
            "" => "the environment",
            file => file,
        };
        let instead = all.iter().map(|it| &it.instead).find(|it| !it.is_empty());
        let instead = instead.map(|it| format!(" (its {it} has another value)"));
        let names = listed(BTreeSet::from_iter(all.iter().map(|it| &it.variable.name)));
        let kept = first.can_be_kept.then(|| keep(name));
        Loss {
            what: format!(
                "the stack has {names} from {from}, which this deploy lacks{}",
                instead.unwrap_or_default()
            ),
            ways: kept.into_iter().chain(["set that again".into()]).collect(),
            names: vec![name.clone()],
            ..Loss::default()
        }
    };
    groups.into_values().map(loss).collect()
}
