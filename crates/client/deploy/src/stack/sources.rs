//! Decides which images a protected stack's deploy builds without `--build`: those whose sources have changed.
//!
//! The stack's record has a digest of the sources of each image that a deploy has built. An image from anywhere else has
//! none, so a pipeline that builds by itself gets no second build.
//!
//! Such a build takes a file that Git ignores only if the last build took the same one. So no checkout adds its own
//! `.env` to an image, and none that lacks a generated file builds without it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use api_types::stack_record::{RecordedBuild, StackRecord};
use api_types::user::Caller;
use compose::{Project, Texts, Warning};
use console::session::Session;
use ring::digest::{Context, SHA256};

use super::builds::Builds;
use super::context::{self, Ignored};
use super::survey::Deployed;
use super::{DeployArgs, Resolve, git};
use crate::compose::Withheld;

/// The ignored files that a message names.
const MAX_LISTED: usize = 4;

/// The sources of one image in the checkout.
enum State {
    /// Their digest. In a Git checkout, they are committed.
    Known(String),
    Uncommitted,
    /// The checkout lacks them, or Git has failed.
    Unknown,
}

/// The sources of the services that have a `build` key, by their keys.
pub(super) struct Sources {
    states: BTreeMap<String, State>,
    /// Whether the project is outside of Git.
    is_unversioned: bool,
    before: BTreeMap<String, RecordedBuild>,
    /// The IDs of the images to which the services are pinned.
    pins: Texts,
    rejected: Vec<String>,
}

/// What a deploy does about the builds.
#[derive(Default)]
pub(super) struct Choice {
    pub(super) keys: Vec<String>,
    /// Why others keep an image whose sources may have changed.
    pub(super) kept: Vec<Warning>,
    pub(super) withheld: Withheld,
}

/// Git's index has a checksum of each tracked file, so files are read only outside of Git.
fn state(project: &Project, key: &str, is_unversioned: bool, depth: usize) -> Option<State> {
    let build = project.services.get(key)?.build.as_ref()?;
    let mut digest = Context::new(&SHA256);
    let sent = serde_json::json!([
        build.dockerfile_inline,
        build.args,
        build.target,
        build.labels,
        build.platforms
    ]);
    digest.update(sent.to_string().as_bytes());
    let mut places = vec![(build.context.clone(), ".".to_owned())];
    if let Some(whole) = context::dockerfile(build) {
        let (directory, name) = whole.rsplit_once('/')?;
        places.push((format!("{directory}/"), name.into()));
    }
    for context in build.additional_contexts.values() {
        match context.strip_prefix("service:") {
            Some(other) => match state(project, other, is_unversioned, depth.checked_sub(1)?)? {
                State::Known(its) => digest.update(its.as_bytes()),
                other => return Some(other),
            },
            None if context.starts_with('/') => places.push((context.clone(), ".".into())),
            None => digest.update(context.as_bytes()),
        }
    }
    if is_unversioned {
        if let Some(path) = context::dockerfile(build) {
            digest.update(&std::fs::read(path).ok()?);
        }
        for directory in context::directories(build)? {
            directory.add_to(&mut digest)?;
        }
        places.clear();
    }
    for (directory, path) in places {
        let ask = |words: &[&str]| {
            git::output(
                &directory,
                &[&["--literal-pathspecs"], words, &["--", &path]].concat(),
                "",
            )
            .ok()
        };
        let listed = ask(&["ls-files", "-z", "--stage", "-t"]).filter(|it| !it.is_empty())?;
        let has = |text: &[u8], end: u8, start: &[u8]| {
            text.split(|it| *it == end).any(|it| it.starts_with(start))
        };
        // A sparse checkout lacks the files with the tag `S`, and a submodule may not have been fetched.
        if has(&listed, 0, b"S")
            || (has(&listed, 0, b"H 160000") && has(&ask(&["submodule", "status"])?, b'\n', b"-"))
        {
            return None;
        }
        if !ask(&["status", "--porcelain", "--untracked-files=normal"])?.is_empty() {
            return Some(State::Uncommitted);
        }
        digest.update(&listed);
    }
    Some(State::Known(context::short(digest)))
}

/// The entries of a service's contexts that Git ignores, and those of `taken` that they lack.
fn ignored<'a>(
    project: &Project,
    key: &str,
    taken: &'a Texts,
) -> Option<(BTreeMap<String, Ignored>, Vec<&'a String>)> {
    let (mut all, mut missing) = (BTreeMap::new(), Vec::new());
    for directory in context::directories(project.services.get(key)?.build.as_ref()?)? {
        all.extend(directory.ignored()?);
        missing.extend(taken.keys().filter(|it| directory.lacks(it)));
    }
    Some((all, missing))
}

/// What a build leaves out to have only the ignored files of the build `before`, or why it cannot have those.
fn withheld(
    project: &Project,
    key: &str,
    before: &RecordedBuild,
) -> Result<BTreeSet<PathBuf>, String> {
    let (all, mut other) =
        ignored(project, key, &before.ignored).ok_or("its context cannot be read: add --build")?;
    let mut withheld = BTreeSet::new();
    for (name, entry) in all {
        match before.ignored.get_key_value(&name) {
            Some((name, digest)) => {
                other.extend((digest.is_empty() || *digest != entry.digest()).then_some(name))
            }
            None => drop(withheld.insert(entry.path)),
        }
    }
    match other.is_empty() {
        true => Ok(withheld),
        false => Err(format!(
            "it has files that Git ignores, and that differ in this checkout ({}): name them in .dockerignore, or add --build",
            notation::text::listed(other, MAX_LISTED)
        )),
    }
}

impl Sources {
    /// Asks Git about the services with these keys.
    pub(super) fn of(project: &Project, keys: &[String], deployed: &Deployed) -> Sources {
        let pin = |key: &String| {
            let name = compose::stack::full_name(project, key);
            let service = deployed.services.iter().find(|it| it.spec.name == name)?;
            let id = &service.starling.as_ref()?.image_id;
            (!id.is_empty()).then(|| (key.clone(), id.clone()))
        };
        let real = Path::new(&project.directory).canonicalize();
        let is_unversioned = !keys.is_empty()
            && real.is_ok_and(|it| matches!(git::repository(&it.to_string_lossy()), Ok(None)));
        let of = |key| state(project, key, is_unversioned, keys.len()).unwrap_or(State::Unknown);
        Sources {
            is_unversioned,
            states: keys.iter().map(|it| (it.clone(), of(it))).collect(),
            before: deployed.record.builds.clone(),
            pins: keys.iter().filter_map(pin).collect(),
            rejected: deployed.record.rejected_builds.clone(),
        }
    }

    /// `unbuilt` has the warnings for the services of which nothing is known.
    pub(super) async fn choose(
        &self,
        session: &Session,
        (project, args): (&Project, &DeployArgs),
        unbuilt: &[Warning],
    ) -> Choice {
        let (mut choice, mut may_build) = (Choice::default(), None);
        for (key, state) in &self.states {
            let about = format!("services.{key}.build");
            let why = match (state, self.before.get(key)) {
                (State::Known(now), Some(before)) if *now == before.sources => {
                    if self.pins.get(key).is_none_or(|it| *it == before.image) {
                        continue;
                    }
                    Some("the service was rolled back or updated since these sources were built: add --build".into())
                }
                (State::Unknown, _) | (_, None) => None,
                _ if args.resolve_image != Resolve::Always => None,
                (State::Uncommitted, _) => Some(
                    "its sources have changes that are not committed: commit them, or add --build"
                        .into(),
                ),
                // This may be a part of that checkout.
                (_, Some(before)) if self.is_unversioned && !before.is_unversioned => {
                    Some("it was built from a Git checkout, and this is none: add --build".into())
                }
                (State::Known(now), _) if self.rejected.contains(now) => Some(
                    "these sources were rolled back: to release them again, add --build".into(),
                ),
                (State::Known(_), Some(before)) => {
                    if may_build.is_none() {
                        may_build = Some(has_right(session).await);
                    }
                    let withheld = match may_build {
                        Some(true) if self.is_unversioned => Ok(BTreeSet::new()),
                        Some(true) => withheld(project, key, before),
                        _ => Err(
                            "you may not build: an admin allows that with `user update --build`"
                                .into(),
                        ),
                    };
                    match withheld {
                        Ok(paths) => {
                            choice.keys.push(key.clone());
                            choice.withheld.insert(key.clone(), paths);
                            continue;
                        }
                        Err(why) => Some(why),
                    }
                }
            };
            match why {
                Some(why) => choice.kept.push(Warning {
                    about,
                    message: format!("the old image stays, because {why}"),
                }),
                None => {
                    (choice.kept).extend(unbuilt.iter().filter(|it| it.about == about).cloned())
                }
            }
        }
        choice
    }

    /// The digests of the entries that Git ignores, and of which the build has taken a file.
    fn taken(&self, project: &Project, key: &str, builds: &Builds) -> Option<Texts> {
        let mut all = match self.is_unversioned {
            true => BTreeMap::new(),
            false => ignored(project, key, &Texts::new())?.0,
        };
        all.retain(|_, it| !it.is_cache());
        if !all.is_empty() {
            let files = builds.taken_files(&project.image_of(key))?;
            all.retain(|_, it| it.files.iter().any(|file| files.contains(file)));
        }
        Some(
            all.into_iter()
                .map(|(name, it)| (name, it.digest()))
                .collect(),
        )
    }

    /// Enters the sources of the images into the deploy's record. Those of `built` are new.
    pub(super) fn record(
        &self,
        project: &Project,
        (built, builds): (&[String], &Builds),
        record: &mut StackRecord,
    ) {
        for (key, state) in &self.states {
            let new = |sources: &str| {
                let image = builds.id_of(&project.image_of(key)).unwrap_or_default();
                Some(RecordedBuild {
                    sources: sources.into(),
                    image: image.into(),
                    is_unversioned: self.is_unversioned,
                    ignored: self.taken(project, key, builds)?,
                })
            };
            let build = match state {
                _ if !built.contains(key) => self.before.get(key).cloned(),
                State::Known(digest) => new(digest),
                State::Uncommitted => new(""),
                State::Unknown => None,
            };
            record.builds.extend(build.map(|it| (key.clone(), it)));
        }
        // A colleague's checkout may still have sources that were rolled back some releases ago.
        const KEPT: usize = 32;
        let is_running = |digest: &String| record.builds.values().any(|it| it.sources == *digest);
        let mut rejected = Vec::from_iter(
            self.rejected
                .iter()
                .filter(|it| !it.is_empty() && !is_running(it))
                .cloned(),
        );
        rejected.drain(..rejected.len().saturating_sub(KEPT));
        record.rejected_builds = rejected;
    }
}

/// After an error, the build itself says what is wrong.
async fn has_right(session: &Session) -> bool {
    let caller: client::Result<Caller> = session.client.get("/whoami", &[]).await;
    !caller.is_ok_and(|it| it.spec.role == "deployer" && !it.spec.build)
}
