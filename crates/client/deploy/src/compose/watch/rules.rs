//! Matches files against the entries of `develop.watch`.

use crate::compose::context::ProjectContext;
use client::{Error, Result};
use compose::{Build, Watch};
use dockerfile::Patterns;
use std::path::{Path, PathBuf};

/// Files that Git and editors create next to source files.
const NOISE: [&str; 9] = [
    "**/.git",
    "**/.idea",
    "**/*~",
    "**/.*.sw?",
    "**/4913",
    "**/.#*",
    "**/#*#",
    "**/*___jb_*___",
    "**/.*.kate-swp",
];

pub(super) struct Rule {
    pub(super) service: String,
    pub(super) watch: Watch,
    /// The watched path with symlinks resolved, as the kernel watches it.
    pub(super) root: PathBuf,
    include: Patterns,
    /// The ignore patterns, each with the directory that they are relative to.
    ignored: Vec<(PathBuf, Patterns)>,
}

pub(super) fn rules(ctx: &ProjectContext) -> Result<Vec<Rule>> {
    let mut rules = Vec::new();
    for (name, service) in &ctx.project.services {
        for (index, watch) in service.develop.watch.iter().enumerate() {
            let key = format!("services.{name}.develop.watch.{index}");
            let wrong = |why: String| Error::usage(format!("{key}: {why}"));
            let root = real(&watch.path);
            let mut rule = Rule {
                service: name.clone(),
                watch: watch.clone(),
                include: Patterns::new(&watch.include).map_err(wrong)?,
                ignored: vec![(
                    root.clone(),
                    Patterns::new(
                        NOISE
                            .into_iter()
                            .chain(watch.ignore.iter().map(String::as_str)),
                    )
                    .map_err(wrong)?,
                )],
                root,
            };
            match &service.build {
                // An explicitly named file is never ignored, such as a Dockerfile that its context excludes.
                Some(_) if rule.root.is_file() => {}
                Some(build) => rule
                    .ignored
                    .push((real(&build.context), ignore_file(build).map_err(wrong)?)),
                None if watch.action == "rebuild" => {
                    return Err(wrong(
                        "rebuild needs a service with a build section".to_owned(),
                    ));
                }
                None => {}
            }
            if rule.syncs() && watch.target.is_empty() {
                return Err(wrong(format!("{} needs a target", watch.action)));
            }
            rules.push(rule);
        }
    }
    if rules.is_empty() {
        return Err(Error::usage(
            "none of the selected services is configured for watch: give one a develop.watch section",
        ));
    }
    Ok(rules)
}

pub(super) fn real(path: &str) -> PathBuf {
    std::fs::canonicalize(path).unwrap_or_else(|_| path.into())
}

fn ignore_file(build: &Build) -> std::result::Result<Patterns, String> {
    let read =
        |name: &str| std::fs::read(Path::new(&build.context).join(format!("{name}.dockerignore")));
    Patterns::parse_ignore_file(
        &read(&build.dockerfile)
            .or_else(|_| read(""))
            .unwrap_or_default(),
    )
}

/// Returns `path` relative to `root`, if it is inside it.
fn within(root: &Path, path: &Path) -> Option<String> {
    Some(path.strip_prefix(root).ok()?.to_string_lossy().into_owned()).filter(|it| !it.is_empty())
}

impl Rule {
    pub(super) fn syncs(&self) -> bool {
        self.watch.action.starts_with("sync")
    }

    pub(super) fn covers(&self, path: &Path) -> bool {
        path == self.root
            || within(&self.root, path)
                .is_some_and(|it| self.include.is_empty() || self.include.matches(&it))
                && !self.ignores(path, Patterns::matches)
    }

    /// Returns whether this directory can contain a path that the rule covers.
    pub(super) fn enters(&self, directory: &Path) -> bool {
        self.root.starts_with(directory)
            || directory.starts_with(&self.root) && !self.ignores(directory, Patterns::may_skip)
    }

    fn ignores(&self, path: &Path, test: fn(&Patterns, &str) -> bool) -> bool {
        self.ignored
            .iter()
            .any(|(root, patterns)| within(root, path).is_some_and(|it| test(patterns, &it)))
    }

    /// Maps a covered path to its location in a container with this working directory.
    pub(super) fn target(&self, path: &Path, working_dir: &str) -> PathBuf {
        let target = Path::new("/").join(working_dir).join(&self.watch.target);
        let rest = match path.file_name() {
            Some(name) if path == self.root && self.watch.target.ends_with('/') => Path::new(name),
            _ => path.strip_prefix(&self.root).unwrap_or(path),
        };
        target.join(rest).components().collect()
    }
}
