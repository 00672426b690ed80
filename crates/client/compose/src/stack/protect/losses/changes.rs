//! Names the files, variables and ports that a deploy changes. It shows no value.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::ServiceSpec;
use api_types::stack_record::{RecordedFile, StackRecord, UNTRACKED};

use super::ports::{ports, shown};
use super::{Upload, listed};
use crate::stack::Stack;
use crate::stack::protect::Work;
use crate::stack::protect::files::inside;

/// Each name whose value differs, with how.
fn differences<'a, T: PartialEq>(
    before: &BTreeMap<&'a str, T>,
    after: &BTreeMap<&'a str, T>,
) -> Vec<(&'a str, &'static str)> {
    let names = BTreeSet::from_iter(before.keys().chain(after.keys()).copied());
    let difference = |name| match (before.get(name), after.get(name)) {
        (None, _) => Some((name, "new")),
        (_, None) => Some((name, "gone")),
        (old, new) => (old != new).then_some((name, "changed")),
    };
    names.into_iter().filter_map(difference).collect()
}

fn of_upload(Upload { before, after, .. }: &Upload) -> Vec<String> {
    fn by_path(files: &[RecordedFile]) -> BTreeMap<&str, (&String, u32)> {
        let files = files.iter().filter(|it| !it.path.ends_with('/'));
        files.map(|it| (&*it.path, (&it.digest, it.mode))).collect()
    }
    let is_known = before.as_ref().is_some_and(|it| !it.is_partial);
    let (old, new) = (
        by_path(before.as_ref().map_or(&[], |it| &it.files)),
        by_path(&after.files),
    );
    let mut names = Vec::new();
    for (path, how) in differences(&old, &new) {
        let is_untracked = |it: &RecordedFile| it.path == path && it.origin == UNTRACKED;
        let how = match (old.get(path), new.get(path)) {
            (Some(old), Some(new)) if old.0 == new.0 => "only its mode",
            _ => how,
        };
        let path = inside(&after.source, path);
        // Those that Git does not track come first, because no review has seen them.
        match (after.files.iter().any(is_untracked), is_known) {
            (true, true) => names.push((0, format!("{path} ({how}, not in Git)"))),
            (true, false) => names.push((0, format!("{path} (not in Git)"))),
            (false, true) => names.push((1, format!("{path} ({how})"))),
            (false, false) => {}
        }
    }
    names.sort();
    names.into_iter().map(|it| it.1).collect()
}

fn variables(spec: &ServiceSpec) -> BTreeMap<&str, &str> {
    let all = spec
        .task_template
        .container_spec
        .iter()
        .flat_map(|it| &it.env);
    all.map(|it| it.split_once('=').unwrap_or((it, "")))
        .collect()
}

pub(super) fn list(work: &Work<'_>, stack: &Stack, after: &StackRecord) -> Vec<String> {
    let mut lines = Vec::new();
    let mut add = |title: String, names: Vec<String>| {
        lines.extend((!names.is_empty()).then(|| format!("{title}: {}", listed(names))));
    };
    let named = |(name, how): (&str, &str)| format!("{name} ({how})");
    if work.facts.swarm.record.is_some() {
        let [old, new] =
            [work.before, after].map(|it| it.files.iter().map(|it| (&*it.path, ())).collect());
        add(
            "Compose files".into(),
            differences(&old, &new).into_iter().map(named).collect(),
        );
    }
    for upload in &work.uploads {
        add("Files".into(), of_upload(upload));
    }
    let is_gone = |source: &&String| !after.uploads.iter().any(|it| it.source == **source);
    let gone = work
        .before
        .uploads
        .iter()
        .map(|it| &it.source)
        .filter(is_gone);
    add(
        "Uploads".into(),
        gone.map(|it| named((it, "gone"))).collect(),
    );
    for new in &stack.services {
        let Some(old) = work.deployed(new) else {
            continue;
        };
        let changed = differences(&variables(old), &variables(new));
        add(
            format!("Variables of {}", new.name),
            changed.into_iter().map(named).collect(),
        );
        let [was, is] = [old, new].map(|spec| BTreeSet::from_iter(ports(spec).map(shown)));
        let [gone, added] = [was.difference(&is), is.difference(&was)].map(|it| match listed(it) {
            text if text.is_empty() => "none".into(),
            text => text,
        });
        add(
            format!("Ports of {}", new.name),
            Vec::from_iter((was != is).then(|| format!("{gone} -> {added}"))),
        );
    }
    lines
}
