//! Variables that the files still ask for, and that this deploy would not bring.
//!
//! The rule has one exception for commits: what a tracked file has set may change or go with that file. Any other variable
//! is *missing* if it has no value now, or if another one comes from a place that it did not come from before. Only the
//! client's environment and the swarm may always set a new value, since they take precedence over all files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use api_types::service::Service;
use api_types::stack_record::{MODIFIED, RecordedVariable, SWARM, StackRecord, TRACKED};

use super::settings::keep;
use super::{Loss, listed};
use crate::paths::join;
use crate::stack::full_name;
use crate::stack::protect::files::Checkout;
use crate::stack::protect::git::was_deleted;
use crate::stack::protect::places::{below, shown_from};
use crate::stack::protect::variables::{Sources, running_value, texts, use_of};
use crate::stack::protect::{Work, recall, spellings};
use crate::{Error, Fallback, Files, Loaded, Missing, Options, Project, Texts, Warning};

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
            let service = project.services.get(key);
            (is_own(key) || (is_renamed && !is_deployed(key)))
                && service.is_some_and(|it| !it.environment.contains_key(name))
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
    let used = match has_left || !variable.is_env_file {
        true => use_of(project, name),
        false => None,
    };
    let in_text = used.map(|it| Asked {
        env_file: "",
        value: it.value.as_ref(),
        source: it.sources.get(path).unwrap_or(&it.source),
    });
    in_text.into_iter().chain(in_files).collect()
}

/// Finds the missing variables.
struct Search<'a> {
    project: &'a Project,
    running: &'a Running<'a>,
    /// The texts of each running service.
    texts: &'a BTreeMap<&'a String, Texts>,
    checkout: &'a dyn Checkout,
    sources: Sources<'a>,
}

impl Search<'_> {
    /// Whether a secret or a config has the variable's value. Its version can then be kept.
    fn is_secret(&self, name: &str) -> bool {
        (self
            .project
            .secrets
            .values()
            .chain(self.project.configs.values()))
        .any(|it| it.environment == name)
    }

    /// Whether a service would get another value of its variable `name` than the running service `earlier` has.
    fn changes(&self, key: &str, name: &str, earlier: &String) -> bool {
        let new = self
            .project
            .services
            .get(key)
            .and_then(|it| it.environment.get(name)?.as_ref());
        let old = self.texts.get(earlier);
        new != old.and_then(|it| it.get(&format!("Env.{name}")))
    }

    /// Whether the services get the same without the variable: it has moved to another of their files, or all its uses
    /// are overridden.
    fn is_needless(&self, variable: &RecordedVariable, place: &Asked<'_>, is_known: bool) -> bool {
        if let Some(used) = self.project.inputs.env_files.get(place.env_file) {
            let mut keys = self.project.services.keys();
            let is_renamed = !keys.any(|key| full_name(self.project, key) == variable.service);
            // A service with a new name is compared with the one that has left the files.
            let is_same = |key: &String| {
                let own = full_name(self.project, key);
                let earlier = match is_renamed && !self.texts.contains_key(&own) {
                    true => &variable.service,
                    false => &own,
                };
                !self.changes(key, &variable.name, earlier)
            };
            return variable.is_env_file && used.services.iter().all(is_same);
        }
        let is_same = |(key, of): &(String, String)| {
            let mut names = self
                .project
                .services
                .get(key)
                .into_iter()
                .flat_map(|it| it.environment.keys());
            let own = full_name(self.project, key);
            of == "environment" && !names.any(|name| self.changes(key, name, &own))
        };
        !is_known
            && use_of(self.project, &variable.name).is_some_and(|it| it.keys.iter().all(is_same))
    }

    /// Whether only commits decide about the variable: a tracked file has set it, and that is still read, and in the same
    /// order, or it was deleted.
    fn follows_commits(&self, variable: &RecordedVariable, path: &String) -> bool {
        let (project, before) = (self.project, &self.running.record.variable_files);
        let is_read = match variable.is_env_file {
            true => project
                .inputs
                .env_files
                .get(path)
                .is_some_and(|it| !it.is_missing),
            false => project.inputs.variable_files.contains(path),
        };
        let is_gone = || {
            self.checkout.stat(path, true) == Ok(None) && was_deleted(self.checkout, path, TRACKED)
        };
        let is_overtaken = || {
            if variable.is_env_file {
                return None;
            }
            let now = &use_of(project, &variable.name)?.source;
            let was = |path: &String| {
                before
                    .iter()
                    .position(|it| join(&project.directory, it) == *path)
            };
            let is = |path: &String| project.env_files.iter().position(|it| it == path);
            Some(was(now)? < was(path)? && is(now)? > is(path)?)
        };
        variable.origin == TRACKED && (is_read || is_gone()) && is_overtaken() != Some(true)
    }

    /// The file that sets another value than the `earlier` one, and must not. It is empty if none sets any, and `None` if
    /// the variable is not missing.
    fn instead(
        &mut self,
        variable: &RecordedVariable,
        earlier: Option<&String>,
        place: &Asked<'_>,
    ) -> Option<String> {
        let (file, origin, checkout) = (&variable.file, &variable.origin, self.checkout);
        match place.value {
            Some(value)
                if Some(value) == earlier || (place.source.is_empty() && !value.is_empty()) =>
            {
                return None;
            }
            Some(value) if !value.is_empty() => {}
            _ => return Some(String::new()),
        }
        let (instead, now) = self.sources.get(place.source, &variable.name);
        // Without Git, nothing says that a file still has its uncommitted change.
        let is_committed =
            now == TRACKED || (now == MODIFIED && matches!(checkout.repository(), Ok(None)));
        // A pipeline writes its secrets to another temporary file each time.
        let is_renamed = || {
            let path = join(&self.project.directory, file);
            let is_gone = checkout.stat(&path, true) == Ok(None) || path.starts_with("/dev/");
            let is_new = self
                .running
                .record
                .variables
                .iter()
                .all(|it| it.file != instead);
            !file.is_empty() && is_gone && is_new && !instead.ends_with("/.env")
        };
        let is_plain = match instead == *file {
            _ if origin == SWARM => false,
            true => origin.is_empty() || !is_committed,
            false => !is_committed && is_renamed(),
        };
        (!is_plain).then_some(instead)
    }

    /// The template whose value the variable would get, although it had another.
    fn template(
        &mut self,
        variable: &RecordedVariable,
        earlier: Option<&String>,
        place: &Asked<'_>,
    ) -> Option<String> {
        let value = place.value.filter(|it| Some(*it) != earlier)?;
        let templates = self.sources.in_templates(place.source, &variable.name);
        let same = templates.into_iter().find(|it| it.1 == *value)?;
        (earlier.is_some() || variable.differs_from_template).then_some(same.0)
    }

    /// Each comes with the value that the running services have.
    fn run(mut self, values: &[Option<String>]) -> Vec<(Missing, Option<String>)> {
        let (project, running, mut all) = (self.project, self.running, Vec::new());
        let (kept, accepted) = (spellings(running.keep), spellings(running.accept));
        for (variable, earlier) in running.record.variables.iter().zip(values) {
            let (name, file) = (&variable.name, &variable.file);
            let path = join(&project.directory, file);
            if project.inputs.of_swarm.contains(name) || self.follows_commits(variable, &path) {
                continue;
            }
            for place in asked(project, running, variable, &path) {
                // Somebody has removed it from the swarm, and no Compose file names it.
                if variable.origin == SWARM && !place.env_file.is_empty() && place.value.is_none() {
                    continue;
                }
                let other = self.instead(variable, earlier.as_ref(), &place);
                let template = self
                    .template(variable, earlier.as_ref(), &place)
                    .filter(|_| other.is_none());
                let is_template = template.is_some();
                let Some(instead) = other.or(template) else {
                    continue;
                };
                if self.is_needless(variable, &place, earlier.is_some()) {
                    continue;
                }
                // What the file itself sets may come from a commit, which a pipeline's standing option must not hide.
                let is_around =
                    |it: &String| !it.is_empty() && instead != *file && below(file, it).is_some();
                let can_be_kept = earlier.is_some() || self.is_secret(name);
                let missing = Missing {
                    is_kept: can_be_kept && (kept.contains(name) || kept.iter().any(is_around)),
                    is_accepted: accepted.contains(name) || accepted.contains(file),
                    variable: variable.clone(),
                    env_file: place.env_file.into(),
                    instead,
                    is_template,
                    can_be_kept,
                };
                all.push((missing, earlier.clone()));
            }
        }
        all
    }
}

/// Loads the files of a running stack's next deploy, with the flags that it remembers and the variables that `--keep` supplies. `checkout` gets the
/// project's directory.
///
/// # Errors
/// As for [`crate::load`], unless a missing variable may be the cause: the comparison then names that.
pub fn load<C: Deref<Target: Checkout + Sized>>(
    mut options: Options,
    files: &dyn Files,
    running: &Running<'_>,
    checkout: impl Fn(&str) -> C,
) -> Result<Loaded, Error> {
    recall::apply(&mut options, running.record, files, &checkout)?;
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
    let stand_ins = stand_ins.filter(|it| !options.swarm_variables.contains_key(&it.0.name));
    let trial = Options {
        fallbacks: stand_ins
            .filter_map(|(it, value)| fallback(&it.name, value, ""))
            .collect(),
        is_trial: true,
        ..options.clone()
    };
    let trial = crate::load(&trial, files).or_else(|_| crate::load(&options, files))?;
    let checkout = checkout(&trial.project.directory);
    // The swarm also stands in for an `env_file` that has had the variable, and that this checkout lacks.
    let of_swarm = variables
        .iter()
        .filter(|it| it.is_env_file && it.origin != TRACKED)
        .filter_map(|it| {
            let value = options.swarm_variables.get(&it.name).cloned();
            fallback(&it.name, &value, &join(&trial.project.directory, &it.file))
        });
    let of_swarm = Vec::from_iter(of_swarm);
    let (project, checkout) = (&trial.project, &*checkout);
    let sources = Sources::of(project, checkout, running.record);
    let missing = Search {
        project,
        running,
        texts: &texts,
        checkout,
        sources,
    }
    .run(&values);
    let kept = missing.iter().filter(|it| it.0.is_kept);
    options.fallbacks = Vec::from_iter(
        kept.filter_map(|(it, value)| fallback(&it.variable.name, value, &it.env_file)),
    );
    options.fallbacks.extend(of_swarm);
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
    let file = &missing.variable.file;
    match missing.can_be_kept && !file.is_empty() && missing.instead != *file {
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
            _ if first.variable.origin == SWARM => "the swarm",
            "" => "the environment",
            file => file,
        };
        let instead = all
            .iter()
            .find(|it| !it.instead.is_empty())
            .map(|it| match it.is_template {
                true => format!(" as before (the value is that of {})", it.instead),
                false => format!(" as before ({} has another value)", it.instead),
            });
        let names = BTreeSet::from_iter(all.iter().map(|it| &it.variable.name));
        let (are, them) = match names.len() {
            1 => ("is", "it"),
            _ => ("are", "them"),
        };
        let kept = first.can_be_kept.then(|| keep(name));
        Loss {
            what: format!(
                "{} {are} not set{}; the last deploy read {them} from {from}",
                listed(names),
                instead.unwrap_or_default()
            ),
            remedies: kept
                .into_iter()
                .chain([format!("set {them} again")])
                .collect(),
            names: vec![name.clone()],
            ..Loss::default()
        }
    };
    groups.into_values().map(loss).collect()
}

/// Once the swarm keeps a stack's variables, a `.env` that Git does not track is a developer's, and must add none unasked.
pub(super) fn of_developer(work: &Work<'_>, after: &StackRecord) -> Option<Loss> {
    const FILE: &str = "./.env";
    let is_new = |it: &&RecordedVariable| {
        it.file == FILE
            && ![SWARM, TRACKED].contains(&&*it.origin)
            && work.before.variables.iter().all(|old| old.name != it.name)
    };
    let names = BTreeSet::from_iter(after.variables.iter().filter(is_new).map(|it| &it.name));
    let first = names
        .first()
        .filter(|_| !work.project.inputs.of_swarm.is_empty())?;
    let stack = &work.project.name;
    Some(Loss {
        remedies: vec![
            "remove that from the file".into(),
            format!(
                "store the stack's own value, as with `starling stack env set {stack} {first}`"
            ),
        ],
        what: format!(
            "the swarm keeps the variables of this stack, but {FILE} would add {}",
            listed(names)
        ),
        names: vec![FILE.into()],
        ..Loss::default()
    })
}
