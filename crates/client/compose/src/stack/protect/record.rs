//! The record of a deploy, with which the next one is compared.

use api_types::stack_record::{RecordedFile, StackRecord, TRACKED};
use notation::mounts::MAX_RECORD_BYTES;

use super::files::Checkout;
use super::places::shown_from;
use super::{Work, git, names, recall, variables};
use crate::stack::{Found, Kind, Stack};

/// All but the mounts, which the comparison adds.
pub(super) fn of(work: &Work<'_>, stack: &Stack, checkout: &dyn Checkout) -> StackRecord {
    let file = |whole: &String| {
        if whole == "-" {
            return RecordedFile {
                path: whole.clone(),
                ..RecordedFile::default()
            };
        }
        let path = shown_from(&work.project.directory, whole);
        let earlier = work.before.files.iter().find(|it| it.path == path);
        RecordedFile {
            origin: git::origin(checkout, whole, earlier.map(|it| &it.origin)),
            path,
            ..RecordedFile::default()
        }
    };
    let (project, git) = (work.project, checkout.repository().ok().flatten());
    let directory = git.zip(checkout.real(&project.directory).ok());
    let mut record = StackRecord {
        directory: directory.map_or_else(String::new, |(git, it)| shown_from(&git.root, &it)),
        variable_files: match &project.env_files[..] {
            // Only their order matters, and a checkout may lack a single one.
            [] | [_] => Vec::new(),
            all => all
                .iter()
                .map(|it| shown_from(&project.directory, it))
                .collect(),
        },
        files: work.project.files.iter().map(file).collect(),
        variables: variables::record(work, stack, checkout),
        uploads: work.uploads.iter().map(|it| it.after.clone()).collect(),
        ..StackRecord::default()
    };
    recall::note(project, checkout, work.before, &mut record);
    // The services that profiles leave out keep running, and a later deploy may include them again.
    let deployed = work.facts.deployed.iter().map(|it| &it.spec);
    for spec in deployed.filter(|it| stack.disabled.contains(&it.name)) {
        for old in (work.before.variables.iter()).filter(|it| it.service == spec.name) {
            let mut new = record.variables.iter();
            if !new.any(|it| (&it.name, it.is_env_file) == (&old.name, old.is_env_file)) {
                record.variables.push(old.clone());
            }
        }
        let secrets = (spec.task_template.container_spec.iter()).flat_map(|it| &it.secrets);
        for old in &work.before.uploads {
            if secrets.clone().any(|it| it.secret_name == old.secret)
                && !record.uploads.iter().any(|it| it.source == old.source)
            {
                record.uploads.push(old.clone());
            }
        }
    }
    record
}

/// The record as it is stored: with the versions of its uploads, and within its limit. `None` if nothing makes it fit.
pub fn completed(mut record: StackRecord, stack: &str, found: &Found) -> Option<StackRecord> {
    for upload in &mut record.uploads {
        let first = (Kind::Secret, names::files_secret(stack, &upload.source));
        let version = found.secrets_and_configs.get(&first);
        if let Some((name, _)) = version {
            upload.secret.clone_from(name);
        }
    }
    while serde_json::json!(record).to_string().len() > MAX_RECORD_BYTES {
        let largest = record.uploads.iter_mut().max_by_key(|it| it.files.len());
        let largest = largest.filter(|it| !it.files.is_empty())?;
        // Git can tell of the files that it tracks.
        largest.files.sort_by_key(|it| it.origin == TRACKED);
        let cut = largest.files.split_off(largest.files.len() / 2);
        largest.unlisted += cut.iter().filter(|it| !it.path.ends_with('/')).count() as u64;
        largest.is_partial = true;
    }
    Some(record)
}
