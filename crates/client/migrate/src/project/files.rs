//! Reads the project's Compose files on its host, and names the files that a checkout may lack.

use super::layout::{Bind, Data, Origin, Project, is_up, is_within, relative, service_of};
use super::old::Old;
use crate::report::{Level, Report};
use api_types::StringMap;
use compose::containers::labels;
use deploy::stack::FileChoice;
use notation::words::quote;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

/// The largest archive of a Compose file or a file of variables. Sentry's file, the largest known, has 30 kB.
const MAX_ARCHIVE_BYTES: usize = 1 << 20;
/// The most files that are asked for. Each needs a request, and another run of the loader.
const MAX_FILES: usize = 64;

/// The files that a deploy finds unasked.
pub(super) const USUAL_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yaml",
    "docker-compose.yml",
];

/// What the project's files tell.
#[derive(Default)]
pub(super) struct Written {
    /// The result of `Project::as_written`. Absent if the files cannot be loaded.
    pub(super) sources: Option<StringMap>,
    /// The files of variables, such as `.env`.
    variables: BTreeSet<String>,
    /// What `.env` sets, if the project was started with that file.
    pub(super) values: compose::Texts,
    /// The profiles that the project was started with.
    pub(super) profiles: Vec<String>,
    /// The profiles of each service that has some.
    optional: BTreeMap<String, Vec<String>>,
}

/// The files that were fetched so far, and the first one that the loader has missed.
#[derive(Default)]
struct Fetched(BTreeMap<String, Option<Vec<u8>>>, RefCell<Option<String>>);

impl compose::Files for Fetched {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        self.0.get(path).cloned().ok_or_else(|| {
            self.1.borrow_mut().get_or_insert(path.to_owned());
            "it has not been fetched".to_owned()
        })
    }
}

/// The absolute paths in a label of the project's newest container.
fn listed(project: &Project, label: &str) -> Vec<String> {
    let newest = project.containers.iter().max_by_key(|it| it.created);
    let text = newest.map_or("", |it| labels::get(&it.labels, label));
    // Commas separate the paths, but the project's directory may have some too.
    let text = text.replace(&project.directory, &project.directory.replace(',', "\0"));
    let paths = text.split_terminator(',').map(|it| it.replace('\0', ","));
    Vec::from_iter(paths.map(|it| notation::path::absolute(&project.directory, &it)))
}

/// The files that Compose has read, unless a deploy reads them unasked: one file with a usual name, and `.env`.
pub(super) fn started_with(project: &Project) -> FileChoice {
    let unusual = |label: &str, usual: &[&str]| {
        let paths = listed(project, label).into_iter();
        match Vec::from_iter(paths.map(|it| relative(&project.directory, &it))) {
            all if all.len() == 1 && (all[0] == "-" || usual.contains(&&*all[0])) => Vec::new(),
            all => all,
        }
    };
    FileChoice {
        files: unusual(labels::FILES, &USUAL_NAMES),
        env_files: unusual(labels::ENV_FILES, &[".env"]),
        profiles: Vec::new(),
    }
}

/// The flags of a deploy for these files, each before a space.
pub(super) fn deploy_flags(choice: &FileChoice) -> String {
    let all = [
        ("-c", &choice.files),
        ("--env-file", &choice.env_files),
        ("--profile", &choice.profiles),
    ];
    let each = |(flag, values): (&'static str, &Vec<String>)| {
        String::from_iter(values.iter().map(|it| format!("{flag} {} ", quote(it))))
    };
    all.map(each).concat()
}

/// A profile of each service that runs and has some. No label names them.
fn profiles(project: &Project, files: &compose::Project) -> Vec<String> {
    let is_stopped = !project.containers.iter().any(is_up);
    let running = (project.containers.iter()).filter(|it| is_stopped || is_up(it));
    let first = |it| {
        files
            .services
            .get(service_of(it))?
            .profiles
            .first()
            .cloned()
    };
    Vec::from_iter(BTreeSet::from_iter(running.filter_map(first)))
}

/// Without the files, as for a project of Portainer, the same data is copied, and the user gets more lines to write.
pub(super) async fn read(old: &Old) -> Written {
    let project = &old.project;
    let (directory, origin) = (&project.directory, Origin::Path(project.directory.clone()));
    if directory.is_empty() || old.mount([origin.clone()].into()).await.is_err() {
        return Written::default();
    }
    let list = |label: &str| listed(project, label);
    let options = compose::Options {
        working_directory: directory.clone(),
        directory: Some(directory.clone()),
        // A deploy takes `$PWD/data` for `./data`.
        environment: [("PWD".to_owned(), ".".to_owned())].into(),
        name: Some(project.name.clone()),
        files: list(labels::FILES),
        env_files: list(labels::ENV_FILES),
        profiles: vec!["*".into()],
        existing_only: true,
        no_path_resolution: true,
        no_consistency: true,
        ..compose::Options::default()
    };
    let mut files = Fetched::default();
    let loaded = loop {
        let loaded = compose::load(&options, &files);
        let Some(path) = files.1.take() else {
            break loaded;
        };
        if files.0.len() >= MAX_FILES {
            break loaded;
        }
        let content = match is_within(&path, directory) {
            true => fetch(old, &origin, &relative(directory, &path)).await,
            false => None,
        };
        files.0.insert(path, content);
    };
    let own = notation::path::absolute(directory, ".env");
    let is_read = loaded
        .as_ref()
        .is_ok_and(|it| it.project.env_files == [own.clone()]);
    let text = compose::Files::text(&files, &own)
        .ok()
        .flatten()
        .filter(|_| is_read);
    let values = text.and_then(|it| compose::variables_of(&own, &it).ok());
    // A value that needs the shell's variables, such as `$PWD/data`, cannot be stored.
    let values = values
        .filter(|it| it.1.is_empty())
        .map(|it| deploy::stack::env::storable(it.0).0);
    let found = files.0.into_iter().filter(|it| it.1.is_some());
    let others = found
        .map(|it| it.0)
        .filter(|it| !options.files.contains(it));
    let services = loaded.iter().flat_map(|it| &it.project.services);
    let optional = services.filter(|it| !it.1.profiles.is_empty());
    Written {
        values: values.unwrap_or_default(),
        optional: (optional.map(|(name, it)| (name.clone(), it.profiles.clone()))).collect(),
        profiles: (loaded.as_ref()).map_or(Vec::new(), |it| profiles(project, &it.project)),
        sources: loaded.ok().map(|it| project.as_written(&it.project)),
        variables: others.chain(options.env_files.clone()).collect(),
    }
}

async fn fetch(old: &Old, origin: &Origin, path: &str) -> Option<Vec<u8>> {
    let tar = old.small_archive(origin, path, MAX_ARCHIVE_BYTES).await?;
    let (mut archive, mut content) = (tar::Archive::new(&tar[..]), Vec::new());
    let mut entry = archive.entries().ok()?.next()?.ok()?;
    entry.read_to_end(&mut content).ok()?;
    Some(content)
}

/// The command that copies paths from the directory of the host at `address` into the working directory.
pub(super) fn fetch_command(address: &str, directory: &str, paths: &[String]) -> String {
    let paths = Vec::from_iter(paths.iter().map(|it| quote(&format!("./{it}"))));
    let pack = format!("tar -chf - -C {} {}", quote(directory), paths.join(" "));
    let Some(address) = address.strip_prefix("ssh://") else {
        return format!("{pack} | tar -xf -");
    };
    let host = address.split('/').next().unwrap_or_default();
    // The remote shell splits the words again.
    let pack = if pack.contains('\'') {
        quote(&pack)
    } else {
        pack
    };
    format!("ssh {} {pack} | tar -xf -", quote(&format!("ssh://{host}")))
}

/// Names the services that none of the `active` profiles has, such as a job that a crontab runs.
pub(super) fn name_inactive(written: &Written, active: &[String], report: &mut Report) {
    for (service, profiles) in &written.optional {
        if !active.iter().any(|it| it == "*" || profiles.contains(it)) {
            report.add(Level::Step, &format!("service {service}"), format!(
                "it is left out, unless the deploy gets --profile {}. If a crontab of the old host runs it, also give it an `x-schedule`",
                quote(&profiles[0])
            ));
        }
    }
}

/// Names the binds that are in no volume, and the files of variables.
pub(super) fn name_the_rest(
    old: &Old,
    written: &Written,
    binds: &[Bind],
    data: &[Data],
    report: &mut Report,
) {
    let directory = &old.project.directory;
    let is_copied = |path: &str| {
        (data.iter()).any(|it| matches!(&it.origin, Origin::Path(outer) if is_within(path, outer)))
    };
    let mut paths = written.variables.clone();
    if !written.values.is_empty() {
        paths.remove(&notation::path::absolute(directory, ".env"));
        let text = "its variables go into the swarm, so that no checkout needs it: see `starling stack env`";
        report.add(Level::Note, ".env", text);
    }
    for bind in binds.iter().filter(|it| !is_copied(&it.source)) {
        let changed = bind.modified.filter(|it| it.unix_seconds() > bind.since);
        if bind.is_writable && changed.is_some() {
            let text = "it has changed since its container was created, but is not copied, and a task cannot write to it. If the application does, move it into a directory, and bind that";
            report.refuse(&format!("file {}", bind.source), &bind.source, text);
        }
        paths.insert(bind.source.clone());
    }
    let (inside, outside): (Vec<_>, Vec<_>) = paths.iter().partition(|it| is_within(it, directory));
    if !inside.is_empty() {
        let inside = Vec::from_iter(inside.iter().map(|it| relative(directory, it)));
        let command = fetch_command(&old.daemon.address(), directory, &inside);
        let text = format!(
            "the deploy takes these from your checkout. If that lacks some, or has older ones, run there: {command}"
        );
        report.add(Level::Step, "files", text);
    }
    if !outside.is_empty() {
        let outside = Vec::from_iter(outside.iter().map(|it| relative("/", it)));
        let command = fetch_command(&old.daemon.address(), "/", &outside);
        let text = format!(
            "these are outside of the project, and not copied. A deploy takes along only what the file names by a relative path. To fetch them, run: {command}"
        );
        report.add(Level::Step, "files", text);
    }
    if written.sources.is_none() {
        let text = "the project's Compose files could not be read, so see to it that your checkout has its .env and each env_file";
        report.add(Level::Step, "files", text);
    }
}
