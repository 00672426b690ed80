//! The commands that carry data over to the volume that takes its place.

use std::collections::BTreeSet;

use super::data::Replacement;
use super::mounts::{Part, Store, Use};
use crate::stack::NAMESPACE;
use crate::stack::protect::Work;
use crate::stack::protect::places::quoted;

/// The volume that gets the data.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Target {
    New,
    /// It has data that another volume has superseded.
    Stale,
    /// Services use other parts of it.
    InUse,
}

/// A directory, and its path in the target.
type Transfer = (Part, String);

/// The command that fills a volume. A deployer may mount only the volumes that have its stack's label.
pub(in crate::stack::protect) fn import(stack: &str, volume: &str) -> String {
    format!("starling volume import --label {NAMESPACE}={stack} {volume}")
}

fn flag(name: &str, value: &str) -> String {
    match value {
        "" => String::new(),
        _ => format!(" --{name} {}", quoted(value)),
    }
}

/// The largest directory whose copy puts `from` at `to`.
fn outermost(from: &Part, to: &Part) -> Transfer {
    let [mut from_path, mut into] =
        [from, to].map(|it| Vec::from_iter(it.path.split_terminator('/')));
    while from_path.last().is_some() && from_path.last() == into.last() {
        from_path.pop();
        into.pop();
    }
    let whole = Part::whole(from.store.clone());
    (whole.child(&from_path.join("/")), into.join("/"))
}

/// The outer directories come first, because an import fills only one that is missing or empty.
fn transfers(replacements: &[&Replacement<'_>], target: Target) -> Vec<Transfer> {
    let widest = BTreeSet::from_iter(replacements.iter().map(|it| outermost(&it.from, &it.to)));
    if widest.len() == 1 && target != Target::InUse {
        return Vec::from_iter(widest);
    }
    let mut all: Vec<(&Part, &Part)> = Vec::new();
    for (to, from) in BTreeSet::from_iter(replacements.iter().map(|it| (&it.to, &it.from))) {
        let brings_it = |outer: &(&Part, &Part)| {
            (outer.0.way_to(from)).is_some_and(|way| outer.1.child(&way) == *to)
        };
        if !all.iter().any(brings_it) {
            all.push((from, to));
        }
    }
    Vec::from_iter(all.iter().map(|it| (it.0.clone(), it.1.path.clone())))
}

/// The command that writes `from` as an archive, below `prefix`.
fn export(from: &Part, prefix: &str) -> Option<String> {
    match &from.store {
        Store::Volume(name) => {
            let flags = flag("path", &from.path) + &flag("prefix", prefix);
            Some(format!("starling volume export{flags} {name}"))
        }
        Store::Host if prefix.is_empty() => {
            let path = quoted(&quoted(&format!("/{}", from.path)));
            Some(format!("ssh HOST tar -C {path} -c ."))
        }
        Store::Host | Store::Anonymous(..) => None,
    }
}

/// The services that write to the data.
pub(super) fn writers(running: &[Use], replacements: &[&Replacement<'_>]) -> Vec<String> {
    let writes = |it: &&Use| {
        let mut sources = replacements.iter().map(|it| it.old);
        it.is_writable
            && sources.any(|old| {
                it.part.store == old.part.store
                    && (it.part.volume().is_some() || it.service == old.service)
            })
    };
    let writers = running.iter().filter(writes).map(|it| it.service.clone());
    Vec::from_iter(BTreeSet::from_iter(writers))
}

/// How to copy the data of all `replacements`, which lead to one volume.
pub(super) fn remedy(
    work: &Work<'_>,
    running: &[Use],
    replacements: &[&Replacement<'_>],
    target: Target,
) -> Option<String> {
    let Replacement { old, new, from, to } = replacements[0];
    let volume = new.part.volume()?;
    let host = |name: &String| work.facts.swarm.data.as_ref()?.hosts.get(name);
    let whole = import(&work.project.name, volume)
        + &match (target, old.part.volume().and_then(host)) {
            (Target::Stale, _) => " --force".into(),
            (_, host) => flag("node", host.map_or("", String::as_str)),
        };
    let fill = |path: &str, is_first: bool| match is_first && target != Target::InUse {
        true => Some((path.to_owned(), whole.clone())),
        false if path.is_empty() => None,
        false => {
            let flag = flag("path", path);
            Some((
                String::new(),
                format!("starling volume import{flag} {volume}"),
            ))
        }
    };
    let transfers = transfers(replacements, target);
    let pipes = transfers.iter().enumerate().map(|(at, (from, into))| {
        let (prefix, import) = fill(into, at == 0)?;
        let export = export(from, &prefix)?;
        // An export fails if its volume gets a writer.
        Some(match from.store == new.part.store {
            true => {
                format!("`{export} -o {volume}.tar` and `{import} {volume}.tar && rm {volume}.tar`")
            }
            false => format!("`{export} | {import}`"),
        })
    });
    // After a start without its data, it may still have the only copy of that.
    let save = (target == Target::Stale).then(|| {
        format!("`starling volume export {volume} -o {volume}.tar`, which saves what is replaced,")
    });
    let mut commands = Vec::from_iter(save);
    let Some(pipes) = pipes.collect::<Option<Vec<_>>>() else {
        let (_, import) = fill(&new.part.path, true).filter(|it| it.0.is_empty())?;
        // A whole mount may have had another path than the one that takes its place.
        let path = match (from, to) == (&old.part, &new.part) {
            true => &old.target,
            false => &new.target,
        };
        let source = quoted(&format!("{}:{path}/.", old.service));
        commands.push(format!("`starling service cp {source} - | {import}`"));
        let commands = commands.join(" and ");
        // The copy has only what one service has at one path.
        let is_copied = |it: &&Replacement<'_>| {
            let mut all = replacements.iter();
            all.any(|own| (&own.old.service, own.new, &own.from) == (&old.service, *new, &it.from))
        };
        return (running.contains(old) && replacements.iter().all(is_copied))
            .then(|| format!("to carry it over, stop its writes, and run {commands}"));
    };
    let mut writers = writers(running, replacements);
    let stop = writers.join(" ");
    // The deploy starts only those whose volumes it changes. One that gives its data up may keep an anonymous volume.
    let project = work.project;
    writers.retain(|name| {
        (project.services.keys()).any(|key| crate::stack::full_name(project, key) == *name)
            && replacements.iter().all(|it| it.new.service != *name)
    });
    let start = (!writers.is_empty()).then(|| {
        format!(
            ", and after the deploy 'starling service start {}'",
            writers.join(" ")
        )
    });
    commands.extend((!stop.is_empty()).then(|| format!("`starling service stop {stop}`")));
    commands.extend(pipes);
    Some(format!(
        "to carry it over, run {}{}",
        commands.join(" and "),
        start.unwrap_or_default()
    ))
}
