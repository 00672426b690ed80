//! Compose files, uploads and secrets that the files still ask for, and that this deploy would not bring.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::Service;
use api_types::stack_record::{RecordedFile, RecordedUpload, StackRecord, TRACKED, UNTRACKED};
use notation::mounts::WRITABLE_FILE;

use super::{Loss, listed};
use crate::paths::join;
use crate::stack::protect::Work;
use crate::stack::protect::files::{
    Checkout, FileKind, Found, Source, digest, inside, is_placeholder, is_within,
};
use crate::stack::protect::git::was_deleted;
use crate::stack::protect::places::{quoted, shown_from};
use crate::stack::secrets_and_configs::is_version_of;
use crate::{Files, Project};

/// Why a checkout lacks a file of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::stack::protect) enum Lack {
    /// Git tracks it.
    NotCheckedOut,
    /// It is in a submodule that was not fetched.
    Submodule,
    /// The checkout has only Git LFS's pointer to it.
    Pointer,
    /// An earlier deploy had it from somewhere else.
    Elsewhere,
}

/// The files of one source.
pub(in crate::stack::protect) struct Upload {
    /// Those that the running services have.
    pub(in crate::stack::protect) before: Option<RecordedUpload>,
    pub(in crate::stack::protect) after: RecordedUpload,
    /// Those that the deploy lacks, and does not keep. An empty path is the source itself.
    pub(in crate::stack::protect) lacking: BTreeMap<String, Lack>,
}

/// The files that should be among those `found`. `is_gone` says that a source which was uploaded whole has vanished.
pub(in crate::stack::protect) fn lacking(
    source: &Source<'_>,
    before: Option<&RecordedUpload>,
    found: &Found,
    is_gone: bool,
) -> Result<BTreeMap<String, Lack>, String> {
    let mut all = BTreeMap::new();
    // An empty directory that is uploaded whole may always have been empty.
    let may_be_empty = !is_gone && !found.entries.is_empty();
    let files = before.into_iter().flat_map(|it| &it.files);
    for file in files.filter(|it| !it.path.ends_with('/') && it.mode & WRITABLE_FILE == 0) {
        let (path, whole) = (&file.path, inside(&source.path, &file.path));
        // The file still mounts a source that has gone, so only the files in it can have been deleted.
        let may_be_deleted = !(is_gone && (path.is_empty() || source.tracked.is_none()));
        let is_lacking = match source.stat(path)? {
            // Docker creates a directory for a missing source.
            None | Some((FileKind::Directory, _)) => {
                !(may_be_deleted && was_deleted(source.checkout, &whole, &file.origin))
            }
            // A pipeline writes nothing for a secret that it lacks.
            Some((FileKind::File, _))
                if file.origin == UNTRACKED
                    && ![digest(b""), String::new()].contains(&file.digest) =>
            {
                source.checkout.content(&whole, 1)?.is_empty()
            }
            Some(_) => false,
        };
        all.extend(is_lacking.then(|| (path.clone(), Lack::Elsewhere)));
    }
    if let Some(cut) = before.filter(|it| it.unlisted > 0 && source.tracked.is_none()) {
        let has = found
            .entries
            .iter()
            .filter(|it| it.kind != FileKind::Directory);
        let had = cut.files.iter().filter(|it| !it.path.ends_with('/'));
        if has.count() + all.len() < had.count() + cut.unlisted as usize {
            all.insert(String::new(), Lack::Elsewhere);
        }
    }
    // Without a list, only the loss of all files shows.
    if before.is_some_and(|it| it.is_partial) && all.is_empty() && !may_be_empty {
        all.insert(String::new(), Lack::Elsewhere);
    }
    for path in source
        .tracked
        .iter()
        .flatten()
        .filter(|it| !is_placeholder(it))
    {
        if source.stat(path)?.is_none() {
            all.insert(path.clone(), Lack::NotCheckedOut);
        }
    }
    all.extend(found.pointers.iter().map(|it| (it.clone(), Lack::Pointer)));
    if let Ok(Some(git)) = source.checkout.repository() {
        let unfetched = git.unfetched_at(&source.path);
        all.retain(|path, _| !is_within(path, &unfetched));
        all.extend(unfetched.into_iter().map(|it| (it, Lack::Submodule)));
    }
    all.retain(|path, _| !is_within(path, &source.omitted));
    Ok(all)
}

pub(super) fn keep(name: &str) -> String {
    format!("keep what the swarm has with `--keep {}`", quoted(name))
}

pub(super) fn of_upload(
    Upload {
        before,
        after,
        lacking,
    }: &Upload,
) -> Option<Loss> {
    let (source, why) = (&after.source, lacking.values().min()?);
    let paths = Vec::from_iter(lacking.keys().map(|it| inside(source, it)));
    let (whose, fetch) = match why {
        Lack::NotCheckedOut => (
            "Git tracks",
            "check that out, as with `git sparse-checkout disable`",
        ),
        Lack::Submodule => (
            "a submodule has",
            "run `git submodule update --init --recursive`",
        ),
        Lack::Pointer => ("Git LFS has", "run `git lfs pull`"),
        Lack::Elsewhere => ("the running stack has", "bring that back"),
    };
    let mut remedies = vec![fetch.to_owned()];
    if before.as_ref().is_some_and(|it| !it.secret.is_empty()) {
        // The checkout's own version may be newer than the swarm's.
        remedies.insert(usize::from(*why != Lack::Elsewhere), keep(source));
    }
    let mut names = vec![source.clone()];
    if let [only] = &paths[..] {
        names.insert(0, only.clone());
    }
    Some(Loss {
        what: format!("this checkout lacks {}, which {whose}", listed(paths)),
        remedies,
        names,
        ..Loss::default()
    })
}

/// The flags that name these files, given as absolute paths.
fn flags<'a>(project: &Project, files: impl Iterator<Item = &'a String>) -> String {
    let flag = |path: &String| {
        if path == "-" {
            return "-c -".into();
        }
        let shown = shown_from(&project.inputs.working_directory, path);
        format!("-c {}", quoted(shown.trim_start_matches("./")))
    };
    Vec::from_iter(files.map(flag)).join(" ")
}

/// A Compose file is lost unless it was deleted or renamed. So is one that comes before another which it has overridden.
pub(super) fn of_files(
    work: &Work<'_>,
    after: &StackRecord,
    checkout: &dyn Checkout,
) -> Option<Loss> {
    let (project, before) = (work.project, &work.before.files);
    let git = checkout.repository().ok().flatten();
    let has_moved = ![&after.directory, ""].contains(&&*work.before.directory);
    let directory = match git {
        Some(git) if has_moved => join(&git.root, &work.before.directory),
        _ => project.directory.clone(),
    };
    let whole = |file: &RecordedFile| match file.path.as_str() {
        "-" => "-".into(),
        path => join(&directory, path),
    };
    let is_new = |path: &String| before.iter().all(|it| whole(it) != *path);
    let new = Vec::from_iter(
        project
            .files
            .iter()
            .zip(&after.files)
            .filter(|it| is_new(it.0))
            .map(|it| it.1),
    );
    let (mut lost, mut all, mut are_here, mut last) = (Vec::new(), Vec::new(), true, 0);
    let mut how = "lacks";
    for file in before {
        let (path, is_only) = (whole(file), before.len() == 1);
        let is_here = path != "-" && checkout.stat(&path, true) != Ok(None);
        // Of a file that Git cannot tell about, only another of its kind in its place says that it has gone on purpose.
        let has_gone = || match file.origin.as_str() {
            TRACKED if git.is_some() => was_deleted(checkout, &path, TRACKED),
            TRACKED => is_only,
            "" => !new.is_empty(),
            origin => new.iter().any(|it| it.origin == origin),
        };
        match project.files.iter().position(|it| *it == path) {
            Some(at) if at >= last => last = at,
            Some(_) => {
                lost.push(file.path.clone());
                how = "lacks in that place";
            }
            None if (is_only && project.files == ["-"]) || (!is_here && has_gone()) => continue,
            None => {
                lost.push(file.path.clone());
                are_here &= is_here || path == "-";
            }
        }
        all.push(path);
    }
    let flags = flags(project, all.iter());
    (!lost.is_empty()).then(|| Loss {
        what: format!(
            "the stack was deployed with {}, which this deploy {how}",
            listed(&lost)
        ),
        remedies: vec![match are_here {
            true => format!("name all files, with `{flags}`"),
            false => format!("bring that back, and name all files, with {flags}"),
        }],
        names: lost,
        ..Loss::default()
    })
}

/// Without a record, nothing says whether the override file was in use, as under Compose. A stack that runs has done
/// without it, unless `is_missed` says that data or a private port would go.
pub(super) fn of_unread_override(work: &Work<'_>, is_missed: bool) -> Option<Loss> {
    let project = work.project;
    let path = project.inputs.unread_override.as_ref()?;
    let shown = shown_from(&project.directory, path);
    let is_open = is_missed || work.facts.deployed.is_empty();
    let what = match is_missed {
        true => format!(
            "without {shown}, the stack would not have all of its volumes and private ports"
        ),
        false => format!("Compose reads {shown}, and a stack does not"),
    };
    let (all, own) = (project.files.iter().chain([path]), project.files.iter());
    let mut remedies = vec![format!("name it, with `{}`", flags(project, all))];
    remedies.extend((!is_missed).then(|| format!("do without it, with `{}`", flags(project, own))));
    (is_open && work.facts.swarm.record.is_none()).then(|| Loss {
        what,
        remedies,
        names: vec![shown],
        ..Loss::default()
    })
}

/// Lets the secrets and configs whose file or variable is missing stay as the `deployed` services have them. Returns
/// those that `kept` does not name, as losses.
pub fn keep_secrets(
    project: &mut Project,
    deployed: &[Service],
    kept: &BTreeSet<String>,
    files: &dyn Files,
) -> Vec<Loss> {
    let containers = deployed
        .iter()
        .flat_map(|it| &it.spec.task_template.container_spec);
    let secrets = containers
        .clone()
        .flat_map(|it| &it.secrets)
        .map(|it| &it.secret_name);
    let configs = containers
        .flat_map(|it| &it.configs)
        .map(|it| &it.config_name);
    let mut losses = Vec::new();
    for (kind, declared, running) in [
        ("secret", &mut project.secrets, BTreeSet::from_iter(secrets)),
        ("config", &mut project.configs, BTreeSet::from_iter(configs)),
    ] {
        for (key, wanted) in declared.iter_mut().filter(|it| !it.1.external) {
            let variables = project.included.get(&format!("{kind}s.{key}"));
            let variables = variables.map_or(&project.environment, |it| it);
            let missing = project
                .inputs
                .missing
                .iter()
                .find(|it| it.variable.name == wanted.environment);
            let is_replaced = missing.is_some_and(|it| it.is_kept || !it.is_accepted);
            let is_blank =
                |content: Option<Vec<u8>>| content.is_none_or(|it| it.trim_ascii().is_empty());
            let name = match (&wanted.environment, &wanted.file) {
                (name, _)
                    if !name.is_empty()
                        && (is_replaced || variables.get(name).is_none_or(String::is_empty)) =>
                {
                    name.clone()
                }
                (_, file) if !file.is_empty() && files.read(file).is_ok_and(is_blank) => {
                    shown_from(&project.directory, file)
                }
                _ => continue,
            };
            let versions = running.iter().filter(|it| is_version_of(it, &wanted.name));
            let Some(version) = versions.max_by_key(|it| (it.len(), **it)) else {
                continue;
            };
            let keeps_variables = missing.map_or(
                !wanted.environment.is_empty() && kept.contains("./.env"),
                |it| it.is_kept,
            );
            if !kept.contains(&name) && !keeps_variables {
                losses.push(Loss {
                    what: format!(
                        "{name} is missing; the last deploy read {kind} {version} from it"
                    ),
                    remedies: vec![keep(&name), "bring that back".into()],
                    ..Loss::default()
                });
            }
            (wanted.name, wanted.external) = ((*version).clone(), true);
        }
    }
    losses
}
